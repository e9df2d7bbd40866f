import APIModel
import Certificates
import ClusterAPI
import DNSCodec
import DNSServer
import FakeServer
import FoundationEssentials
import Logging
import Protocol
import Registry
import Synchronization
import TestSupport
import Testing
import Units

/// A catalog for the questions. It is filled with the same commands as the real one.
struct TestCatalog {
    private(set) var registry = Registry()
    /// The peer with the name `other`.
    var peer: TestPeer?

    mutating func apply(_ change: (inout LogRegister) -> Void) throws {
        var command = LogCommand()
        change(&command.register)
        try self.apply(command)
    }

    mutating func apply(_ command: LogCommand) throws {
        var envelope = LogEnvelope()
        envelope.format = 1
        envelope.command = command
        let result = try self.registry.apply(envelope, at: self.registry.appliedIndex.next, term: Term(1)).result
        if case .failure(let failure) = result.kind { Issue.record("refused: \(failure.text)") }
    }

    mutating func node(
        _ name: String, _ address: String, tagged: [String: String] = [:], meta: [String: String] = [:]
    ) throws {
        try self.apply {
            $0.node.name = name
            $0.node.address = address
            $0.node.datacenter = "dc1"
            $0.node.taggedAddresses = tagged
            $0.node.meta = meta
        }
    }

    mutating func service(
        _ name: String, on node: String, id: String? = nil, address: String = "", tagged: [String: String] = [:],
        port: UInt32 = 0, ports: [ServicePort] = [], tags: [String] = [], weights: (UInt32, UInt32) = (1, 1),
        status: String? = nil
    ) throws {
        try self.apply {
            $0.node.name = node
            $0.skipNodeUpdate = true
            $0.service.id = id ?? name
            $0.service.name = name
            $0.service.address = address
            for (tag, address) in tagged {
                var row = LogServiceAddress()
                row.address = address
                $0.service.taggedAddresses[tag] = row
            }
            $0.service.port = port
            $0.service.connectJson = .init(
                ConnectBlock(connect: [], locality: [], ports: ServicePort.json(ports)).bytes)
            $0.service.tags = tags
            $0.service.weightPassing = weights.0
            $0.service.weightWarning = weights.1
            if let status {
                $0.checks = [TestCatalog.check("check:\(id ?? name)", status, node: node, service: id ?? name)]
            }
        }
    }

    mutating func nodeCheck(_ node: String, _ status: String) throws {
        try self.apply {
            $0.node.name = node
            $0.skipNodeUpdate = true
            $0.checks = [TestCatalog.check("serfHealth", status, node: node, service: "")]
        }
    }

    private static func check(_ id: String, _ status: String, node: String, service: String) -> LogCheck {
        var check = LogCheck()
        check.node = node
        check.id = id
        check.name = id
        check.status = status
        check.serviceID = service
        return check
    }

    var view: ReadView { ReadView(registry: self.registry, lastContact: .zero, knownLeader: true) }

    /// Asks a server and a client agent and expects the same answer. By default this uses UDP with EDNS.
    func ask(
        _ name: String, _ type: DNSRecordType, overTCP: Bool = false,
        edns: DNSExtension? = DNSExtension(payloadSize: 4096),
        agent: String = "s1", client: [UInt8] = [], seed: UInt64 = 1, _ change: (inout DNSSettings) -> Void = { _ in }
    ) async throws -> DNSMessage {
        var settings = try DNSSettings(datacenter: "dc1")
        change(&settings)
        let query = DNSMessage(
            id: 99, recursionDesired: true, questions: [DNSQuestion(name: try DNSName(name), type: type)],
            extension: edns)
        let packet = try query.encoded()
        func face(_ cluster: TestCluster) -> DNSServer {
            DNSServer(
                settings: settings, listener: DNSListenerSettings(), cluster: cluster, logger: quietLogger(),
                seed: { seed }, wallTime: { 1_700_000_000 })
        }
        let server = face(TestCluster(registry: self.registry, peer: self.peer))
        let bytes = await server.answer(packet: packet, overTCP: overTCP, client: client, from: agent)
        let link = TestCluster(registry: self.registry, isServer: false, nodeName: agent, peer: self.peer) {
            packet, overTCP, client in
            await server.answer(packet: packet, overTCP: overTCP, client: client, from: agent)
        }
        let answer = try DNSMessage(decoding: bytes)
        let relayed = await face(link).answer(packet: packet, overTCP: overTCP, client: client)
        #expect(try DNSMessage(decoding: relayed) == answer, "the answer of a client agent")
        #expect(answer.id == 99 && answer.isResponse && answer.recursionDesired && !answer.recursionAvailable)
        #expect(answer.questions == query.questions)
        #expect((answer.extension != nil) == (edns != nil))
        return answer
    }
}

extension DNSRecord {
    /// The data as text, for comparison.
    var text: String {
        switch self.data {
        case .a(let bytes): "A " + bytes.map(String.init).joined(separator: ".")
        case .aaaa(let bytes): "AAAA " + bytes.map { String($0, radix: 16) }.joined(separator: ":")
        case .cname(let name): "CNAME \(name)"
        case .ns(let name): "NS \(name)"
        case .ptr(let name): "PTR \(name)"
        case .txt(let strings): "TXT " + strings.map { String(decoding: $0, as: UTF8.self) }.joined(separator: "|")
        case .srv(let value): "SRV \(value.priority) \(value.weight) \(value.port) \(value.target)"
        case .soa(let value): "SOA \(value.primary) \(value.mailbox) \(value.serial)"
        case .other(let type, _): "\(type)"
        }
    }
}

extension DNSMessage {
    var answerTexts: [String] { self.answers.map(\.text).sorted() }
    var additionalTexts: [String] { self.additional.map { "\($0.name) \($0.text)" }.sorted() }
    /// NXDOMAIN with the zone's SOA record.
    var isUnknown: Bool { self.responseCode == .nameError && self.answers.isEmpty && self.hasAuthority }
    /// NOERROR without answers, with the zone's SOA record.
    var isEmptyButKnown: Bool { self.responseCode == .noError && self.answers.isEmpty && self.hasAuthority }
    private var hasAuthority: Bool {
        self.authority.map(\.text) == ["SOA ns.consul. hostmaster.consul. 1700000000"]
    }
}

/// The cluster behind the listeners: a server's state, or a client agent's views with a server behind them.
final class TestCluster: FakeServer, FakeForwarder {
    typealias Beyond = @Sendable (_ packet: [UInt8], _ overTCP: Bool, _ client: [UInt8]) async -> [UInt8]

    let identity: LocalIdentity
    private let registry: Registry
    private let error: ClusterError?
    private let peer: TestPeer?
    private let beyond: Beyond?
    private let forwardedPackets = Mutex<[[UInt8]]>([])
    /// The client's address in the last forwarded packet.
    let forwardedClient = Mutex<[UInt8]>([])

    let isFull = Mutex(false)

    func hasSpareRoom(for topic: ViewTopic) -> Bool { !self.isFull.withLock { $0 } }

    var forwarded: [[UInt8]] { self.forwardedPackets.withLock { $0 } }

    /// - Parameter beyond: the server that an agent forwards its questions to. If it is nil, an agent has no views, and `forward`
    ///   returns the packet itself, marked as an answer.
    init(
        registry: Registry = Registry(), isServer: Bool = true, nodeName: String = "n1", error: ClusterError? = nil,
        peer: TestPeer? = nil, beyond: Beyond? = nil
    ) {
        self.registry = registry
        self.error = error
        self.peer = peer
        self.beyond = beyond
        self.identity = LocalIdentity(
            nodeName: nodeName, nodeUUID: "", datacenter: "dc1", role: isServer ? .server : .agent,
            advertiseAddress: "127.0.0.1",
            serverPort: 0, httpPort: 0, dnsPort: 0)
    }

    /// The cluster as the node under test sees it. Behind a client agent is a server with the same state.
    static func inRole(_ registry: Registry) throws -> TestCluster {
        if Role.current == .server { return TestCluster(registry: registry) }
        let server = DNSServer(
            settings: try DNSSettings(datacenter: "dc1"), listener: DNSListenerSettings(),
            cluster: TestCluster(registry: registry), logger: quietLogger(), seed: { 1 }, wallTime: { 1 })
        return TestCluster(registry: registry, isServer: false) { packet, overTCP, client in
            await server.answer(packet: packet, overTCP: overTCP, client: client, from: "n1")
        }
    }

    private var isServer: Bool { self.identity.role == .server }
    var answerer: ClusterAnswerer { self.isServer ? .here(self) : .elsewhere(self) }
    var currentView: ReadView? { nil }
    var peerNames: [String] { self.peer == nil ? [] : ["other"] }

    func catalog(of datacenter: String) throws(ClusterError) -> any FarCatalog {
        guard let peer = self.peer, Place.peer(of: datacenter) == "other" else { throw .noPath }
        return peer
    }

    func view(_ consistency: Consistency, timeout: Nanoseconds) async throws(ClusterError) -> ReadView {
        if let error = self.error { throw error }
        return ReadView(registry: self.registry, lastContact: .zero, knownLeader: false)
    }

    func view(of topic: ViewTopic, timeout: Nanoseconds) async throws(ClusterError) -> TopicView {
        if let place = topic.datacenter {
            return try await self.catalog(of: place).views.view(of: topic.local, timeout: timeout)
        }
        if self.isServer { return TopicView(view: try await self.view(.stale, timeout: timeout), wasThere: true) }
        var rows = PartialRegistry()
        guard self.beyond != nil, let bytes = self.registry.part(topic).difference(from: nil, bytesMax: 1 << 24),
            (try? rows.apply(bytes)) != nil
        else { throw .noServers }
        return TopicView(
            view: ReadView(registry: rows.registry, lastContact: .zero, knownLeader: true), wasThere: true)
    }

    func forward(
        dns packet: [UInt8], overTCP: Bool, client: [UInt8], token: String, settings: [UInt8]
    ) async throws(ClusterError) -> [UInt8] {
        if let error = self.error { throw error }
        self.forwardedPackets.withLock { $0.append(packet) }
        self.forwardedClient.withLock { $0 = client }
        if let beyond { return await beyond(packet, overTCP, client) }
        var answer = packet
        answer[2] |= 0x80
        answer[3] = overTCP ? 5 : 0
        return answer
    }

    func propose(_ command: LogCommand, identity: String, timeout: Nanoseconds) async throws(ClusterError) -> LogResult
    {
        throw .notAServer
    }
    func waitForChange(of watches: [WatchKey], after index: LogIndex, timeout: Nanoseconds) async throws(ClusterError) {
    }
    func forward(_ request: PeerHTTPRequest, retry: ForwardRetry, timeout: Nanoseconds) async throws(ClusterError)
        -> PeerHTTPResponse
    {
        throw .notAServer
    }
}

/// Imported rows. Nil while none have arrived.
final class TestPeer: FarCatalog, FollowedViews {
    private let rows: ReadView?

    init(_ catalog: TestCatalog?) { self.rows = catalog?.view }

    var views: any FollowedViews { self }

    func confirmedView(of topic: ViewTopic) async throws(ClusterError) -> ReadView {
        guard let rows = self.rows else { throw .unreachablePeer }
        return rows
    }
    func view(of topic: ViewTopic, timeout: Nanoseconds) async throws(ClusterError) -> TopicView {
        TopicView(view: try await self.confirmedView(of: topic), wasThere: true)
    }
    func readyView(of topic: ViewTopic) -> TopicView? { nil }
    func hasSpareRoom(for topic: ViewTopic) -> Bool { true }
    func waitForChange(of topic: ViewTopic, after index: LogIndex, timeout: Nanoseconds) async throws(ClusterError) {}
    func answer(_ question: PeerDNSRequest, token: String) async throws(ClusterError) -> [UInt8] { throw .noPath }
}

func quietLogger() -> Logger {
    var logger = Logger(label: "test")
    logger.logLevel = .critical
    return logger
}
