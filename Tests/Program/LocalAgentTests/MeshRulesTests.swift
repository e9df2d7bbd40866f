import APIModel
import LocalAgent
import Testing

/// Errors for proxies and gateways, with the texts of a Consul agent.
@Suite struct MeshRulesTests {
    private static func problem(
        _ kind: String, port: UInt32 = 21_000, proxy: String = "", connect: String = ""
    ) -> String? {
        var service = ServiceDefinition()
        service.name = "p"
        service.kind = kind
        service.port = port
        service.proxyJSON = Array(proxy.utf8)
        service.connectJSON = Array(connect.utf8)
        return service.validate()
    }

    private static func list(_ faults: String...) -> String { self.all(faults) ?? "" }

    /// Nil if there are no errors.
    private static func all(_ faults: [String]) -> String? {
        if faults.isEmpty { return nil }
        let head = faults.count == 1 ? "1 error occurred:" : "\(faults.count) errors occurred:"
        return head + faults.map { "\n\t* " + $0 }.joined() + "\n\n"
    }

    private static let noDestination = "Proxy.DestinationServiceName must be non-empty for Connect proxy services"

    @Test func aProxyNeedsADestinationAndAPlaceToListen() {
        #expect(Self.problem("connect-proxy", proxy: #"{"DestinationServiceName":"web"}"#) == nil)
        #expect(Self.problem("connect-proxy") == Self.list(Self.noDestination))
        #expect(
            Self.problem("connect-proxy", proxy: #"{"DestinationServiceName":" "}"#) == Self.list(Self.noDestination))
        #expect(
            Self.problem("connect-proxy", port: 0)
                == Self.list(Self.noDestination, "Port or SocketPath must be set for a Connect proxy"))
        #expect(
            Self.problem("connect-proxy", proxy: #"{"DestinationServiceName":"web"}"#, connect: #"{"Native":true}"#)
                == Self.list("A Proxy cannot also be Connect Native, only typical services"))
        // The rules don't apply to a service without a kind.
        #expect(Self.problem("", port: 0, proxy: #"{"Upstreams":[{}]}"#) == nil)
    }

    @Test(
        arguments: [
            (#"{"DestinationName":"db","LocalBindPort":9}"#, nil),
            (#"{"DestinationName":"db","LocalBindSocketPath":"/s"}"#, nil),
            (#"{"LocalBindPort":9}"#, "upstream destination name cannot be empty"),
            (#"{"DestinationName":"*","LocalBindPort":9}"#, "upstream destination name cannot be a wildcard"),
            (
                #"{"DestinationName":"db"}"#,
                "upstream local bind port or local socket path must be defined and nonzero"
            ),
            (
                #"{"DestinationType":"odd","DestinationName":"db","LocalBindPort":9}"#,
                #"unknown upstream destination type: "odd""#
            ),
            (
                #"{"DestinationName":"db","LocalBindPort":9},{"DestinationName":"x","LocalBindPort":9}"#,
                "upstreams cannot contain duplicates by local bind address and port or unix path; "
                    + #""127.0.0.1:9" is specified twice"#
            ),
            (
                #"{"DestinationName":"db","LocalBindPort":9},{"DestinationName":"db","LocalBindPort":8}"#,
                #"upstreams cannot contain duplicates of [type="service", name="db", namespace="", datacenter=""]"#
            ),
            (
                #"{"DestinationName":"db","LocalBindPort":9},{"DestinationName":"db","DestinationPeer":"p","LocalBindPort":8}"#,
                nil
            ),
        ] as [(String, String?)])
    func upstreamsAreLookedAt(_ upstreams: String, _ fault: String?) {
        let proxy = #"{"DestinationServiceName":"web","Upstreams":["# + upstreams + "]}"
        #expect(Self.problem("connect-proxy", proxy: proxy) == fault.map { Self.list($0) })
    }

    @Test(
        arguments: [
            (#"{"Path":"/a","ListenerPort":1,"Protocol":"http2"},{"Path":"/a","ListenerPort":2}"#, []),
            (
                #"{"Path":"/a","ListenerPort":1},{"Path":"/a","ListenerPort":1}"#,
                ["expose.paths: duplicate listener ports exposed"]
            ),
            ("{}", ["expose.paths: empty path exposed", "expose.paths: invalid listener port: 0"]),
            (
                #"{"Path":"/a","ListenerPort":70000,"Protocol":"grpc"}"#,
                [
                    "expose.paths: invalid listener port: 70000",
                    "protocol 'grpc' not supported for path: /a, must be in: [http http2]",
                ]
            ),
        ] as [(String, [String])])
    func exposedPathsAreLookedAt(_ paths: String, _ faults: [String]) {
        let proxy = #"{"DestinationServiceName":"web","Expose":{"Paths":["# + paths + "]}}"
        #expect(Self.problem("connect-proxy", proxy: proxy) == MeshRulesTests.all(faults))
    }

    /// If an Envoy refuses its listener, it keeps the old rules.
    @Test func proxiesListenAtIPAddresses() {
        let name = "Proxy.Config.bind_address must be an IP address, not \"web.example\""
        for (address, fault) in [("10.0.0.1", nil), ("localhost", nil), ("web.example", name)] as [(String, String?)] {
            let proxy = #"{"DestinationServiceName":"web","Config":{"bind_address":"\#(address)"}}"#
            #expect(Self.problem("connect-proxy", proxy: proxy) == fault.map { Self.list($0) })
        }
    }

    @Test(arguments: ["mesh-gateway", "terminating-gateway", "ingress-gateway"])
    func aGatewayIsNoProxy(_ kind: String) {
        #expect(Self.problem(kind) == nil)
        // An ingress gateway gets its port from its config entry.
        let fault = kind == "ingress-gateway" ? nil : Self.list("Port must be non-zero for a \(kind)")
        #expect(Self.problem(kind, port: 0) == fault)
        let proxy = #"{"DestinationServiceName":"w","LocalServicePort":1,"Upstreams":[{"DestinationName":"a"}]}"#
        #expect(
            Self.problem(kind, proxy: proxy)
                == Self.list(
                    "The Proxy.DestinationServiceName configuration is invalid for a \(kind)",
                    "The Proxy.LocalServicePort configuration is invalid for a \(kind)",
                    "The Proxy.Upstreams configuration is invalid for a \(kind)"))
    }

    @Test func aSidecarHasNoIDOfItsOwnAndNoSidecar() {
        var web = ServiceDefinition()
        web.name = "web"
        web.sidecar = [ServiceDefinition()]
        #expect(web.validate() == nil)
        web.sidecar[0].id = "own"
        #expect(
            web.validate() == Self.list("A SidecarService cannot specify an ID as this is managed by the agent"))
        web.sidecar[0].id = ""
        web.sidecar[0].sidecar = [ServiceDefinition()]
        #expect(web.validate() == Self.list("A SidecarService cannot have a nested SidecarService"))
    }
}
