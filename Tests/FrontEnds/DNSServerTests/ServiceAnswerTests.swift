import APIModel
import DNSCodec
import DNSServer
import Registry
import Testing

struct ServiceAnswerTests {
    /// Two nodes, each with one instance of `web`.
    private func catalog() throws -> TestCatalog {
        var catalog = TestCatalog()
        try catalog.node("n1", "10.0.0.1")
        try catalog.node("n2", "10.0.0.2")
        try catalog.service("web", on: "n1", port: 80, tags: ["v1", "Blue"])
        try catalog.service("web", on: "n2", port: 81, tags: ["v2"])
        return catalog
    }

    @Test(arguments: [
        "web.service.consul.", "WEB.Service.consul.", "web.service.dc1.consul.", "web.service.dc1.dc.consul.",
        "web.service.default.ns.dc1.consul.", "_web._tcp.service.consul.", "_web._TCP.consul.", "_web._tcp.dc1.consul.",
    ])
    func aServiceIsFoundUnderEachOfItsNames(_ name: String) async throws {
        #expect(try await self.catalog().ask(name, .a).answerTexts == ["A 10.0.0.1", "A 10.0.0.2"])
    }

    @Test(arguments: [
        "v1.web.service.consul.", "BLUE.web.service.consul.", "_web._v1.service.consul.",
        "_web._blue.service.dc1.consul.",
    ])
    func aTagChoosesInstances(_ name: String) async throws {
        #expect(try await self.catalog().ask(name, .a).answerTexts == ["A 10.0.0.1"])
    }

    @Test func aTagMayHoldDots() async throws {
        var catalog = try self.catalog()
        try catalog.service("db", on: "n1", tags: ["v1.2"])
        #expect(try await catalog.ask("v1.2.db.service.consul.", .a).answerTexts == ["A 10.0.0.1"])
    }

    @Test func aPortIsFoundByItsName() async throws {
        var catalog = try self.catalog()
        let ports = [
            ServicePort(name: "http", port: 80, isDefault: true), ServicePort(name: "Admin", port: 90),
            ServicePort(name: "query", port: 90),
        ]
        try catalog.service("db", on: "n1", port: 80, ports: ports, tags: ["v1"])
        try catalog.service("db", on: "n2", port: 80)
        for name in [
            "admin.port.db.service.consul.", "ADMIN.port.db.service.dc1.consul.", "db.service.Admin.port.consul.",
            "_db._tcp.service.admin.port.consul.", "db.service.admin.port.dc1.consul.",
            "v1.db.service.admin.port.default.ns.dc1.dc.consul.",
            "db.service.query.port.consul.", "db.service.dc1.DC.admin.port.consul.",
        ] {
            #expect(try await catalog.ask(name, .a).answerTexts == ["A 10.0.0.1"])
            #expect(try await catalog.ask(name, .srv).answerTexts == ["SRV 1 1 90 n1.node.dc1.consul."])
        }
        #expect(try await catalog.ask("old.port.db.service.consul.", .srv).isUnknown)
        for name in ["db.service.old.port.consul.", "v2.db.service.admin.port.consul.", "n1.node.admin.port.consul."] {
            #expect(try await catalog.ask(name, .srv).isUnknown, "\(name)")
        }
        // Resolvers ask for these first (RFC 9156).
        for name in ["port.consul.", "admin.port.consul.", "service.admin.port.dc1.consul."] {
            #expect(try await !catalog.ask(name, .a).isUnknown, "\(name)")
        }
        // A tag may look like a port.
        try catalog.service("web", on: "n1", port: 80, tags: ["a.port"])
        #expect(
            try await catalog.ask("a.port.web.service.consul.", .srv).answerTexts == ["SRV 1 1 80 n1.node.dc1.consul."])
    }

    @Test(arguments: [
        "none.service.consul.", "v3.web.service.consul.", "web.service.dc2.consul.", "web.service.team.ns.consul.",
        "_web._v9.service.consul.", "web.service.x.y.consul.",
    ])
    func whatIsNotThereIsNXDOMAIN(_ name: String) async throws {
        #expect(try await self.catalog().ask(name, .a).isUnknown)
        #expect(try await self.catalog().ask(name, .srv).isUnknown)
    }

    @Test func aServiceWithoutARecordOfTheTypeIsThereButEmpty() async throws {
        #expect(try await self.catalog().ask("web.service.consul.", .aaaa).isEmptyButKnown)
        #expect(try await self.catalog().ask("web.service.consul.", .txt).isEmptyButKnown)
    }

    @Test func criticalInstancesAreLeftOutAndWarningsStay() async throws {
        var catalog = try self.catalog()
        try catalog.service("web", on: "n1", port: 80, status: "warning")
        #expect(try await catalog.ask("web.service.consul.", .a).answerTexts == ["A 10.0.0.1", "A 10.0.0.2"])
        #expect(
            try await catalog.ask("web.service.consul.", .a) { $0.onlyPassing = true }.answerTexts == ["A 10.0.0.2"])
        try catalog.service("web", on: "n1", port: 80, status: "critical")
        #expect(try await catalog.ask("web.service.consul.", .a).answerTexts == ["A 10.0.0.2"])
        // If a node is critical, its instances are left out.
        try catalog.nodeCheck("n2", "critical")
        #expect(try await catalog.ask("web.service.consul.", .a).isUnknown)
        #expect(try await catalog.ask("n2.node.consul.", .a).answerTexts == ["A 10.0.0.2"])
    }

    @Test func locationsNameTheirNodesAndGiveTheirAddresses() async throws {
        let answer = try await self.catalog().ask("web.service.consul.", .srv)
        #expect(answer.answerTexts == ["SRV 1 1 80 n1.node.dc1.consul.", "SRV 1 1 81 n2.node.dc1.consul."])
        #expect(answer.additionalTexts == ["n1.node.dc1.consul. A 10.0.0.1", "n2.node.dc1.consul. A 10.0.0.2"])
    }

    @Test func eachLocationHasAnAddressOfItsOwnAlsoAtOneTarget() async throws {
        var catalog = try self.catalog()
        for port: UInt32 in [5001, 5002, 5003] {
            try catalog.service("many", on: "n1", id: "many-\(port)", address: "10.9.0.1", port: port)
        }
        let answer = try await catalog.ask("many.service.consul.", .srv)
        #expect(answer.answers.count == 3)
        #expect(answer.additionalTexts == [String](repeating: "0a090001.addr.dc1.consul. A 10.9.0.1", count: 3))
    }

    @Test func aServicesOwnAddressBecomesAName() async throws {
        var catalog = try self.catalog()
        try catalog.service("db", on: "n1", address: "10.9.0.1", port: 5432)
        try catalog.service("db", on: "n2", address: "2001:db8::1", port: 5432)
        let answer = try await catalog.ask("db.service.consul.", .srv)
        let v6 = "20010db8000000000000000000000001.addr.dc1.consul."
        #expect(answer.answerTexts == ["SRV 1 1 5432 0a090001.addr.dc1.consul.", "SRV 1 1 5432 \(v6)"])
        #expect(answer.additional.count == 2)
        // The names in the answer can be resolved.
        #expect(try await catalog.ask("0a090001.addr.dc1.consul.", .a).answerTexts == ["A 10.9.0.1"])
        #expect(try await catalog.ask("db.service.consul.", .a).answerTexts == ["A 10.9.0.1"])
        #expect(try await catalog.ask("db.service.consul.", .aaaa).answers.count == 1)
        #expect(try await catalog.ask("db.service.consul.", .any).answers.count == 2)
    }

    @Test func weightsFollowTheHealth() async throws {
        var catalog = try self.catalog()
        try catalog.service("db", on: "n1", port: 1, weights: (10, 3), status: "passing")
        try catalog.service("db", on: "n2", port: 1, weights: (10, 3), status: "warning")
        #expect(
            try await catalog.ask("db.service.consul.", .srv).answerTexts == [
                "SRV 1 10 1 n1.node.dc1.consul.", "SRV 1 3 1 n2.node.dc1.consul.",
            ])
    }

    @Test func anInstanceThatWarnsMayHaveNoWeight() async throws {
        var catalog = try self.catalog()
        try catalog.service("db", on: "n1", port: 1, weights: (1, 0), status: "warning")
        #expect(try await catalog.ask("db.service.consul.", .srv).answerTexts == ["SRV 1 0 1 n1.node.dc1.consul."])
    }

    @Test func aWeightOfNothingIsOne() async throws {
        var catalog = try self.catalog()
        try catalog.service("db", on: "n1", port: 1, weights: (0, 0))
        #expect(try await catalog.ask("db.service.consul.", .srv).answerTexts == ["SRV 1 1 1 n1.node.dc1.consul."])
    }

    @Test func aLocationCarriesItsNodesMetadataAndAnAddressRecordDoesNot() async throws {
        var catalog = try self.catalog()
        try catalog.node("n1", "10.0.0.1", meta: ["rack": "7"])
        try catalog.service("db", on: "n1", address: "10.9.0.1", port: 1)
        #expect(
            try await catalog.ask("db.service.consul.", .srv).additionalTexts == [
                "0a090001.addr.dc1.consul. A 10.9.0.1", "n1.node.dc1.consul. TXT rack=7",
            ])
        #expect(
            try await catalog.ask("db.service.consul.", .srv) { $0.nodeMetaInAdditional = false }.additional.count == 1)
        #expect(try await catalog.ask("db.service.consul.", .a).additional.isEmpty)
    }

    @Test func instancesAtOneAddressAreOneRecord() async throws {
        var catalog = try self.catalog()
        try catalog.service("db", on: "n1", id: "db-1", port: 1)
        try catalog.service("db", on: "n1", id: "db-2", port: 2)
        try catalog.service("db", on: "n1", id: "db-3", port: 2)
        #expect(try await catalog.ask("db.service.consul.", .a).answerTexts == ["A 10.0.0.1"])
        #expect(
            try await catalog.ask("db.service.consul.", .srv).answerTexts == [
                "SRV 1 1 1 n1.node.dc1.consul.", "SRV 1 1 2 n1.node.dc1.consul.",
            ])
    }

    @Test func hostNamesAreAliasesOnlyWhereNothingElseIs() async throws {
        var catalog = try self.catalog()
        try catalog.service("ext", on: "n1", address: "a.example.com", port: 443)
        #expect(try await catalog.ask("ext.service.consul.", .a).answerTexts == ["CNAME a.example.com."])
        #expect(try await catalog.ask("ext.service.consul.", .srv).answerTexts == ["SRV 1 1 443 a.example.com."])
        try catalog.service("ext", on: "n2", port: 443)
        #expect(try await catalog.ask("ext.service.consul.", .a).answerTexts == ["A 10.0.0.2"])
    }

    @Test func aNodeWhoseNameIsNoDomainNameIsNamedByItsAddress() async throws {
        var catalog = TestCatalog()
        try catalog.node("n1.example", "10.0.0.1")
        try catalog.node(String(repeating: "n", count: 64), "10.0.0.2")
        try catalog.service("web", on: "n1.example", port: 80)
        try catalog.service("web", on: String(repeating: "n", count: 64), port: 80)
        #expect(
            try await catalog.ask("web.service.consul.", .srv).answerTexts == [
                "SRV 1 1 80 0a000002.addr.dc1.consul.", "SRV 1 1 80 n1.example.node.dc1.consul.",
            ])
        #expect(try await catalog.ask("n1.example.node.dc1.consul.", .a).answerTexts == ["A 10.0.0.1"])
    }

    @Test func theSeedDecidesTheOrder() async throws {
        var catalog = TestCatalog()
        for number in 1...8 {
            try catalog.node("n\(number)", "10.0.0.\(number)")
            try catalog.service("web", on: "n\(number)", port: 80)
        }
        func order(_ seed: UInt64) async throws -> [String] {
            try await catalog.ask("web.service.consul.", .a, seed: seed).answers.map(\.text)
        }
        #expect(try await order(5) == order(5))
        var orders: Set<[String]> = []
        for seed: UInt64 in 0..<200 { orders.insert(try await order(seed)) }
        #expect(orders.count > 10)
        // Each instance is first in some of the answers.
        let firsts = Set(orders.compactMap(\.first))
        #expect(firsts.count == 8)
    }

    @Test func timesToLiveFollowTheServicesName() async throws {
        let catalog = try self.catalog()
        func lifetime(_ table: [String: UInt32]) async throws -> UInt32? {
            try await catalog.ask("Web.service.consul.", .a) { $0.serviceTimeToLive = table }.answers.first?.timeToLive
        }
        #expect(try await lifetime([:]) == 0)
        #expect(try await lifetime(["*": 5]) == 5)
        #expect(try await lifetime(["*": 5, "w*": 6, "we*": 7, "x*": 9]) == 7)
        #expect(try await lifetime(["we*": 7, "web": 8]) == 8)
        let node = try await catalog.ask("n1.node.consul.", .a) { $0.nodeTimeToLive = 30 }
        #expect(node.answers.map(\.timeToLive) == [30])
    }
}

struct SizeTests {
    private func catalog(_ count: Int) throws -> TestCatalog {
        var catalog = TestCatalog()
        for number in 0..<count {
            try catalog.node("node-\(number)", "10.1.\(number / 256).\(number % 256)")
            try catalog.service("web", on: "node-\(number)", port: 80)
        }
        return catalog
    }

    @Test(arguments: [DNSRecordType.a, .srv, .any])
    func plainUDPAnswersHoldThreeRecords(_ type: DNSRecordType) async throws {
        let catalog = try self.catalog(10)
        let plain = try await catalog.ask("web.service.consul.", type, edns: nil)
        #expect(plain.answers.count == 3)
        #expect(!plain.truncated)
        #expect(plain.additional.count == (type == .srv ? 3 : 0))
        #expect(
            try await catalog.ask("web.service.consul.", type, edns: nil) { $0.udpAnswerLimit = 5 }.answers.count == 5)
        #expect(try await catalog.ask("web.service.consul.", type).answers.count == 10)
        #expect(try await catalog.ask("web.service.consul.", type, overTCP: true, edns: nil).answers.count == 10)
    }

    @Test func whatTheLimitLeavesOutIsMarkedWhenThatIsAsked() async throws {
        let catalog = try self.catalog(10)
        func isMarked(_ type: DNSRecordType, edns: DNSExtension? = nil, overTCP: Bool = false) async throws -> Bool {
            try await catalog.ask("web.service.consul.", type, overTCP: overTCP, edns: edns) {
                $0.marksLimitedAnswers = true
            }.truncated
        }
        #expect(try await isMarked(.a))
        #expect(try await isMarked(.srv))
        #expect(try await !isMarked(.a, overTCP: true))
        #expect(try await !isMarked(.a, edns: DNSExtension(payloadSize: 1232)))
        #expect(try await !isMarked(.aaaa))
    }

    @Test func namesCanBeWrittenOut() throws {
        let catalog = try self.catalog(3)
        let query = try DNSMessage(
            id: 1, questions: [DNSQuestion(name: try DNSName("web.service.consul."), type: .srv)]
        ).encoded()
        func size(_ compresses: Bool) throws -> (Int, DNSMessage) {
            var settings = try DNSSettings(datacenter: "dc1")
            settings.compressesNames = compresses
            let bytes = DNSResponder(settings: settings).answer(
                packet: query, overTCP: true, view: catalog.view, seed: 1, wallTime: 1)
            return (bytes.count, try DNSMessage(decoding: bytes))
        }
        let (small, one) = try size(true)
        let (large, other) = try size(false)
        #expect(one == other && large > small + 100)
    }

    @Test func theAddressLimitHoldsEverywhereButForSRV() async throws {
        let catalog = try self.catalog(10)
        for overTCP in [false, true] {
            #expect(
                try await catalog.ask("web.service.consul.", .a, overTCP: overTCP) { $0.addressRecordLimit = 4 }.answers
                    .count
                    == 4)
            #expect(
                try await catalog.ask("web.service.consul.", .srv, overTCP: overTCP) { $0.addressRecordLimit = 4 }
                    .answers
                    .count == 10)
        }
    }

    @Test func anAnswerKeepsToTheClientsSize() async throws {
        let catalog = try self.catalog(200)
        func size(_ edns: DNSExtension?, overTCP: Bool = false) async throws -> (Int, DNSMessage) {
            let answer = try await catalog.ask("web.service.consul.", .srv, overTCP: overTCP, edns: edns)
            return (try answer.encoded().count, answer)
        }
        #expect(try await size(nil).0 <= 512)
        #expect(try await size(DNSExtension(payloadSize: 100)).0 <= 512)
        let (medium, cut) = try await size(DNSExtension(payloadSize: 1232))
        #expect(medium <= 1232 && cut.answers.count > 15 && cut.additional.count == cut.answers.count)
        #expect(try await size(DNSExtension(payloadSize: 65_535)).1.answers.count == 200)
        let (_, whole) = try await size(nil, overTCP: true)
        #expect(whole.answers.count == 200 && whole.additional.count == 200 && !whole.truncated)
    }

    @Test(arguments: [DNSRecordType.a, .srv, .any])
    func aCutAnswerIsMarkedOnlyWhenThatIsAsked(_ type: DNSRecordType) async throws {
        let catalog = try self.catalog(40)
        let small = DNSExtension(payloadSize: 512)
        #expect(try await !catalog.ask("web.service.consul.", type, edns: small).truncated)
        #expect(
            try await catalog.ask("web.service.consul.", type, edns: small) { $0.marksLimitedAnswers = true }.truncated)
    }

    @Test func answersThatAreCutNameAllInstancesInTurn() async throws {
        let catalog = try self.catalog(40)
        var found: Set<String> = []
        for seed in 0..<60 {
            let answer = try await catalog.ask(
                "_web._tcp.service.consul.", .srv, edns: DNSExtension(payloadSize: 512), seed: UInt64(seed))
            #expect(answer.answers.count >= 7 && answer.additional.count == answer.answers.count)
            found.formUnion(answer.answerTexts)
        }
        #expect(found.count == 40)
    }
}
