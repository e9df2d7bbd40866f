import AccessPolicy
import ClusterAPI
import DNSCodec
import DNSServer
import FakeServer
import PreparedQueries
import Protocol
import Registry
import Synchronization
import TestSupport
import Testing
import Units

@Suite("Answers depend only on the rows that the token may see", .inBothRoles) struct HiddenRowsTests {
    private final class OneCaller: FakeCallers {
        let slots = AccessTokenSlots()
        let caller: Caller
        init(_ caller: Caller) { self.caller = caller }
        var isEnabled: Bool { true }
        func known(_ token: String) -> Caller? { self.caller }
        func find(_ token: String, from sender: TokenSender) async throws(CallerFailure) -> Caller { self.caller }
    }

    /// The token may read the first two of the services and of the nodes, all proxies, and the gateways.
    private struct World {
        var catalog = TestCatalog()
        let services: [String]
        let nodes: [String]
        let caller: Caller

        init(seed: UInt64) throws {
            var dice = SeededGenerator(seed: seed)
            self.services = ["ant", "bee", "cat", "consul"].shuffled(using: &dice)
            self.nodes = ["n1", "n2", "n3", "n4"].shuffled(using: &dice)
            let denied =
                self.services[2...].map { AccessRules.Rule(.service, .exactly(ByteKey($0)), .deny) }
                + self.nodes[2...].map { AccessRules.Rule(.node, .exactly(ByteKey($0)), .deny) }
            self.caller = Caller(
                .token,
                rights: AccessRights([.init(AccessSource(name: "p"), AccessRules(denied))], defaultPolicy: .allow))
            for service in self.services {
                var query = PreparedQuery()
                (query.name, query.service.name, query.service.near) = (service, service, self.nodes[2])
                try self.catalog.document(
                    PreparedQuery.kind, "id-\(service)", String(decoding: query.body, as: UTF8.self), alias: query.alias
                )
            }
        }

        /// Writes either the rows that the token may see, or the others. The round changes all addresses and ports.
        mutating func write(seen: Bool, round: Int) throws {
            for (place, node) in self.nodes.enumerated() {
                if (place < 2) == seen {
                    try self.catalog.node(node, "10.\(round).\(place).9", meta: ["round": "\(round)"])
                    var coordinate = Coordinate.origin
                    coordinate.vector[0] = place < 2 ? Double(place) : round.isMultiple(of: 2) ? -5 : 5
                    try self.catalog.document("coordinate", node, String(decoding: coordinate.json, as: UTF8.self))
                }
                for (number, service) in self.services.enumerated() where (place < 2 && number < 2) == seen {
                    try self.catalog.service(
                        service, on: node, address: "10.\(round).\(place).\(number)", port: UInt32(round),
                        tags: ["tag"],
                        status: "passing")
                    try self.catalog.sidecar(of: service, on: node, port: UInt32(round))
                    try self.catalog.gateway("to-\(service)", on: node, to: service)
                }
            }
        }

        var questions: [String] {
            let kinds = ["service", "connect", "ingress", "query"]
            let addresses = (1...2).flatMap { round in
                (0..<4).flatMap { place in [0, 2, 9].map { "\($0).\(place).\(round).10.in-addr.arpa." } }
            }
            return self.services.flatMap { name in
                kinds.map { "\(name).\($0).consul." } + ["tag.\(name).service.consul."]
            }
                + self.services[2...].map { "\($0).virtual.consul." } + self.nodes.map { "\($0).node.consul." }
                + ["consul.", "ns.consul."] + addresses
        }

        func answers() async throws -> [String: DNSMessage] {
            let (registry, callers) = (self.catalog.registry, OneCaller(self.caller))
            func face(_ cluster: TestCluster) throws -> DNSServer {
                DNSServer(
                    settings: try DNSSettings(datacenter: "dc1"), listener: DNSListenerSettings(), cluster: cluster,
                    callers: callers, logger: quietLogger(), seed: { 1 }, wallTime: { 1 })
            }
            let server = try face(TestCluster(registry: registry))
            let link = TestCluster(registry: registry, isServer: false) { packet, overTCP, _ in
                await server.answer(packet: packet, overTCP: overTCP)
            }
            let asked = Role.current == .server ? server : try face(link)
            var answers: [String: DNSMessage] = [:]
            for name in self.questions {
                for type in name.hasSuffix("arpa.") ? [DNSRecordType.ptr] : [.any, .srv] {
                    let query = DNSMessage(id: 1, questions: [DNSQuestion(name: try DNSName(name), type: type)])
                    answers["\(type) \(name)"] = try DNSMessage(
                        decoding: await asked.answer(packet: try query.encoded(), overTCP: true))
                }
            }
            return answers
        }
    }

    @Test(arguments: [true, false], ["open.service", "hidden.service", "open.node", "hidden.node"])
    func aHiddenNameGetsAViewOnlyInSpareRoom(isFull: Bool, name: String) async throws {
        let rules = try AccessRules(
            parsing: "service \"open\" { policy = \"read\" }\nnode \"open\" { policy = \"read\" }")
        let caller = Caller(.token, rights: AccessRights([.init(AccessSource(name: "p"), rules)], defaultPolicy: .deny))
        let link = TestCluster(registry: TestCatalog().registry, isServer: false) { packet, _, _ in packet }
        link.isFull.withLock { $0 = isFull }
        let agent = DNSServer(
            settings: try DNSSettings(datacenter: "dc1"), listener: DNSListenerSettings(), cluster: link,
            callers: OneCaller(caller), logger: quietLogger(), seed: { 1 }, wallTime: { 1 })
        let query = DNSMessage(id: 1, questions: [DNSQuestion(name: try DNSName("\(name).consul."), type: .a)])
        _ = await agent.answer(packet: try query.encoded(), overTCP: false)
        #expect(link.forwarded.count == (isFull && name.hasPrefix("hidden") ? 1 : 0))
    }

    @Test("Hidden rows change no answer, and the others do", arguments: [1, 2] as [UInt64])
    func answers(seed: UInt64) async throws {
        var world = try World(seed: seed)
        try world.write(seen: true, round: 1)
        let first = try await world.answers()
        for round in 1...2 {
            try world.write(seen: false, round: round)
            #expect(try await world.answers().filter { $0.value != first[$0.key] }.keys.sorted() == [])
        }
        try world.write(seen: true, round: 2)
        let changed = try await world.answers().filter { $0.value != first[$0.key] }.keys
        let names = ["service", "connect", "ingress", "query"].map { "\(world.services[0]).\($0).consul." }
        for name in names + ["\(world.nodes[0]).node.consul.", "0.0.2.10.in-addr.arpa.", "9.1.2.10.in-addr.arpa."] {
            #expect(changed.contains { $0.hasSuffix(" \(name)") }, "\(name)")
        }
    }
}
