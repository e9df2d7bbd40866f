import APIModel
import DNSCodec
import DNSServer
import PreparedQueries
import Registry
import Testing

struct PeerNameTests {
    private func catalog() throws -> TestCatalog {
        var (own, other): (TestCatalog, TestCatalog) = (TestCatalog(), TestCatalog())
        try own.node("n1", "10.0.0.1")
        try own.service("web", on: "n1", port: 80)
        try own.query("direct") { $0.service.peer = "other" }
        var target = PreparedQuery.Failover.Target()
        target.peer = "other"
        try own.query("later") { ($0.service.tags, $0.service.failover.targets) = (["v1"], [target]) }
        try other.node("n1", "10.9.0.1")
        try other.node("alias", "n1.node.consul")
        try other.service("web", on: "n1", port: 90, tags: ["v1"])
        try other.sidecar(of: "web", on: "n1", port: 8443)
        try other.service("db", on: "n1", address: "10.9.0.2", port: 91)
        try other.service("alias", on: "n1", address: "web.service.consul", port: 92)
        own.peer = TestPeer(other)
        return own
    }

    @Test(arguments: [
        "web.service.other.peer", "v1.web.service.OTHER.Peer", "_web._tcp.service.other.peer", "_web._v1.other.peer",
        "web.connect.other.peer", "n1.node.other.peer", "direct.query", "later.query",
    ])
    func aNameHasThePeersRowsOrFails(_ name: String) async throws {
        var catalog: TestCatalog = try self.catalog()
        let found: DNSMessage = try await catalog.ask(name + ".consul.", .a)
        catalog.peer = TestPeer(nil)
        let early: DNSMessage = try await catalog.ask(name + ".consul.", .a)
        catalog.peer = nil
        let gone: DNSMessage = try await catalog.ask(name + ".consul.", .a)
        #expect(found.answerTexts == ["A 10.9.0.1"])
        #expect(early.responseCode == .serverFailure)
        #expect(gone.isUnknown)
    }

    @Test(arguments: [
        ("web", "90 n1.node.other.peer.consul.", "A 10.9.0.1"), ("db", "91 0a090002.addr.dc1.consul.", "A 10.9.0.2"),
    ])
    func theTargetOfALocationResolves(service: String, location: String, address: String) async throws {
        let catalog: TestCatalog = try self.catalog()
        let found: DNSMessage = try await catalog.ask(service + ".service.other.peer.consul.", .srv)
        #expect(found.answerTexts == ["SRV 1 1 \(location)"])
        #expect(try await catalog.ask(String(location.dropFirst(3)), .a).answerTexts == [address])
    }

    @Test(arguments: ["admin.port.other.peer", "other.peer.admin.port"])
    func aPortAndAPeerComeInAnyOrder(_ suffix: String) async throws {
        var (own, other) = (TestCatalog(), TestCatalog())
        let ports = [ServicePort(name: "http", port: 80, isDefault: true), ServicePort(name: "admin", port: 90)]
        try other.node("n1", "10.9.0.1")
        try other.service("db", on: "n1", port: 80, ports: ports)
        own.peer = TestPeer(other)
        #expect(
            try await own.ask("db.service.\(suffix).consul.", .srv).answerTexts == [
                "SRV 1 1 90 n1.node.other.peer.consul."
            ])
    }

    @Test(arguments: ["alias.service.other.", "alias.node.other.", "service.other.", "other.", ""])
    func parentsAndAddressesInOurDomainHaveNoRecords(_ name: String) async throws {
        for type: DNSRecordType in [.a, .srv, .any] {
            #expect(try await self.catalog().ask(name + "peer.consul.", type).isEmptyButKnown)
        }
    }

    @Test(arguments: [
        "db.service", "web.service.other", "web.service.dc1.other.peer", "direct.query.other.peer",
        "web.virtual.other.peer", "web.ingress.other.peer", "ns.other.peer",
    ])
    func otherNamesDoNotReachThePeer(_ name: String) async throws {
        #expect(try await self.catalog().ask(name + ".consul.", .a).isUnknown)
    }
}
