import EnvoyProtocol
import MeshPolicy
import Registry
import SwiftProtobuf
import Testing
import Units
import Xds

/// From config entries to Envoy's resources.
struct ChainTests {
    private static let http = #"{"Kind":"proxy-defaults","Name":"global","Config":{"protocol":"http"}}"#
    private static let versions = """
        {"Kind":"service-resolver","Name":"api","DefaultSubset":"v1",
         "Subsets":{"v1":{"Filter":"Service.Meta.version == v1"},"v2":{"Filter":"Service.Meta.version == v2"}}}
        """

    /// The sidecar of `web`, with the upstream `api`.
    private func snapshot(_ entries: String..., after last: ProxySnapshot? = nil) throws -> ProxySnapshot {
        var registration = ProxyRegistration()
        registration.service = "web"
        registration.port = 21_000
        registration.localPort = 8080
        var upstream = ProxyRegistration.Upstream()
        upstream.service = "api"
        upstream.bind = .port(address: "127.0.0.1", port: 9191)
        registration.upstreams = [upstream]
        let facts = MeshFacts(trustDomain: trustDomain, datacenter: "dc1", fallback: .deny)
        return ProxySnapshot(registration, try Registry(entries: entries), facts, after: last)
    }

    private func routes(_ set: ResourceSet) throws -> [EnvoyRoute] {
        let all = try set.read(.route, "api", as: EnvoyRouteConfiguration.self).virtualHosts.flatMap(\.routes)
            .filter { $0.directResponse.status == 0 }
        // Each second one is for WebSockets.
        for (sockets, requests) in stride(from: 0, to: all.count, by: 2).map({ (all[$0], all[$0 + 1]) }) {
            #expect(sockets.match.headers.first?.name == "upgrade")
            #expect(Array(sockets.match.headers.dropFirst()) == requests.match.headers)
            #expect(sockets.match.pathSpecifier == requests.match.pathSpecifier)
        }
        return stride(from: 1, to: all.count, by: 2).map { all[$0] }
    }

    private func name(_ service: String, _ subset: String = "") -> String {
        (subset.isEmpty ? "" : subset + ".") + "\(service).default.dc1.internal.\(trustDomain)"
    }

    // MARK: - Without entries

    /// Envoy closes the connections of a changed cluster or TCP listener.
    @Test(arguments: ["tcp", "http", "http2", "grpc"])
    func aServiceWithoutEntriesKeepsWhatItHas(spoken: String) throws {
        let made = try self.snapshot(
            #"{"Kind":"proxy-defaults","Name":"global","Config":{"protocol":"\#(spoken)"}}"#)
        #expect(made.upstreams.map(\.routing) == [nil])
        let set = try made.resources()
        #expect(set[.cluster].keys.sorted() == [apiCluster, "local_app"])
        let cluster = try set.read(.cluster, apiCluster, as: EnvoyCluster.self)
        #expect(cluster.outlierDetection.maxEjectionPercent.value == 100 && cluster.lbConfig == nil)
        #expect(cluster.outlierDetection.baseEjectionTime.seconds == 10)
    }

    /// A caller's own protocol changes no name either.
    @Test func anOverrideAloneGivesNoNewName() throws {
        let made = try self.snapshot(
            #"{"Kind":"service-defaults","Name":"web","UpstreamConfig":{"Defaults":{"Protocol":"http"}}}"#)
        #expect(made.upstreams.map(\.protocol) == [.http] && made.upstreams.map(\.routing) == [nil])
    }

    // MARK: - Routes

    @Test func aSplitterDividesRequestsInHundredthsOfAPercent() throws {
        let set = try self.snapshot(
            Self.http, Self.versions,
            """
            {"Kind":"service-splitter","Name":"api","Splits":[{"Weight":99.47,"ServiceSubset":"v1"},
             {"Weight":0.53,"ServiceSubset":"v2","RequestHeaders":{"Set":{"x-canary":"yes"}}}]}
            """
        ).resources()
        let route = try #require(try self.routes(set).first)
        let legs = route.route.weightedClusters.clusters
        #expect(legs.map(\.name) == [self.name("api", "v1"), self.name("api", "v2")])
        #expect(legs.map(\.weight.value) == [9947, 53])
        #expect(legs.map { $0.requestHeadersToAdd.map(\.header.key) } == [[], ["x-canary"]])
        #expect(route.match.prefix == "/" && route.route.timeout.seconds == 15)
        #expect(set[.route]["api"]?.clusters.sorted() == [self.name("api", "v1"), self.name("api", "v2")])
        // Statistics and listeners keep their names.
        #expect(try set.requests("api:127.0.0.1:9191").statPrefix == "upstream.api.default.default.dc1")
    }

    @Test func requestsAreRoutedByWhatTheyContain() throws {
        let set = try self.snapshot(
            Self.http, Self.versions,
            """
            {"Kind":"service-router","Name":"api","Routes":[
             {"Match":{"HTTP":{"PathPrefix":"/admin/","CaseInsensitive":true,"Methods":["GET","PUT"]}},
              "Destination":{"Service":"admin","PrefixRewrite":"/","RequestTimeout":"90s","NumRetries":5,
               "RetryOnStatusCodes":[503],"RequestHeaders":{"Add":{"x-a":"1"},"Remove":["x-b"]}}},
             {"Match":{"HTTP":{"PathRegex":"/v[0-9]+/.*",
               "Header":[{"Name":"x-debug","Exact":"1"},{"Name":"x-old","Prefix":"y","Invert":true},
                         {"Name":"x-any","Present":true,"Invert":true}],
               "QueryParam":[{"Name":"trace","Present":true},{"Name":"q","Exact":"a"}]}},
              "Destination":{"ServiceSubset":"v2"}}]}
            """
        ).resources()
        let routes = try self.routes(set)
        #expect(
            routes.map(\.match.pathSpecifier) == [
                .prefix("/admin/"), .safeRegex(.with { $0.regex = "/v[0-9]+/.*" }), .prefix("/"),
            ])
        #expect(routes.map(\.route.cluster) == [self.name("admin"), self.name("api", "v2"), self.name("api", "v1")])

        let admin = try #require(routes.first)
        #expect(admin.match.hasCaseSensitive && !admin.match.caseSensitive.value)
        #expect(admin.match.headers.map(\.stringMatch.safeRegex.regex) == ["GET|PUT"])
        #expect(admin.route.prefixRewrite == "/" && admin.route.timeout.seconds == 90)
        #expect(admin.requestHeadersToAdd.map(\.header.key) == ["x-a"] && admin.requestHeadersToRemove == ["x-b"])
        // Our own retries stay.
        #expect(
            admin.route.retryPolicy.retryOn
                == "connect-failure,refused-stream,reset-before-request,retriable-status-codes,retriable-headers")
        #expect(
            admin.route.retryPolicy.retriableStatusCodes == [503] && admin.route.retryPolicy.numRetries.value == 5)

        let debug = routes[1].match
        #expect(debug.headers.map(\.name) == ["x-debug", "x-old", "x-any"])
        #expect(debug.headers.map(\.invertMatch) == [false, true, true])
        // As in Consul, an inverted test of a value needs the header.
        #expect(debug.headers.map(\.treatMissingHeaderAsEmpty) == [false, false, false])
        #expect(debug.queryParameters.map(\.name) == ["trace", "q"])
        #expect(routes[2].route.retryPolicy.numRetries.value == 20)
    }

    @Test func aRouteHasTheTimeLimitsOfTheServiceThatItLeadsTo() throws {
        let set = try self.snapshot(
            Self.http,
            #"{"Kind":"service-defaults","Name":"slow","Protocol":"http","LocalRequestTimeoutMs":60000}"#,
            #"{"Kind":"service-splitter","Name":"api","Splits":[{"Weight":50},{"Weight":50,"Service":"slow"}]}"#
        ).resources()
        #expect(try self.routes(set).map(\.route.timeout.seconds) == [60])
    }

    @Test func requestsOfOneUserStayWithOneInstance() throws {
        let set = try self.snapshot(
            Self.http,
            """
            {"Kind":"service-resolver","Name":"api","LoadBalancer":{"Policy":"ring_hash",
             "RingHashConfig":{"MinimumRingSize":64,"MaximumRingSize":1024},
             "HashPolicies":[{"Field":"cookie","FieldValue":"user","CookieConfig":{"TTL":"60s","Path":"/"}},
                             {"SourceIP":true,"Terminal":true}]}}
            """
        ).resources()
        let policies = try #require(try self.routes(set).first).route.hashPolicy
        #expect(policies.first?.cookie.name == "user" && policies.first?.cookie.ttl.seconds == 60)
        #expect(policies.last?.connectionProperties.sourceIp == true && policies.last?.terminal == true)
        let cluster = try set.read(.cluster, apiCluster, as: EnvoyCluster.self)
        #expect(cluster.lbPolicy == .ringHash && cluster.ringHashLbConfig.minimumRingSize.value == 64)
        #expect(cluster.ringHashLbConfig.maximumRingSize.value == 1024)
    }

    // MARK: - Failover

    private static let failover =
        #"{"Kind":"service-resolver","Name":"api","ConnectTimeout":"2s","Failover":{"*":{"Service":"spare"}}}"#

    @Test func aServiceAndItsReplacementAreOneClusterThatTrustsBoth() throws {
        let set = try self.snapshot(Self.http, Self.failover).resources()
        #expect(set[.cluster].keys.sorted() == [apiCluster, "local_app"])
        let cluster = try set.read(.cluster, apiCluster, as: EnvoyCluster.self)
        #expect(cluster.connectTimeout.seconds == 2 && cluster.outlierDetection.maxEjectionPercent.value == 10)
        let context = try EnvoyUpstreamTlsContext(serializedBytes: cluster.transportSocket.typedConfig.value)
        let names = context.commonTlsContext.combinedValidationContext.defaultValidationContext
            .matchTypedSubjectAltNames.map(\.matcher.exact)
        #expect(names == [identity("api").uri, identity("spare").uri])
        let policy = try #require(try self.routes(set).first).route.retryPolicy
        #expect(policy.retryPriority.name == "envoy.retry_priorities.previous_priorities")
    }

    @Test func theReplacementWaitsForTheLastInstance() throws {
        let own = MeshInstance(address: "10.0.0.1", port: 1, weight: 1)
        let spare = MeshInstance(address: "10.0.0.2", port: 1, weight: 1)
        func list(_ groups: [MeshInstance]...) throws -> EnvoyClusterLoadAssignment {
            let resource = try EncodedResource.endpoints(of: "c", inOrder: groups)
            return try EnvoyClusterLoadAssignment(serializedBytes: resource.message.resource.value)
        }
        let both = try list([own], [own, spare])
        #expect(both.endpoints.map(\.priority) == [0, 1])
        // An address stands in the list once.
        #expect(both.endpoints.map(\.lbEndpoints.count) == [1, 1])
        #expect(both.policy.overprovisioningFactor.value == 100_000)
        #expect(try list([], [spare]).endpoints.map(\.lbEndpoints.count) == [0, 1])
        #expect(try list([], []).endpoints.isEmpty)
        #expect(try !list([own]).hasPolicy)
    }

    @Test func connectionsFollowRedirectsAndFailoverToo() throws {
        let set = try self.snapshot(
            #"{"Kind":"service-resolver","Name":"api","Redirect":{"Service":"db"}}"#,
            #"{"Kind":"service-resolver","Name":"db","Failover":{"*":{"Service":"spare"}}}"#
        ).resources()
        let filter = try #require(try set.filters("api:127.0.0.1:9191").last)
        #expect(try EnvoyTcpProxy(serializedBytes: filter.typedConfig.value).cluster == self.name("db"))
        #expect(set[.cluster].keys.sorted() == [self.name("db"), "local_app"])
    }

    // MARK: - Changes

    /// Such entries can come from older versions or from a restored backup.
    @Test func aProxyKeepsItsRoutesIfTheNewOnesMakeNoSense() throws {
        let good = try self.snapshot(Self.http, Self.failover)
        let broken = #"{"Kind":"service-resolver","Name":"api","Redirect":{"Service":"spare","ServiceSubset":"v9"}}"#
        let next = try self.snapshot(Self.http, broken, after: good)
        #expect(next.upstreams == good.upstreams)
        #expect(next.problems.map(\.service) == ["api"] && next.problems.first?.reason.contains("v9") == true)
        #expect(try next.resources().differences(good.resources()).isEmpty)
        // Whoever starts has no routes to keep.
        #expect(try self.snapshot(Self.http, broken).upstreams.map(\.routing) == [nil])
    }

    /// The new cluster comes first, then the route, and the old cluster goes when nothing leads to it any more.
    @Test func noRequestFailsWhileAServiceMoves() throws {
        func resources(_ entries: String...) throws -> ResourceSet {
            var set = try (entries.isEmpty ? self.snapshot(Self.http) : self.snapshot(Self.http, entries[0]))
                .resources()
            for name in set[.cluster].keys where name != "local_app" {
                set.insert(.endpoint, try EncodedResource.endpoints(of: name, []))
            }
            return set
        }
        var client = try Client.started(try resources())
        let next = try resources(#"{"Kind":"service-resolver","Name":"api","Redirect":{"Service":"new"}}"#)
        try client.step(.resources(next))
        #expect(client.letters == ["clusters \(self.name("new"))"])
        try client.request(.endpoint, [self.name("new")])
        #expect(client.letters.last == "endpoints \(self.name("new"))")
        try client.accept(next)
        #expect(client.letters.last == "routes api")
        while client.inbox.count > 1 { try client.accept(next) }
        #expect(client.letters == ["routes api"])
        try client.accept(next)
        #expect(client.letters == ["clusters -\(apiCluster)"])
    }

    // MARK: - Gateways

    @Test func aGatewayFollowsTheSameRoutes() throws {
        var registration = ProxyRegistration()
        registration.kind = .ingressGateway
        registration.service = "edge"
        let facts = MeshFacts(trustDomain: trustDomain, datacenter: "dc1", fallback: .deny)
        let set = try ProxySnapshot(
            registration,
            try Registry(entries: [
                Self.http, Self.versions,
                #"{"Kind":"service-splitter","Name":"api","Splits":[{"Weight":95},{"Weight":5,"ServiceSubset":"v2"}]}"#,
                #"{"Kind":"ingress-gateway","Name":"edge","Listeners":[{"Port":80,"Protocol":"http","Services":[{"Name":"api"}]}]}"#,
            ]), facts
        ).resources()
        let route = try set.read(.route, "80", as: EnvoyRouteConfiguration.self)
        let legs = route.virtualHosts.first?.routes.last?.route.weightedClusters.clusters ?? []
        #expect(legs.map(\.weight.value) == [9500, 500])
        #expect(set[.route]["80"]?.clusters.sorted() == legs.map(\.name).sorted())
    }
}

struct HeaderEditTests {
    private func changes(add: [String: String] = [:], set: [String: String] = [:], remove: [String] = [])
        -> HeaderChanges
    {
        var changes = HeaderChanges()
        (changes.add, changes.set, changes.remove) = (add, set, remove)
        return changes
    }

    /// Envoy removes headers before it adds any, so the order must be worked out before.
    @Test func laterChangesApplyToTheResultOfEarlierOnes() {
        let edits = HeaderEdits([
            self.changes(add: ["x-a": "1", "x-b": "1"]), self.changes(add: ["x-b": "2"], remove: ["X-A"]),
            self.changes(set: ["x-c": "3"]), self.changes(add: ["x-c": "4"]),
        ])
        #expect(edits.removed == ["X-A"])
        #expect(
            edits.values.map { "\($0.name)\($0.replaces ? "=" : "+")\($0.value)" } == [
                "x-b+1", "x-b+2", "x-c=3", "x-c+4",
            ])
        #expect(
            HeaderEdits([self.changes(add: ["x": "1"]), self.changes(set: ["X": "2"])]).values.map(\.value) == ["2"])
    }
}
