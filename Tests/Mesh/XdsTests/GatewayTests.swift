import EnvoyProtocol
import MeshPolicy
import Protocol
import Registry
import SwiftProtobuf
import Testing
import Xds

struct GatewayTests {
    private func resources(_ listeners: String, _ more: String...) throws -> ResourceSet {
        var registration = ProxyRegistration()
        registration.id = "gateway"
        registration.kind = .ingressGateway
        registration.service = "gateway"
        registration.port = 8443
        let facts = MeshFacts(
            trustDomain: trustDomain, datacenter: "dc1", fallback: .deny, services: ["api", "plain", "shop"])
        let entry = #"{"Kind":"ingress-gateway","Name":"gateway","Listeners":[\#(listeners)]}"#
        return try ProxySnapshot(registration, try Registry(entries: more + (listeners.isEmpty ? [] : [entry])), facts)
            .resources()
    }

    private let http = [
        #"{"Kind":"service-defaults","Name":"api","Protocol":"http"}"#,
        #"{"Kind":"service-defaults","Name":"shop","Protocol":"http"}"#,
    ]

    /// Services trust the header `X-Forwarded-Client-Cert`, so clients from outside must not be able to set it.
    @Test func nobodyFromOutsideSaysWhoHeIs() throws {
        let set = try self.resources(
            #"{"Port":8080,"Protocol":"http","Services":[{"Name":"api"}]}"#, self.http[0], self.http[1])
        let manager = try set.requests("http:0.0.0.0:8080")
        #expect(manager.forwardClientCertDetails == .sanitize)
        #expect(manager.useRemoteAddress.value && manager.normalizePath.value)
        #expect(manager.rds.routeConfigName == "8080")
    }

    /// The limits follow Envoy's guide "Configuring Envoy as an edge proxy".
    @Test func aStrangerTakesOnlySoMuch() throws {
        let set = try self.resources(
            #"{"Port":8080,"Protocol":"http","Services":[{"Name":"api"}]}"#, self.http[0], self.http[1])
        let manager = try set.requests("http:0.0.0.0:8080")
        #expect(
            manager.requestHeadersTimeout.seconds == 30 && manager.commonHTTPProtocolOptions.idleTimeout.seconds == 3600
        )
        #expect(manager.http2ProtocolOptions.initialStreamWindowSize.value == 65_536)
        #expect(manager.http2ProtocolOptions.initialConnectionWindowSize.value == 1_048_576)
        #expect(manager.http2ProtocolOptions.maxConcurrentStreams.value == 1024)
        let listener = try set.read(.listener, "http:0.0.0.0:8080", as: EnvoyListener.self)
        #expect(listener.perConnectionBufferLimitBytes.value == 32_768)
    }

    @Test func eachServiceHasItsHosts() throws {
        let set = try self.resources(
            """
            {"Port":8080,"Protocol":"http","Services":[{"Name":"api"},
             {"Name":"shop","Hosts":["shop.example.com"],"RequestHeaders":{"Set":{"x-from":"outside"}}}]}
            """, self.http[0], self.http[1])
        let route = try set.read(.route, "8080", as: EnvoyRouteConfiguration.self)
        #expect(route.virtualHosts.map(\.domains) == [["api.ingress.*"], ["shop.example.com"]])
        #expect(route.ignorePortInHostMatching)
        #expect(route.virtualHosts.last?.requestHeadersToAdd.map(\.header.key) == ["x-from"])
        let cluster = try set.read(.cluster, apiCluster, as: EnvoyCluster.self)
        let context = try EnvoyUpstreamTlsContext(serializedBytes: cluster.transportSocket.typedConfig.value)
        #expect(context.sni == apiCluster)
    }

    /// Envoy removes the port from a request's host. It would not find a host name that is configured with a port.
    @Test func aHostMayBeWrittenWithAPort() throws {
        let set = try self.resources(
            #"{"Port":8443,"Protocol":"http","Services":[{"Name":"api","Hosts":["www.example.com:8443","www.example.com"]}]}"#,
            self.http[0])
        let route = try set.read(.route, "8443", as: EnvoyRouteConfiguration.self)
        #expect(route.virtualHosts.map(\.domains) == [["www.example.com"]])
    }

    @Test func aGatewaysCertificateHasTheHostsOfItsListenersWithTLS() throws {
        let entry = """
            {"Kind":"ingress-gateway","Name":"gateway","Listeners":[
             {"Port":8080,"Protocol":"http","Services":[{"Name":"api","Hosts":["plain.example.com"]}]},
             {"Port":8443,"Protocol":"http","TLS":{"Enabled":true},
              "Services":[{"Name":"api","Hosts":["Www.Example.com:8443","*.example.com"]},{"Name":"shop","Hosts":["*"]}]}]}
            """
        let gateway = try #require(try Registry(entries: self.http + [entry]).ingressGateway("gateway").value)
        #expect(
            gateway.certificateNames(datacenter: "dc1", domain: "consul")
                == ["*.ingress.consul", "*.ingress.dc1.consul", "www.example.com", "*.example.com"])
    }

    @Test func aStarLeadsToAllThatSpeakTheSame() throws {
        let set = try self.resources(
            #"{"Port":8080,"Protocol":"http","Services":[{"Name":"*"}]}"#, self.http[0], self.http[1])
        let route = try set.read(.route, "8080", as: EnvoyRouteConfiguration.self)
        #expect(route.virtualHosts.map(\.name) == ["api", "shop"])
    }

    @Test func connectionsArePassedToOneService() throws {
        let set = try self.resources(#"{"Port":5432,"Protocol":"tcp","Services":[{"Name":"plain"}]}"#)
        let filter = try #require(try set.filters("tcp:0.0.0.0:5432").first)
        let proxy = try EnvoyTcpProxy(serializedBytes: filter.typedConfig.value)
        #expect(proxy.cluster == "plain.default.dc1.internal.\(trustDomain)")
    }

    @Test func aGatewayWithoutAnEntryListensNowhere() throws {
        let set = try self.resources("")
        #expect(set[.listener].isEmpty && set[.cluster].isEmpty)
    }
}
