import Certificates
import ClusterAPI
import DNSCodec
import DNSServer
import FakeServer
import FoundationEssentials
import MeshPolicy
import Protocol
import Registry
import Testing
import Units

struct MeshNameTests {
    private func catalog() throws -> TestCatalog {
        var catalog = TestCatalog()
        for (node, address) in [("n1", "10.0.0.1"), ("n2", "10.0.0.2"), ("n3", "10.0.0.3")] {
            try catalog.node(node, address)
        }
        try catalog.service("web", on: "n1", port: 80)
        try catalog.sidecar(of: "web", on: "n1", port: 21000)
        try catalog.sidecar(of: "web", on: "n2", port: 21001, status: "critical")
        return catalog
    }

    @Test func theProxiesBeforeAServiceAnswerToItsNameInTheMesh() async throws {
        let catalog = try self.catalog()
        for name in ["web.connect.consul.", "WEB.Connect.dc1.consul.", "v1.web.connect.consul."] {
            #expect(try await catalog.ask(name, .a).answerTexts == ["A 10.0.0.1"])
        }
        let location = try await catalog.ask("web.connect.consul.", .srv)
        #expect(location.answerTexts == ["SRV 1 1 21000 n1.node.dc1.consul."])
        #expect(location.additionalTexts == ["n1.node.dc1.consul. A 10.0.0.1"])
        #expect(try await catalog.ask("web.connect.consul.", .aaaa).isEmptyButKnown)
        for name in ["other.connect.consul.", "web.other.connect.consul.", "web.connect.dc2.consul."] {
            #expect(try await catalog.ask(name, .a).isUnknown)
        }
        #expect(try await catalog.ask("connect.consul.", .a).isEmptyButKnown)
    }

    @Test func gatewaysAnswerForTheServicesThatTheyLeadTo() async throws {
        var catalog = try self.catalog()
        #expect(try await catalog.ask("web.ingress.consul.", .a).isUnknown)
        try catalog.gateway("gw", on: "n3", to: "web")
        #expect(try await catalog.ask("web.ingress.consul.", .a).answerTexts == ["A 10.0.0.3"])
        #expect(try await catalog.ask("a.b.web.ingress.consul.", .a).answerTexts == ["A 10.0.0.3"])
        #expect(try await catalog.ask("db.ingress.consul.", .a).isUnknown)
    }

    @Test func aServiceOfTheMeshHasOneAddressThatNobodyElseHas() async throws {
        var catalog = try self.catalog()
        let address = VirtualAddress(for: "web", attempt: 0)
        #expect(address == VirtualAddress(for: "WEB", attempt: 0) && address != VirtualAddress(for: "db", attempt: 0))
        #expect(address.bytes.count == 4 && address.bytes[0] >= 240)
        try catalog.document(
            VirtualAddress.kind, "web", String(decoding: address.document(of: "web").body, as: UTF8.self))
        #expect(try await catalog.ask("web.virtual.consul.", .a).answerTexts == ["A \(address.text)"])
        #expect(try await catalog.ask("web.virtual.consul.", .aaaa).isEmptyButKnown)
        // A service without a proxy is not in the mesh.
        try catalog.service("db", on: "n1", port: 5432)
        #expect(try await catalog.ask("db.virtual.consul.", .a).isUnknown)
    }

    /// The first question makes the server assign an address to the service. If that address is taken, the server uses
    /// the next one.
    @Test func theFirstQuestionGivesAServiceItsAddress() async throws {
        var catalog = try self.catalog()
        let taken = VirtualAddress(for: "web", attempt: 0)
        try catalog.document(
            VirtualAddress.kind, "other", String(decoding: taken.document(of: "other").body, as: UTF8.self),
            alias: taken.text)
        let cluster = WritingCluster(catalog)
        let server = DNSServer(
            settings: try DNSSettings(datacenter: "dc1"), listener: DNSListenerSettings(port: 0), cluster: cluster,
            logger: quietLogger(), seed: { 1 }, wallTime: { 1 })
        let question = DNSMessage(id: 1, questions: [DNSQuestion(name: try DNSName("web.virtual.consul."), type: .a)])
        for _ in 0..<2 {
            let answer = try DNSMessage(decoding: await server.answer(packet: try question.encoded(), overTCP: false))
            #expect(answer.answerTexts == ["A \(VirtualAddress(for: "web", attempt: 1).text)"])
        }
        #expect(await cluster.writes == 1)
    }

    @Test func questionsWriteOnceForEachServiceAndNeverForAMadeUpName() async throws {
        var catalog = try self.catalog()
        try catalog.service("db", on: "n1", port: 5432)
        try catalog.apply {
            ($0.node.name, $0.skipNodeUpdate) = ("n3", true)
            ($0.service.id, $0.service.name, $0.service.kind) = ("out", "out", "terminating-gateway")
        }
        try catalog.document(
            "terminating-gateway", "out",
            #"{"Kind":"terminating-gateway","Name":"out","Services":[{"Name":"*"},{"Name":"named"}]}"#)
        let cluster = WritingCluster(catalog)
        let server = DNSServer(
            settings: try DNSSettings(datacenter: "dc1"), listener: DNSListenerSettings(port: 0), cluster: cluster,
            logger: quietLogger(), seed: { 1 }, wallTime: { 1 })
        try await withThrowingTaskGroup(of: Void.self) { group in
            for name in (0..<20).flatMap({ ["web", "WEB", "db", "named", "none-\($0)"] }) {
                let question = DNSQuestion(name: try DNSName("\(name).virtual.consul."), type: .a)
                let packet = try DNSMessage(id: 1, questions: [question]).encoded()
                group.addTask {
                    let answer = try DNSMessage(decoding: await server.answer(packet: packet, overTCP: false))
                    #expect(answer.answerTexts == ["A \(VirtualAddress(for: name, attempt: 0).text)"])
                }
            }
            try await group.waitForAll()
        }
        #expect(await cluster.writes == 3)
    }
}

extension TestCatalog {
    mutating func sidecar(of service: String, on node: String, port: UInt32, status: String = "passing") throws {
        try self.apply {
            $0.node.name = node
            $0.skipNodeUpdate = true
            $0.service.id = "\(service)-sidecar-proxy"
            $0.service.name = "\(service)-sidecar-proxy"
            $0.service.kind = "connect-proxy"
            $0.service.port = port
            $0.service.proxyJson = .init(#"{"DestinationServiceName":"\#(service)"}"#.utf8)
            $0.service.weightPassing = 1
            var check = LogCheck()
            check.node = node
            check.id = "listening"
            check.name = "listening"
            check.status = status
            check.serviceID = "\(service)-sidecar-proxy"
            $0.checks = [check]
        }
    }

    /// A gateway to a service, with its config entry.
    mutating func gateway(_ name: String, on node: String, to service: String) throws {
        try self.apply {
            $0.node.name = node
            $0.skipNodeUpdate = true
            $0.service.id = name
            $0.service.name = name
            $0.service.kind = "ingress-gateway"
            $0.service.port = 8443
        }
        let listener = #"{"Port":9,"Protocol":"tcp","Services":[{"Name":"\#(service)"}]}"#
        try self.document(
            "ingress-gateway", name, #"{"Kind":"ingress-gateway","Name":"\#(name)","Listeners":[\#(listener)]}"#)
    }

    mutating func document(_ kind: String, _ name: String, _ body: String, alias: String = "") throws {
        var command = LogCommand()
        command.documentPut.kind = kind
        command.documentPut.name = name
        command.documentPut.alias = alias
        command.documentPut.body = .init(body.utf8)
        try self.apply(command)
    }
}

/// A server with a state that can be changed.
private actor WritingCluster: FakeServer {
    nonisolated let identity = LocalIdentity(
        nodeName: "s1", nodeUUID: "", datacenter: "dc1", role: .server, advertiseAddress: "127.0.0.1", serverPort: 0,
        httpPort: 0, dnsPort: 0)
    private var registry: Registry
    private(set) var writes = 0
    nonisolated var currentView: ReadView? { nil }

    init(_ catalog: TestCatalog) {
        self.registry = catalog.registry
        var command = LogCommand()
        command.setFeatureLevel.level = Registry.baseLevel
        _ = try? self.registry.apply(Self.envelope(command), at: self.registry.appliedIndex.next, term: Term(1))
    }

    private static func envelope(_ command: LogCommand) -> LogEnvelope {
        var envelope = LogEnvelope()
        envelope.format = 1
        envelope.command = command
        return envelope
    }

    func propose(_ command: LogCommand, identity: String, timeout: Nanoseconds) async throws(ClusterError) -> LogResult
    {
        self.writes += 1
        let next = self.registry.appliedIndex.next
        guard let applied = try? self.registry.apply(Self.envelope(command), at: next, term: Term(1)) else {
            throw .shuttingDown
        }
        return applied.result
    }

    func view(_ consistency: Consistency, timeout: Nanoseconds) async throws(ClusterError) -> ReadView {
        ReadView(registry: self.registry, lastContact: .zero, knownLeader: true)
    }

    func waitForChange(of watches: [WatchKey], after index: LogIndex, timeout: Nanoseconds) async throws(ClusterError) {
    }
}
