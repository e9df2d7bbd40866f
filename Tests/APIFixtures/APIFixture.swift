import AccessPolicy
import AgentRoutes
import AllRoutes
import Audit
import Authentication
import ClusterAPI
import FoundationEssentials
import HTTPAPI
import LocalAgent
import Logging
import MeshCA
import MeshRoutes
import NIOCore
import OperatorRoutes
import Protocol
import Synchronization
import TestSupport
import Testing
import Units

/// The API with a cluster, an agent and a snapshot store in memory. Requests don't need a socket. A test that runs in
/// both roles first gets a server's API, and then that of a client agent with a server behind it.
public struct APIFixture: Sendable {
    /// The servers' state, in both roles.
    public let cluster: FakeCluster
    public let agent = FakeAgent()
    public let snapshot = FakeSnapshot()
    public let process = FakeProcess()
    /// The mesh's parts of the node under test, and of the server.
    public let mesh: FakeMesh
    public let serverMesh = FakeMesh()
    /// The API of the node under test.
    public let api: HTTPAPI
    /// The API of the server. It is the same as `api` unless the node under test is a client agent.
    public let server: HTTPAPI
    /// The callers that the server knows.
    public let callers: any CallerDirectory
    /// The callers that the node under test knows.
    public let ownCallers: any CallerDirectory
    /// The rights that were used at the server, and at the client agent if there is one.
    public let uses: [AccessUses]

    /// - Parameters:
    ///   - serverAudit: the audit file of the server behind a client agent.
    ///   - forward: passes a client agent's request to the API of its server.
    public init(
        cluster: FakeCluster? = nil, settings: HTTPAPISettings = HTTPAPISettings(),
        access: AccessSettings = AccessSettings(), slots: AccessTokenSlots = AccessTokenSlots(),
        identities: any IdentityProviders = NoIdentityProviders(),
        audit: AuditTrail? = nil, serverAudit: AuditTrail? = nil,
        wallTime: @escaping @Sendable () -> UInt64 = { SystemClock.wallTime() },
        logger: Logger = Logger(label: "test", factory: { _ in SwiftLogNoOpLogHandler() }),
        forward: @escaping @Sendable (PeerHTTPRequest, HTTPAPI) async -> PeerHTTPResponse = {
            await $1.respond(to: $0, origin: "s1")
        }
    ) {
        let asked = cluster ?? FakeCluster()
        self.cluster = asked
        let isBehind = cluster == nil && Role.current == .agent
        let uses = AccessUses(node: "s1", store: AccessUseStore(at: wallTime() / 1_000_000_000))
        let callers: any CallerDirectory =
            access.isEnabled
            ? ServerCallers(cluster: asked, settings: access, slots: slots, uses: uses, clock: wallTime)
            : NoAccessControl(uses: uses)
        let routes = RouteTable.complete(
            agent: isBehind ? FakeAgent() : self.agent, snapshot: self.snapshot, debug: FakeDebug(),
            process: isBehind ? FakeProcess() : self.process, identities: identities, mesh: self.serverMesh)
        let server = HTTPAPI(
            cluster: asked, routes: routes, settings: settings, callers: callers, audit: isBehind ? serverAudit : audit,
            logger: logger)
        self.server = server
        self.mesh = isBehind ? FakeMesh() : self.serverMesh
        self.callers = callers
        guard isBehind else {
            self.api = server
            self.ownCallers = callers
            self.uses = [uses]
            return
        }
        // The agent has the same name and id as the server, and its views are as old as the server's state, so that answers
        // are equal.
        let link = FakeCluster(isServer: false, nodeName: "s1", source: asked, viewAge: .milliseconds(7)) {
            await forward($0, server)
        }
        let usesHere = AccessUses(node: "s1")
        let own: any CallerDirectory =
            access.isEnabled
            ? AgentCallers(
                forwarder: link, node: "s1", settings: access, slots: slots, uses: usesHere, clock: wallTime)
            : NoAccessControl(uses: usesHere)
        self.uses = [uses, usesHere]
        self.ownCallers = own
        self.api = HTTPAPI(
            cluster: link,
            routes: .complete(agent: self.agent, snapshot: NoSnapshots(), process: self.process, mesh: self.mesh),
            settings: settings, callers: own, audit: audit, logger: logger)
    }

    public func ask(
        _ method: String, _ target: String, _ body: String = "", headers: [(String, String)] = []
    ) async -> Reply {
        await self.ask(method, target, bytes: Array(body.utf8), headers: headers)
    }

    public func ask(
        _ method: String, _ target: String, bytes: [UInt8], headers: [(String, String)] = []
    ) async -> Reply {
        var request = PeerHTTPRequest()
        request.method = method
        request.target = target
        request.body = .init(bytes)
        request.headers = headers.map { name, value in
            var header = PeerHeader()
            header.name = name
            header.value = value
            return header
        }
        return Reply(await self.api.respond(to: request))
    }

    public func get(_ target: String) async -> Reply { await self.ask("GET", target) }
    public func put(_ target: String, _ body: String = "") async -> Reply { await self.ask("PUT", target, body) }
    public func delete(_ target: String) async -> Reply { await self.ask("DELETE", target) }
}

public struct Reply: Sendable {
    public var status: Int
    public var headers: [(name: String, value: String)]
    public var bytes: [UInt8]

    public init(_ response: PeerHTTPResponse) {
        self.status = Int(response.status)
        self.headers = response.headers.map { ($0.name, $0.value) }
        self.bytes = [UInt8](response.body)
    }

    public var body: String { String(decoding: self.bytes, as: UTF8.self) }

    /// The spelling of the name must match exactly.
    public subscript(name: String) -> String? { self.headers.first { $0.name == name }?.value }

    /// The status and the body.
    public var short: String { "\(self.status) \(self.body)" }

    /// The complete answer, for comparison with the expected text.
    public var full: String {
        let head = self.headers.map { "\($0.name): \($0.value)" }.joined(separator: "\n")
        return "\(self.status)\n\(head)\n\n\(self.body)"
    }
}

/// A log with 100 entries.
struct FakeDebug: DebugAPI {
    func log(from: LogIndex?, count: Int) async throws(ClusterError) -> LogSummary {
        var look = LogSummary()
        look.node = "n"
        look.cluster = "c"
        look.format = 1
        look.term = Term(3)
        look.firstIndex = LogIndex(1)
        look.lastIndex = LogIndex(100)
        look.commitIndex = LogIndex(99)
        look.appliedIndex = LogIndex(98)
        look.promisedIndex = LogIndex(97)
        let start = from?.rawValue ?? 101 - UInt64(count)
        for index in start..<min(start + UInt64(count), 101) {
            look.entries.append(.init(index: LogIndex(index), term: Term(3), bytes: 7, text: "kvPut a\(index)"))
        }
        return look
    }

    func snapshots() async throws(ClusterError) -> [SnapshotSummary] {
        [
            SnapshotSummary(
                name: "snapshot-9-3", index: LogIndex(9), term: Term(3), servers: "voters s1", bytes: 4096,
                rows: [("nodes", 1), ("kv", 2)], flaw: nil),
            SnapshotSummary(
                name: "snapshot-5-1", index: nil, term: nil, servers: "", bytes: 0, rows: [],
                flaw: "its description is damaged"),
        ]
    }
}

/// A log that tests write to.
public final class FakeProcess: ProcessAPI {
    public final class Follower: LogFollower {
        public let lines = AsyncStream.makeStream(of: ByteBuffer.self)
        public let onEnd: @Sendable () -> Void
        public init(onEnd: @escaping @Sendable () -> Void) { self.onEnd = onEnd }
        deinit { self.onEnd() }
        public func next() async -> ByteBuffer? {
            var iterator = self.lines.stream.makeAsyncIterator()
            return await iterator.next()
        }
    }

    private struct State {
        var writers: [AsyncStream<ByteBuffer>.Continuation] = []
        var asked: [String] = []
        var ended = 0
        var isFull = false
    }

    private let state = Mutex(State())
    public var asked: [String] { self.state.withLock { $0.asked } }
    public func whyNotReady() async -> String? { nil }
    public var ended: Int { self.state.withLock { $0.ended } }

    public func refuse() { self.state.withLock { $0.isFull = true } }

    public func log(_ line: String) {
        for writer in self.state.withLock({ $0.writers }) { writer.yield(ByteBuffer(string: line + "\n")) }
    }

    public func followLog(_ level: Logger.Level, asJSON: Bool) -> (any LogFollower)? {
        if self.state.withLock({ $0.isFull }) { return nil }
        let follower = Follower { [weak self] in self?.state.withLock { $0.ended += 1 } }
        self.state.withLock {
            $0.asked.append("\(level) \(asJSON)")
            $0.writers.append(follower.lines.continuation)
        }
        return follower
    }

    public func host() async -> JSONValue { .object([.init(name: "Memory", value: .null)]) }
}

/// Checks the condition every few milliseconds. Returns false if it is not met within 40 s.
public func eventually(_ condition: () async -> Bool) async -> Bool {
    for _ in 0..<8000 {
        if await condition() { return true }
        try? await Task.sleep(for: .milliseconds(5))
    }
    return false
}
