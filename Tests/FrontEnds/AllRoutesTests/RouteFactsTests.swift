import APIFixtures
import ClusterAPI
import HTTPAPI
import Testing

@Suite("What routes say about themselves")
struct RouteFactsTests {
    private static let nothing: Route.Handler = { _, _ throws(APIError) in throw APIError(ClusterError.shuttingDown) }

    @Test(arguments: [APIMethod.put, .post, .delete])
    func aNewWriteIsAuditedAndSentOnceWhereverItsPathIs(_ method: APIMethod) {
        let route = Route(method, "/v1/internal/new", Self.nothing, of: .status, needs: .free)
        #expect(route.audit == .change)
        #expect(route.retry == .never)
    }

    @Test func aRouteThatIsRepeatedKnowsWhetherItWrites() {
        for route in HTTPAPI.allRoutes where route.retry == .always || route.retry == .read {
            #expect((route.retry == .always) == (route.audit == .change), "\(route.name)")
        }
    }

    @Test func onlyTheseWritesLeaveNoAuditLine() {
        let silent = HTTPAPI.allRoutes.filter { $0.method != .get && $0.audit != .change && $0.audit != .routine }
        #expect(
            silent.map(\.name).sorted() == [
                "POST /v1/acl/oidc/auth-url", "POST /v1/acl/templated-policy/preview/*",
                "POST /v1/agent/connect/authorize", "POST /v1/agent/connect/calls/*", "POST /v1/connect/calls/plan",
                "POST /v1/discovery-chain/*", "POST /v1/internal/acl/authorize",
                "POST /v1/internal/acl/explain", "POST /v1/internal/calls", "POST /v1/internal/connect/rules/*",
                "POST /v1/snapshot/plan",
                "POST /v1/snapshot/preview",
                "PUT /v1/internal/acl/outdated", "PUT /v1/internal/acl/uses", "PUT /v1/internal/calls",
                "PUT /v1/internal/connect/certificate", "PUT /v1/internal/connect/held",
                "PUT /v1/internal/connect/sign", "PUT /v1/internal/doctor",
                "PUT /v1/internal/migration/active", "PUT /v1/internal/migration/copy",
                "PUT /v1/internal/migration/status",
                "PUT /v1/internal/migration/writes", "PUT /v1/internal/removals",
            ])
    }

    @Test(arguments: [
        ("GET", "/v1/query", ForwardRetry.read), ("HEAD", "/v1/kv/a", .read), ("PUT", "/v1/kv/a", .numbered),
        ("PUT", "/v1/%6Bv/a", .numbered), ("PUT", "/v1/coordinate/update", .numbered), ("PUT", "/v1/config", .never),
        ("POST", "/v1/peering/token", .never),
    ])
    func theRouteTellsAnAgentWhetherToSendARequestAgain(_ method: String, _ target: String, _ retry: ForwardRetry) async
    {
        let server = APIFixture(cluster: FakeCluster())
        let link = FakeCluster(isServer: false) { await server.api.respond(to: $0) }
        _ = await APIFixture(cluster: link).ask(method, target)
        #expect(link.retries == [retry])
    }

    @Test(arguments: [
        ("/v1/kv/a?cas=1", Route.Body.value), ("/v1/%6Bv/a", .value), ("http://host/v1/kv/a", .value),
        ("/v1/txn", .transaction), ("/v1/txn?stale", .transaction), ("/v1/tx%6E", .transaction), ("/v1/txns", .other),
        ("/v1/snapshot", .stream), ("/v1/snapsho%74?x", .stream), ("/v1/config", .other), ("%", .other), ("", .other),
    ])
    func theLimitOfABodyDoesNotDependOnHowThePathIsSpelled(_ target: String, _ body: Route.Body) {
        #expect(RouteTable(HTTPAPI.allRoutes).body(.put, target: target) == body)
    }
}
