import EnvoyProtocol
import MeshPolicy
import Protocol
import Registry
import SwiftProtobuf
import Testing
import Xds

struct APIGatewayTests {
    private static let services = ["web", "shop", "api"].map {
        #"{"Kind":"service-defaults","Name":"\#($0)","Protocol":"http"}"#
    }
    private static let files =
        #"{"Kind":"file-system-certificate","Name":"f","Certificate":"/a/c.pem","PrivateKey":"/a/k.pem"}"#

    private func resources(_ listeners: String, _ more: String...) throws -> ResourceSet {
        var registration = ProxyRegistration()
        registration.id = "front"
        registration.kind = .apiGateway
        registration.service = "front"
        let facts = MeshFacts(trustDomain: trustDomain, datacenter: "dc1", fallback: .deny)
        let entry = #"{"Kind":"api-gateway","Name":"front","Listeners":[\#(listeners)]}"#
        let registry = try Registry(entries: Self.services + [Self.files, entry] + more)
        return try ProxySnapshot(registration, registry, facts).resources()
    }

    private func route(_ name: String, _ fields: String, _ rules: String...) -> String {
        #"{"Kind":"http-route","Name":"\#(name)","Parents":[{"Kind":"api-gateway","Name":"front"}],\#(fields)"Rules":[\#(rules.joined(separator: ","))]}"#
    }

    private func name(_ service: String) -> String { "\(service).default.dc1.internal.\(trustDomain)" }

    @Test func eachHostHasItsRoutes() throws {
        let set = try self.resources(
            #"{"Name":"all","Port":8080,"Protocol":"http"}"#,
            self.route("a", #""Hostnames":["a.example.com"],"#, #"{"Services":[{"Name":"web"}]}"#),
            self.route(
                "b", #""Hostnames":["a.example.com","*.b.org"],"#,
                #"{"Matches":[{"Path":{"Match":"exact","Value":"/x"}},{"Path":{"Match":"prefix","Value":"/shop"}}],"Services":[{"Name":"shop"}]}"#
            ))
        let route = try set.read(.route, "8080", as: EnvoyRouteConfiguration.self)
        #expect(route.virtualHosts.map(\.domains) == [["*.b.org"], ["a.example.com"]])
        // Each route is there twice: for WebSockets and for other requests. The exact path comes first.
        #expect(route.virtualHosts[1].routes[0].directResponse.status == 403)
        let paths = route.virtualHosts[1].routes.dropFirst().map {
            $0.match.path.isEmpty ? $0.match.prefix : "=" + $0.match.path
        }
        #expect(paths == ["=/x", "=/x", "/shop", "/shop", "/", "/"])
        #expect(try set.requests("http:0.0.0.0:8080").forwardClientCertDetails == .sanitize)
    }

    @Test func aRuleSplitsAndChangesItsRequests() throws {
        let set = try self.resources(
            #"{"Port":8080,"Protocol":"http"}"#,
            self.route(
                "a", "",
                """
                {"Matches":[{"Path":{"Match":"prefix","Value":"/v1"},"Method":"get"}],
                 "Filters":{"URLRewrite":{"Path":"/"},"Headers":[{"Set":{"x-from":"front"}}],
                            "TimeoutFilter":{"RequestTimeout":"3s"},"RetryFilter":{"NumRetries":7}},
                 "Services":[{"Name":"web","Weight":9},{"Name":"api","Weight":1}]}
                """),
            #"{"Kind":"service-splitter","Name":"api","Splits":[{"Weight":50,"Service":"api"},{"Weight":50,"Service":"shop"}]}"#
        )
        let first = try #require(
            try set.read(.route, "8080", as: EnvoyRouteConfiguration.self).virtualHosts.first?.routes.last)
        let weights = first.route.weightedClusters.clusters.map { ($0.name, $0.weight.value) }
        #expect(weights.map(\.0) == [self.name("web"), self.name("api"), self.name("shop")])
        #expect(weights.map(\.1) == [90_000, 5_000, 5_000])
        #expect(first.route.weightedClusters.clusters[2].requestHeadersToAdd.map(\.header.key) == ["x-from"])
        #expect(first.route.prefixRewrite == "/" && first.route.timeout.seconds == 3)
        #expect(first.route.retryPolicy.numRetries.value == 7)
        #expect(first.route.retryPolicy.retriableHeaders.map(\.name) == ["x-serai-outdated-connection"])
        #expect(first.match.headers.contains { $0.name == ":method" })
    }

    /// `billing` has the protocol `tcp`.
    @Test func noRuleLeavesItsRequestsToAnother() throws {
        let set = try self.resources(
            #"{"Port":8080,"Protocol":"http"}"#,
            self.route(
                "a", "",
                #"{"Matches":[{"Path":{"Match":"prefix","Value":"/billing"}}],"Services":[{"Name":"billing"}]}"#,
                #"{"Matches":[{"Path":{"Match":"prefix","Value":"/none"}}]}"#,
                #"{"Services":[{"Name":"web"},{"Name":"billing"}]}"#))
        let routes = try set.read(.route, "8080", as: EnvoyRouteConfiguration.self).virtualHosts[0].routes
            .dropFirst().filter(\.match.headers.isEmpty)
        #expect(routes.map(\.match.prefix) == ["/billing", "/none", "/"])
        #expect(routes.prefix(2).map(\.route.cluster) == [self.name("billing"), "nowhere"])
        #expect(routes.last?.route.weightedClusters.clusters.map(\.name) == [self.name("web"), self.name("billing")])
        #expect(try set.read(.cluster, "nowhere", as: EnvoyCluster.self).loadAssignment.endpoints.isEmpty)
    }

    @Test func aRuleWithoutAPathRewritesTheRoot() throws {
        let set = try self.resources(
            #"{"Port":8080,"Protocol":"http"}"#,
            self.route("a", "", #"{"Filters":{"URLRewrite":{"Path":"/app"}},"Services":[{"Name":"web"}]}"#))
        let routes = try set.read(.route, "8080", as: EnvoyRouteConfiguration.self).virtualHosts[0].routes
            .filter(\.match.headers.isEmpty)
        #expect(routes.map(\.match.pathSpecifier) == [.path("/"), .prefix("/")])
        #expect(routes.map(\.route.prefixRewrite) == ["/app", "/app/"])
    }

    @Test func aGatewayWithoutItsCertificatesIsClosed() throws {
        let route = self.route("a", "", #"{"Services":[{"Name":"web"}]}"#)
        let listener = { (name: String) in
            #"{"Port":8443,"Protocol":"http","TLS":{"Certificates":[{"Kind":"file-system-certificate","Name":"\#(name)"}]}}"#
        }
        #expect(try self.resources(listener("missing"), route)[.listener].isEmpty)
        let set = try self.resources(listener("f"), route)
        let secret = try set.read(.listener, "http:0.0.0.0:8443", as: EnvoyListener.self).filterChains[0]
        let context = try EnvoyDownstreamTlsContext(serializedBytes: secret.transportSocket.typedConfig.value)
        #expect(
            context.commonTlsContext.tlsCertificateSdsSecretConfigs.map(\.name) == ["file-system-certificate/f"])
        #expect(!context.requireClientCertificate.value)
    }

    @Test func anotherCertificateWithTheSameIndexIsAnotherSecret() throws {
        let route = self.route("a", "", #"{"Services":[{"Name":"web"}]}"#)
        let listener =
            #"{"Port":8443,"Protocol":"http","TLS":{"Certificates":[{"Kind":"inline-certificate","Name":"i"}]}}"#
        let names = try ["old", "old", "new"].map { text in
            let entry = #"{"Kind":"inline-certificate","Name":"i","Certificate":"\#(text)","PrivateKey":"sealed"}"#
            let set = try self.resources(listener, route, entry)
            let socket = try set.read(.listener, "http:0.0.0.0:8443", as: EnvoyListener.self).filterChains[0]
                .transportSocket
            let context = try EnvoyDownstreamTlsContext(serializedBytes: socket.typedConfig.value)
            return context.commonTlsContext.tlsCertificateSdsSecretConfigs.map(\.name)
        }
        #expect(names[0] == names[1] && names[1] != names[2])
    }

    @Test func connectionsGoToOneService() throws {
        let set = try self.resources(
            #"{"Port":5432,"Protocol":"tcp"}"#,
            #"{"Kind":"tcp-route","Name":"t","Parents":[{"Name":"front"}],"Services":[{"Name":"db"}]}"#)
        let filter = try #require(try set.filters("tcp:0.0.0.0:5432").first)
        #expect(try EnvoyTcpProxy(serializedBytes: filter.typedConfig.value).cluster == self.name("db"))
    }

    @Test func withoutRoutesNothingListens() throws {
        #expect(try self.resources(#"{"Port":8080,"Protocol":"http"}"#)[.listener].isEmpty)
    }
}
