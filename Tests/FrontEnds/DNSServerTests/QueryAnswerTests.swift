import DNSCodec
import DNSServer
import FoundationEssentials
import PreparedQueries
import Protocol
import Synchronization
import Testing

struct QueryAnswerTests {
    private func catalog() throws -> TestCatalog {
        var catalog = TestCatalog()
        for (node, address) in [("n1", "10.0.0.1"), ("n2", "10.0.0.2"), ("n3", "10.0.0.3")] {
            try catalog.node(node, address)
        }
        try catalog.service("web", on: "n1", port: 80, tags: ["v1"], weights: (5, 2))
        try catalog.service("web", on: "n2", port: 81, weights: (5, 2), status: "warning")
        try catalog.service("web", on: "n3", port: 82, weights: (5, 2), status: "critical")
        try catalog.query("web") { $0.timeToLiveText = "1m1.5s" }
        return catalog
    }

    @Test(arguments: [
        "web.query.consul.", "WEB.Query.consul.", "web.query.dc1.consul.", "_web._tcp.query.consul.",
        "\(TestCatalog.id("web")).query.consul.",
    ])
    func aQueryIsAnsweredUnderItsNameAndItsID(_ name: String) async throws {
        let answer = try await self.catalog().ask(name, .a)
        #expect(answer.answerTexts == ["A 10.0.0.1", "A 10.0.0.2"])
        #expect(answer.answers.allSatisfy { $0.timeToLive == 61 })
        #expect(try await self.catalog().ask(name, .aaaa).isEmptyButKnown)
    }

    @Test(arguments: ["eu.web.query.consul.", "_eu.web._tcp.query.consul."])
    func theNameOfAQueryMayHaveDots(_ name: String) async throws {
        var catalog = try self.catalog()
        try catalog.query("eu.web") { _ in }
        #expect(try await catalog.ask(name, .a).answerTexts.contains("A 10.0.0.1"))
    }

    @Test(arguments: ["none.query.consul.", "web.query.dc2.consul.", "x.web.query.consul.", "empty.query.consul."])
    func aQueryWithoutAnInstanceIsNXDOMAIN(_ name: String) async throws {
        var catalog = try self.catalog()
        try catalog.query("empty") { $0.service.name = "none" }
        #expect(try await catalog.ask(name, .a).isUnknown)
        #expect(try await catalog.ask("query.consul.", .a).isEmptyButKnown)
    }

    @Test func theServicesTimeToLiveCountsWhereTheQueryHasNone() async throws {
        var catalog = try self.catalog()
        try catalog.query("plain") { _ in }
        let answer = try await catalog.ask("plain.query.consul.", .a) { $0.serviceTimeToLive = ["web": 7] }
        #expect(answer.answers.map(\.timeToLive) == [7, 7])
    }

    /// The query decides which instances are healthy, regardless of `only_passing`. Instances whose failed checks it
    /// ignores have a weight of 0.
    @Test func theQueryDecidesWhoIsHealthy() async throws {
        var catalog = try self.catalog()
        try catalog.query("all") { $0.service.ignoredChecks = ["check:web"] }
        let answer = try await catalog.ask("all.query.consul.", .srv) { $0.onlyPassing = true }
        #expect(
            answer.answerTexts
                == [
                    "SRV 1 0 82 n3.node.dc1.consul.", "SRV 1 2 81 n2.node.dc1.consul.",
                    "SRV 1 5 80 n1.node.dc1.consul.",
                ])
        #expect(answer.additionalTexts.count == 3)
    }

    @Test func aTemplateAnswersToNamesWithDots() async throws {
        var catalog = try self.catalog()
        try catalog.query("find-") { query in
            query.template.type = "name_prefix_match"
            query.template.pattern = #"^find-(\w+)\.(\w+)$"#
            query.service.name = "${match(1)}"
            query.service.tags = ["${match(2)}"]
        }
        #expect(try await catalog.ask("FIND-web.v1.query.consul.", .a).answerTexts == ["A 10.0.0.1"])
        #expect(try await catalog.ask("find-web.v2.query.consul.", .a).isUnknown)
    }

    @Test func anInstanceNearTheAskedAgentComesFirst() async throws {
        var catalog = try self.catalog()
        try catalog.query("near") { $0.service.near = "_agent" }
        for seed: UInt64 in 0..<32 {
            for (agent, address) in [("n1", "A 10.0.0.1"), ("n2", "A 10.0.0.2")] {
                let answer = try await catalog.ask("near.query.consul.", .a, agent: agent, seed: seed)
                #expect(answer.answers.first?.text == address)
            }
        }
    }

    /// A resolver may send its client's subnet. The answer then says for which subnet it is valid (RFC 7871).
    @Test func anInstanceAtTheClientsAddressComesFirst() async throws {
        var catalog = try self.catalog()
        try catalog.query("near") { $0.service.near = "_ip" }
        for seed: UInt64 in 0..<32 {
            for address: [UInt8] in [[10, 0, 0, 1], [10, 0, 0, 2]] {
                let plain = try await catalog.ask("near.query.consul.", .a, client: address, seed: seed)
                #expect(plain.answers.first?.data == .a(address))
                let subnet = DNSExtension.Option(code: DNSExtension.clientSubnet, data: [0, 1, 32, 0] + address)
                let asked = try await catalog.ask(
                    "near.query.consul.", .a, edns: DNSExtension(payloadSize: 4096, options: [subnet]),
                    client: [10, 0, 0, 9], seed: seed)
                #expect(asked.answers.first?.data == .a(address))
                #expect(asked.extension?.options.first?.data[3] == 32)
            }
        }
        #expect(try await catalog.ask("near.query.consul.", .a).answers.count == 2)
    }

    /// A cached answer for one state must not be used for the next.
    @Test func aChangedQueryIsAnsweredAnew() throws {
        var catalog = try self.catalog()
        let responder = DNSResponder(settings: try DNSSettings(datacenter: "dc1"))
        let question = DNSMessage(
            id: 1, questions: [DNSQuestion(name: try DNSName("web.query.consul."), type: .a)],
            extension: DNSExtension(payloadSize: 4096))
        func answer() throws -> [String] {
            let bytes = responder.answer(
                packet: try question.encoded(), overTCP: false, view: catalog.view, seed: 1, wallTime: 1)
            return try DNSMessage(decoding: bytes).answerTexts
        }
        #expect(try answer() == ["A 10.0.0.1", "A 10.0.0.2"])
        try catalog.query("web") { $0.service.onlyPassing = true }
        #expect(try answer() == ["A 10.0.0.1"])
        try catalog.service("web", on: "n1", port: 80, status: "critical")
        #expect(try answer() == [])
    }

    @Test func anAgentAsksItsServer() async throws {
        let cluster = TestCluster(isServer: false)
        let server = DNSServer(
            settings: try DNSSettings(datacenter: "dc1"), listener: DNSListenerSettings(port: 0), cluster: cluster,
            logger: quietLogger(), seed: { 1 }, wallTime: { 1 })
        let question = DNSMessage(id: 1, questions: [DNSQuestion(name: try DNSName("web.query.consul."), type: .a)])
        _ = await server.answer(packet: try question.encoded(), overTCP: false, client: [10, 0, 0, 1])
        #expect(cluster.forwarded == [try question.encoded()])
        #expect(cluster.forwardedClient.withLock { $0 } == [10, 0, 0, 1])
    }
}

extension TestCatalog {
    fileprivate static func id(_ name: String) -> String {
        let digits = name.utf8.map { String($0, radix: 16) }.joined()
        return "00000000-0000-4000-8000-" + String((digits + "000000000000").prefix(12))
    }

    /// A query for `web`, unless `change` modifies it.
    mutating func query(_ name: String, _ change: (inout PreparedQuery) -> Void) throws {
        var query = PreparedQuery()
        query.name = name
        query.service.name = "web"
        change(&query)
        var command = LogCommand()
        command.documentPut.kind = PreparedQuery.kind
        command.documentPut.name = Self.id(name)
        command.documentPut.alias = query.alias
        command.documentPut.body = .init(query.body)
        try self.apply(command)
    }
}
