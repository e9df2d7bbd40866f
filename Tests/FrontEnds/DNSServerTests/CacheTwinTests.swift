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

/// The cache only saves work. Every answer is the one that a responder without a cache gives.
struct CacheTwinTests {
    private static let services = ["web", "db", "caf\u{E9}", "caf\u{C9}"]
    private static let names =
        services.flatMap { name in ["service", "connect", "ingress"].map { "\(name).\($0).consul." } } + [
            "WEB.service.consul.", "v1.web.service.consul.", "q.query.consul.", "q.query.consul.", "q.query.consul.",
            "1.0.0.10.in-addr.arpa.",
        ]

    private func change(_ catalog: inout TestCatalog, _ random: inout SeededGenerator) throws {
        let (node, service) = ("n\(1 + random.below(2))", random.pick(Self.services))
        let status = random.pick(["passing", "passing", "warning", "critical"])
        switch random.below(8) {
        case 0: try catalog.node(node, "10.0.0.\(1 + random.below(3))")
        case 1:
            try catalog.service(
                service, on: node, address: random.pick(["", "10.0.0.1", "::1", "q.query.consul"]), port: 80,
                tags: [random.pick(["v1", "v2"])], status: status)
        case 2: try catalog.sidecar(of: service, on: node, port: 21000, status: status)
        case 3: try catalog.gateway("in", on: node, to: service)
        case 4:
            let (connect, onlyPassing) = (random.chance(70), random.chance(50))
            let near = random.pick(["", "", "_agent"])
            try catalog.query("q") {
                ($0.service.connect, $0.service.onlyPassing, $0.service.near) = (connect, onlyPassing, near)
            }
        default:
            let linked = random.pick(["web", "db"])
            try catalog.document(
                "terminating-gateway", "out",
                #"{"Kind":"terminating-gateway","Name":"out","Services":[{"Name":"\#(linked)"}]}"#)
        }
    }

    /// It may not see some of the services and nodes.
    private func caller(_ random: inout SeededGenerator) -> Caller {
        let names: [(AccessResource, String)] = [(.service, "web"), (.service, "db"), (.node, "n1"), (.node, "n2")]
        let denied = names.filter { _ in random.chance(20) }.map { AccessRules.Rule($0, .exactly(ByteKey($1)), .deny) }
        let policies = AccessRights([.init(AccessSource(name: "p"), AccessRules(denied))], defaultPolicy: .allow)
        return Caller(.token, rights: policies)
    }

    @Test(arguments: scaled(seeds: 1...3 as ClosedRange<UInt64>)) func randomQuestionsHaveTheSameAnswers(_ seed: UInt64)
        throws
    {
        var settings = try DNSSettings(datacenter: "dc1")
        let cached = DNSResponder(settings: settings)
        settings.answerCache = ByteCount(0)
        let plain = DNSResponder(settings: settings)
        var catalog = TestCatalog()
        for node in ["n1", "n2"] { try catalog.node(node, "10.0.0.1") }
        try catalog.apply {
            ($0.node.name, $0.node.address) = ("n3", "10.0.0.9")
            ($0.service.id, $0.service.name, $0.service.kind, $0.service.port) = (
                "out", "out", "terminating-gateway", 1
            )
        }
        var random = SeededGenerator(seed: seed)
        var (asked, repeated, found): (Set<[UInt8]>, Int, Int) = ([], 0, 0)
        var callers = [.everybody, self.caller(&random), self.caller(&random)]
        for step in 0..<3000 as Range<UInt64> {
            if random.chance(10) {
                callers.remove(at: 1)
                callers.append(self.caller(&random))
            }
            let caller = random.pick(callers)
            if random.chance(5) {
                try self.change(&catalog, &random)
                asked = []
            }
            let question = DNSQuestion(
                name: try DNSName(random.pick(Self.names)), type: random.pick([.a, .a, .srv, .any]))
            let packet = try DNSMessage(id: 1, questions: [question]).encoded()
            let agent = random.pick(["n1", "n2"])
            let answers = try [cached, plain].map {
                try DNSMessage(
                    decoding: $0.answer(
                        packet: packet, overTCP: true, view: catalog.view, agent: agent, caller: caller, seed: step,
                        wallTime: 1))
            }
            try #require(answers[0] == answers[1], "step \(step): \(question.name)")
            if !asked.insert(packet).inserted { repeated += 1 }
            if !answers[0].answers.isEmpty { found += 1 }
        }
        #expect(repeated > 150 && found > 150)
    }

    @Test func anAgentThatIsHiddenLeavesNoOrderForOtherAgents() throws {
        var catalog = TestCatalog()
        for number in 1...3 {
            try catalog.node("n\(number)", "10.0.0.\(number)")
            try catalog.service("web", on: "n\(number)", port: 80)
        }
        try catalog.query("q") { $0.service.near = "_agent" }
        let rules = AccessRules([AccessRules.Rule(.node, .exactly(ByteKey("n3")), .deny)])
        let caller = Caller(
            .token, rights: AccessRights([.init(AccessSource(name: "p"), rules)], defaultPolicy: .allow))
        let responder = DNSResponder(settings: try DNSSettings(datacenter: "dc1"))
        let packet = try DNSMessage(id: 1, questions: [DNSQuestion(name: try DNSName("q.query.consul."), type: .a)])
            .encoded()
        for seed in 0..<16 as Range<UInt64> {
            let first = try ["n3", "n2"].map { agent in
                let bytes = responder.answer(
                    packet: packet, overTCP: true, view: catalog.view, agent: agent, caller: caller, seed: seed,
                    wallTime: 1)
                return try DNSMessage(decoding: bytes).answers.first?.text
            }
            #expect(first[1] == "A 10.0.0.2")
        }
    }

    /// Everybody may see everything, and so may the token of a query until it loses its rights.
    private final class Callers: FakeCallers {
        let slots = AccessTokenSlots()
        let hasRights = Atomic(true)
        var isEnabled: Bool { true }
        func known(_ token: String) -> Caller? {
            token.isEmpty || self.hasRights.load(ordering: .relaxed) ? .everybody : .nobody
        }
        func find(_ token: String, from sender: TokenSender) async throws(CallerFailure) -> Caller {
            self.known(token) ?? .nobody
        }
    }

    @Test func aQueryShowsWhatItsTokenMaySeeNow() async throws {
        var catalog = TestCatalog()
        try catalog.node("n1", "10.0.0.1")
        try catalog.service("web", on: "n1", port: 80)
        try catalog.query("q") { $0.token = "secret" }
        let callers = Callers()
        let server = DNSServer(
            settings: try DNSSettings(datacenter: "dc1"), listener: DNSListenerSettings(),
            cluster: TestCluster(registry: catalog.registry), callers: callers, logger: quietLogger(), seed: { 1 },
            wallTime: { 1 })
        let packet = try DNSMessage(id: 1, questions: [DNSQuestion(name: try DNSName("q.query.consul."), type: .a)])
            .encoded()
        #expect(try DNSMessage(decoding: await server.answer(packet: packet, overTCP: true)).answers.count == 1)
        callers.hasRights.store(false, ordering: .relaxed)
        #expect(try DNSMessage(decoding: await server.answer(packet: packet, overTCP: true)).answers.isEmpty)
    }
}
