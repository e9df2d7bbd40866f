import AccessPolicy
import EnvoyProtocol
import FoundationEssentials
import GRPC
import LocalAgent
import Logging
import MeshPolicy
import NIOPosix
import Protocol
import Registry
import SwiftProtobuf
import TestSupport
import Testing
import Units
import Xds

/// Everything that the token may not see contains the word `secret`, or has an address that begins with `10.66.`.
@Suite("A proxy gets only what its token may see", .timeLimit(.minutes(2)), .inBothRoles) struct SightTests {
    private let cluster = MemoryCluster()
    private let agent = MemoryAgent()

    /// One stream, and what it has got.
    private struct Client {
        var send: (EnvoyDeltaDiscoveryRequest) async throws -> Void
        var next: () async throws -> [UInt8]?
        /// By the first label of the cluster.
        var addresses: [String: Set<String>] = [:]
        var text = ""

        /// Accepts answers until the condition holds.
        mutating func read(until condition: (Client) -> Bool) async throws {
            while !condition(self) {
                let answer = try EnvoyDeltaDiscoveryResponse(serializedBytes: try #require(try await self.next()))
                var reply = EnvoyDeltaDiscoveryRequest()
                (reply.typeURL, reply.responseNonce) = (answer.typeURL, answer.nonce)
                try await self.send(reply)
                for resource in answer.resources {
                    self.text += String(decoding: resource.resource.value, as: UTF8.self)
                }
                if answer.typeURL == ResourceType.cluster.url {
                    var wish = EnvoyDeltaDiscoveryRequest()
                    wish.typeURL = ResourceType.endpoint.url
                    wish.resourceNamesSubscribe = answer.resources.map(\.name).filter { $0.contains(".") }
                    if !wish.resourceNamesSubscribe.isEmpty { try await self.send(wish) }
                }
                for resource in answer.resources where answer.typeURL == ResourceType.endpoint.url {
                    let all = try EnvoyClusterLoadAssignment(serializedBytes: resource.resource.value).endpoints
                    self.addresses[String(resource.name.prefix { $0 != "." })] = Set(
                        all.flatMap(\.lbEndpoints).map(\.endpoint.address.socketAddress.address))
                }
            }
        }
    }

    private func connect(
        _ id: String, token: String, to port: Int, _ body: @escaping @Sendable (inout Client) async throws -> Void
    )
        async throws
    {
        try await GRPCClient(host: "127.0.0.1", port: port, group: MultiThreadedEventLoopGroup.singleton).call(
            "/envoy.service.discovery.v3.AggregatedDiscoveryService/DeltaAggregatedResources",
            metadata: [("x-consul-token", token)]
        ) { call in
            var client = Client(send: { try await call.send($0.serializedBytes()) }, next: { try await call.next() })
            for type in [ResourceType.cluster, .listener] {
                var first = EnvoyDeltaDiscoveryRequest()
                (first.node.id, first.typeURL) = (id, type.url)
                try await client.send(first)
            }
            try await body(&client)
        }
    }

    /// The token `limited` may read neither `db`, nor services and nodes whose names begin with `secret`.
    private func start() async throws -> (Xds, Int) {
        let rules = try AccessRules(
            parsing: """
                service "db" { policy = "deny" }
                service_prefix "secret" { policy = "deny" }
                node_prefix "secret" { policy = "deny" }
                """)
        let limited = Caller(
            .token, rights: AccessRights([.init(AccessSource(name: "p"), rules)], defaultPolicy: .allow))
        let xds = Xds(
            cluster: self.cluster, agent: self.agent, credentials: try MemoryCredentials(), store: MemoryStore(),
            fallback: .allow, authorizer: { token, _, _ throws(XdsError) in token == "limited" ? limited : .everybody },
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
        await xds.start()
        return (xds, try await xds.listen(XdsListener(address: "127.0.0.1", port: 0)))
    }

    private func proxy(_ id: String, kind: String = "connect-proxy", _ json: String) -> LogService {
        var row = LogService()
        (row.id, row.name, row.kind, row.port, row.weightPassing) = (id, id, kind, 21_000, 1)
        row.proxyJson = .init(Array(json.utf8))
        return row
    }

    /// An instance and its sidecar.
    private func register(_ service: String, sidecar: String? = nil, on node: String, at address: String) throws {
        var command = LogCommand()
        (command.register.node.name, command.register.node.address) = (node, address)
        command.register.service = self.proxy(
            sidecar ?? "\(service)-sidecar-proxy", #"{"DestinationServiceName":"\#(service)"}"#)
        try self.cluster.carryOut(command)
        if sidecar != nil { return }
        command.register.service = self.proxy(service, kind: "", "")
        try self.cluster.carryOut(command)
    }

    /// Rows of each hidden kind, in a random order and at random addresses.
    private func registerHidden(_ dice: inout SeededGenerator) throws {
        let rows: [(String, String?, String)] = [
            ("api", nil, "secret-node"), ("api", "secret-proxy", "n2"), ("db", nil, "n3"),
            ("secret-service", nil, "n4"),
        ]
        for (service, sidecar, node) in rows.shuffled(using: &dice) {
            try self.register(
                service, sidecar: sidecar, on: node, at: "10.66.\(dice.below(250)).\(dice.below(250) + 1)")
        }
    }

    private static let upstreams =
        #"{"DestinationServiceName":"web","Upstreams":[{"DestinationName":"api","LocalBindPort":1},{"DestinationName":"db","LocalBindPort":2}]}"#

    @Test(
        "No answer tells of hidden rows, and each change of others arrives",
        arguments: ["sidecar", "transparent", "gateway"])
    func answers(kind: String) async throws {
        for entry in [
            #"{"Kind":"proxy-defaults","Name":"global","Config":{"protocol":"http"}}"#,
            #"{"Kind":"service-resolver","Name":"db","DefaultSubset":"secret","Subsets":{"secret":{}}}"#,
            #"{"Kind":"service-resolver","Name":"api","Failover":{"*":{"Service":"db"}}}"#,
            #"{"Kind":"ingress-gateway","Name":"gateway","Listeners":[{"Port":1,"Protocol":"http","Services":[{"Name":"*"}]}]}"#,
        ] { try self.cluster.carryOut(LogCommand(writing: entry)) }
        self.agent.set([
            self.proxy("sidecar", Self.upstreams), self.proxy("gateway", kind: "ingress-gateway", "{}"),
            self.proxy("transparent", #"{"DestinationServiceName":"web","Mode":"transparent"}"#),
        ])
        let (xds, port) = try await self.start()
        try await self.connect(kind, token: "limited", to: port) { client in
            var dice = SeededGenerator(seed: UInt64(kind.count))
            for round in 1...3 {
                try self.registerHidden(&dice)
                let address = "10.0.0.\(round)"
                try self.register("api", on: "n1", at: address)
                try await client.read { $0.addresses["api"]?.contains(address) == true }
            }
            if kind == "sidecar" { try await client.read { $0.addresses["db"] != nil } }
            #expect(client.addresses == (kind == "sidecar" ? ["api": ["10.0.0.3"], "db": []] : ["api": ["10.0.0.3"]]))
            #expect(
                !client.text.contains("10.66.") && !client.text.contains("secret.") && !client.text.contains("secret-"))
            let problems = await xds.status().flatMap(\.problems).map(\.text)
            #expect(problems.contains { $0.contains(#"lacks permission 'service:read' on "db""#) }, "\(problems)")
        }
        await xds.stop()
    }

    @Test("Other proxies lose nothing, and a proxy gets all again when its limited stream ends")
    func others() async throws {
        try self.cluster.carryOut(
            LogCommand(writing: #"{"Kind":"service-resolver","Name":"db","Failover":{"*":{"Service":"api"}}}"#))
        try self.register("api", on: "secret-node", at: "10.66.0.1")
        self.agent.set([self.proxy("one", Self.upstreams), self.proxy("two", Self.upstreams)])
        let all: [String: Set<String>] = ["api": ["10.66.0.1"], "db": ["10.66.0.1"]]
        let (xds, port) = try await self.start()
        try await self.connect("one", token: "all", to: port) { first in
            try await first.read { $0.addresses == all }
            try await self.connect("one", token: "limited", to: port) { limited in
                try await limited.read { $0.addresses == ["api": [], "db": []] }
                #expect(!limited.text.contains("10.66."))
                try await self.connect("two", token: "all", to: port) { try await $0.read { $0.addresses == all } }
                try self.register("api", on: "secret-node", at: "10.66.0.2")
            }
            try await first.read { $0.addresses == ["api": ["10.66.0.2"], "db": ["10.66.0.2"]] }
        }
        await xds.stop()
    }
}
