import DNSCodec
import DNSServer
import Testing

/// Tests which address a name resolves to if there are several.
struct AddressChoiceTests {
    private static let v6 = "AAAA 20:1:d:b8:0:0:0:0:0:0:0:0:0:0:0:1"
    private static let v6Name = "20010db8000000000000000000000001.addr.dc1.consul."

    @Test func aNodeHasAnAddressForEachFamily() async throws {
        var catalog = TestCatalog()
        try catalog.node("ds1", "10.9.0.1", tagged: ["lan_ipv6": "2001:db8::1"])
        try catalog.node("ds2", "2001:db8::1", tagged: ["lan_ipv4": "10.9.0.5"])
        try catalog.service("dual", on: "ds1", port: 80)
        for name in ["ds1.node.consul.", "dual.service.consul."] {
            #expect(try await catalog.ask(name, .a).answerTexts == ["A 10.9.0.1"])
            #expect(try await catalog.ask(name, .aaaa).answerTexts == [Self.v6])
            #expect(try await catalog.ask(name, .any).answerTexts == [Self.v6])
        }
        #expect(try await catalog.ask("ds2.node.consul.", .a).answerTexts == ["A 10.9.0.5"])
        #expect(try await catalog.ask("ds2.node.consul.", .aaaa).answerTexts == [Self.v6])
        #expect(try await catalog.ask("ds2.node.consul.", .any).answerTexts == ["A 10.9.0.5"])
        let locations = try await catalog.ask("dual.service.consul.", .srv)
        #expect(locations.answerTexts == ["SRV 1 1 80 \(Self.v6Name)"])
        #expect(locations.additionalTexts == ["\(Self.v6Name) \(Self.v6)"])
    }

    @Test func aTagThatSaysNothingNewChangesNothing() async throws {
        var catalog = TestCatalog()
        let address = "10.9.0.2"
        try catalog.node("n1", address, tagged: ["lan": address, "lan_ipv4": address, "wan": "192.0.2.1"])
        try catalog.service("web", on: "n1", port: 80)
        #expect(try await catalog.ask("web.service.consul.", .a).answerTexts == ["A 10.9.0.2"])
        #expect(try await catalog.ask("web.service.consul.", .aaaa).isEmptyButKnown)
        let locations = try await catalog.ask("web.service.consul.", .srv)
        #expect(locations.answerTexts == ["SRV 1 1 80 n1.node.dc1.consul."])
        #expect(locations.additionalTexts == ["n1.node.dc1.consul. A 10.9.0.2"])
    }

    @Test func aServicesTagsGoBeforeItsNodes() async throws {
        var catalog = TestCatalog()
        try catalog.node("n1", "10.9.1.0", tagged: ["lan_ipv4": "10.9.1.9", "lan_ipv6": "2001:db8::9"])
        try catalog.service("tagged", on: "n1", address: "10.9.1.1", tagged: ["lan_ipv4": "10.9.1.2"], port: 80)
        try catalog.service("bare", on: "n1", tagged: ["lan_ipv4": "10.9.1.3"], port: 80)
        #expect(try await catalog.ask("tagged.service.consul.", .a).answerTexts == ["A 10.9.1.2"])
        #expect(try await catalog.ask("tagged.service.consul.", .aaaa).isEmptyButKnown)
        #expect(
            try await catalog.ask("tagged.service.consul.", .srv).answerTexts == [
                "SRV 1 1 80 0a090102.addr.dc1.consul."
            ])
        #expect(try await catalog.ask("bare.service.consul.", .a).answerTexts == ["A 10.9.1.3"])
    }

    /// The cached answer to one question is also used for others.
    @Test func eachFamilyIsKeptForItsOwnQuestions() throws {
        let responder = DNSResponder(settings: try DNSSettings(datacenter: "dc1"))
        var catalog = TestCatalog()
        try catalog.node("n1", "10.9.0.1", tagged: ["lan_ipv6": "2001:db8::1"])
        // Both nodes have the same address. For the first it applies only to A questions, and for the second to all.
        try catalog.node("n2", "10.9.0.1")
        for node in ["n1", "n2"] { try catalog.service("web", on: node, port: 80) }
        func ask(_ type: DNSRecordType) throws -> [String] {
            let question = DNSQuestion(name: try DNSName("web.service.consul."), type: type)
            let bytes = responder.answer(
                packet: try DNSMessage(id: 7, questions: [question]).encoded(), overTCP: true, view: catalog.view,
                seed: 1, wallTime: 1)
            return try DNSMessage(decoding: bytes).answerTexts
        }
        for _ in 0..<2 {
            #expect(try ask(.a) == ["A 10.9.0.1"])
            #expect(try ask(.aaaa) == [Self.v6])
            #expect(try ask(.any) == ["A 10.9.0.1", Self.v6])
        }
    }

    @Test func anIPv4AddressInIPv6sFormIsAnIPv4Address() async throws {
        var catalog = TestCatalog()
        try catalog.node("n1", "::ffff:10.1.2.3")
        try catalog.service("web", on: "n1", port: 80)
        try catalog.service("own", on: "n1", address: "::ffff:10.1.2.4", port: 80)
        for (name, address) in [("n1.node", "10.1.2.3"), ("web.service", "10.1.2.3"), ("own.service", "10.1.2.4")] {
            #expect(try await catalog.ask("\(name).consul.", .a).answerTexts == ["A \(address)"])
            #expect(try await catalog.ask("\(name).consul.", .aaaa).isEmptyButKnown)
        }
        let locations = try await catalog.ask("own.service.consul.", .srv)
        #expect(locations.answerTexts == ["SRV 1 1 80 0a010204.addr.dc1.consul."])
        #expect(locations.additionalTexts == ["0a010204.addr.dc1.consul. A 10.1.2.4"])
        #expect(try await catalog.ask("3.2.1.10.in-addr.arpa.", .ptr).answerTexts == ["PTR n1.node.dc1.consul."])
    }

    @Test func whoAsksForTheAliasGetsItAlone() async throws {
        var catalog = TestCatalog()
        try catalog.node("n1", "10.0.0.1")
        try catalog.service("web", on: "n1", port: 80)
        try catalog.service("ext", on: "n1", address: "a.example.com", port: 443)
        try catalog.service("inner", on: "n1", address: "web.service.consul", port: 80)
        #expect(try await catalog.ask("ext.service.consul.", .cname).answerTexts == ["CNAME a.example.com."])
        #expect(try await catalog.ask("inner.service.consul.", .cname).answerTexts == ["CNAME web.service.consul."])
        #expect(try await catalog.ask("web.service.consul.", .cname).isEmptyButKnown)
    }

    @Test func aServiceThatIsItsOwnHostIsFoundAtItsNodes() async throws {
        var catalog = TestCatalog()
        for number in 1...2 {
            try catalog.node("n\(number)", "10.0.0.\(number)")
            try catalog.service("loop", on: "n\(number)", address: "loop.service.consul", port: 80)
        }
        #expect(try await catalog.ask("Loop.service.consul.", .a).answerTexts == ["A 10.0.0.1", "A 10.0.0.2"])
        #expect(try await catalog.ask("loop.service.consul.", .aaaa).isEmptyButKnown)
        #expect(try await catalog.ask("loop.service.consul.", .cname).isEmptyButKnown)
        let locations = try await catalog.ask("loop.service.consul.", .srv)
        #expect(locations.answerTexts == ["SRV 1 1 80 n1.node.dc1.consul.", "SRV 1 1 80 n2.node.dc1.consul."])
        // Another name of the service is an alias for the name in the question.
        #expect(
            try await catalog.ask("loop.service.dc1.consul.", .a).answerTexts == [
                "A 10.0.0.1", "A 10.0.0.2", "CNAME loop.service.consul.",
            ])
    }
}
