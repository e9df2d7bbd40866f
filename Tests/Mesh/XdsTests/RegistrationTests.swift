import FoundationEssentials
import MeshPolicy
import Protocol
import Registry
import Testing
import Units
import Xds

struct RegistrationTests {
    private func row(_ kind: String, _ proxy: String = "{}") -> LogService {
        var row = LogService()
        row.id = "web-sidecar-proxy"
        row.name = "web-sidecar-proxy"
        row.kind = kind
        row.port = 21_000
        row.proxyJson = .init(Array(proxy.utf8))
        return row
    }

    @Test func aSidecarStandsForItsService() throws {
        let registration = try ProxyRegistration(
            self.row(
                "connect-proxy",
                """
                {"DestinationServiceName":"web","DestinationServiceID":"web1","LocalServiceAddress":"127.0.0.1",
                 "LocalServicePort":8080,"Config":{"local_connect_timeout_ms":1000,"x":{"y":[true,null]}},
                 "Upstreams":[{"DestinationType":"service","DestinationName":"db","LocalBindPort":9191,
                   "Config":{"protocol":"grpc"}},
                  {"DestinationName":"mail","LocalBindSocketPath":"/run/mail.sock","LocalBindSocketMode":"0660"}],
                 "Expose":{"Paths":[{"Path":"/metrics","LocalPathPort":9100,"ListenerPort":21500}]}}
                """))
        #expect(registration.service == "web" && registration.port == 21_000 && registration.localPort == 8080)
        #expect(registration.upstreams.map(\.service) == ["db", "mail"])
        #expect(
            registration.upstreams.map(\.bind) == [
                .port(address: "127.0.0.1", port: 9191), .socket(path: "/run/mail.sock", mode: 0o660),
            ])
        #expect(registration.exposedPaths == [.init(path: "/metrics", localPort: 9100, listenerPort: 21_500)])
    }

    @Test(arguments: ["", "other-gateway"])
    func whatWeCantConfigureIsToldSo(kind: String) {
        #expect(throws: XdsError.self) { try ProxyRegistration(self.row(kind)) }
    }

    @Test func aBlockThatCantBeReadIsToldSo() {
        #expect(throws: XdsError.self) { try ProxyRegistration(self.row("connect-proxy", #"{"Upstreams":7}"#)) }
    }

    /// Envoy does not support host names here, and would refuse the listener.
    @Test func whereToListenIsAnAddressOrThisMachine() throws {
        func upstream(_ address: String) throws -> ProxySnapshot.Bind? {
            let proxy = #"{"Upstreams":[{"DestinationName":"a","LocalBindAddress":"\#(address)","LocalBindPort":1}]}"#
            return try ProxyRegistration(self.row("connect-proxy", proxy)).upstreams.first?.bind
        }
        #expect(try upstream("localhost") == .port(address: "127.0.0.1", port: 1))
        #expect(try upstream("::1") == .port(address: "::1", port: 1))
        #expect(throws: XdsError.self) { try upstream("db.example") }
        for (address, listener) in [
            ("localhost", "public_listener:127.0.0.1:21000"), ("10.0.0.5", "public_listener:10.0.0.5:21000"),
            ("", "public_listener:0.0.0.0:21000"),
        ] {
            let proxy = #"{"DestinationServiceName":"web","Config":{"bind_address":"\#(address)"}}"#
            #expect(try self.snapshot(proxy).resources()[.listener].keys.sorted() == [listener])
        }
        #expect(throws: XdsError.self) {
            try self.snapshot(#"{"DestinationServiceName":"web","Config":{"bind_address":"web.example"}}"#).resources()
        }
    }

    @Test func oneServiceInTwoDatacentersHasTwoRoutes() throws {
        let proxy = """
            {"DestinationServiceName":"web","Upstreams":[{"DestinationName":"api","LocalBindPort":1},
             {"DestinationName":"api","Datacenter":"dc2","LocalBindPort":2}]}
            """
        let set = try self.snapshot(proxy, #"{"Kind":"service-defaults","Name":"api","Protocol":"http"}"#).resources()
        #expect(set[.route].keys.sorted() == ["api", "api.dc2"])
        #expect(set[.route]["api"]?.clusters == [apiCluster])
    }

    // MARK: - With the cluster's rules

    private func snapshot(_ proxy: String, kind: String = "connect-proxy", _ entries: String...) throws -> ProxySnapshot
    {
        let facts = MeshFacts(
            trustDomain: trustDomain, datacenter: "dc1", fallback: .deny, services: ["api", "shop"])
        return ProxySnapshot(try ProxyRegistration(self.row(kind, proxy)), try Registry(entries: entries), facts)
    }

    @Test func anUpstreamSpeaksWhatItsServiceSays() throws {
        let proxy = """
            {"DestinationServiceName":"web","Upstreams":[{"DestinationName":"API","LocalBindPort":1},
             {"DestinationName":"db","LocalBindPort":2},{"DestinationName":"old","LocalBindPort":3,"Config":{"protocol":"tcp"}},
             {"DestinationName":"q","DestinationType":"prepared_query","LocalBindPort":4},
             {"DestinationName":"far","Datacenter":"dc2","LocalBindPort":5}]}
            """
        let snapshot = try self.snapshot(
            proxy, #"{"Kind":"service-defaults","Name":"api","Protocol":"grpc"}"#,
            #"{"Kind":"service-defaults","Name":"old","Protocol":"http"}"#)
        #expect(snapshot.upstreams.map(\.protocol) == [.grpc, .tcp, .tcp, .tcp, .tcp])
        #expect(snapshot.upstreams.last?.service == "prepared_query:q")
        #expect(snapshot.upstreams.first?.cluster == apiCluster)
        #expect(snapshot.upstreams.dropLast().last?.cluster == "far.default.dc2.internal.\(trustDomain)")
    }

    @Test func rulesAreThoseOfTheServiceBehindTheProxy() throws {
        let snapshot = try self.snapshot(
            #"{"DestinationServiceName":"web"}"#,
            #"{"Kind":"service-intentions","Name":"web","Sources":[{"Name":"shop","Action":"allow"}]}"#)
        guard case .sidecar(let rules) = snapshot.role else {
            Issue.record("not a sidecar")
            return
        }
        #expect(rules.decide(from: "shop", request: nil) == .allow)
        #expect(rules.decide(from: "other", request: nil) == .deny)
    }
}
