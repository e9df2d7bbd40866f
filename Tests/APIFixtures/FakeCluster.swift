import Certificates
import ClusterAPI
import FakeServer
import Foundation
import Journal
import Logging
import Protocol
import Registry
import Synchronization
import Undo
import Units

/// A cluster with one server in memory. Proposals are applied to a real registry at once, with increasing indexes.
public final class FakeCluster: FakeServer, FakeForwarder, VersionSource {
    private struct Waiter {
        var id: Int
        var watch: [WatchKey]
        var wake: CheckedContinuation<Void, Never>
    }

    private struct State {
        var registry: Registry
        var wallTime: UInt64 = 1_000_000_000
        var waiters: [Waiter] = []
        var nextWaiter = 0
        var cancelled: Set<Int> = []
        var failure: ClusterError?
        var proposals: [LogCommand] = []
        var changes: [LoggedChanges] = []
        var views: [Consistency] = []
        var status = PeerRaftStatus()
        var admins: [PeerRaftAdmin] = []
        var forwarded: [(request: PeerHTTPRequest, retry: ForwardRetry)] = []
        var hasViews = true
        var viewsWereThere = true
        var isStarting = false
        /// What this server has applied while it is behind its leader.
        var behind: Registry?
        /// What reads see while all later writes are still under way.
        var confirmed: Registry?
        var lateRefusals = 0
        var far: Registry?
        var peerings: (any PeeringAPI)?
        var imported: Result<Registry, ClusterError> = .failure(.noPath)
        var isPeerSilent: Bool = false
        var peerLooks: Int = 0
    }

    public let identity: LocalIdentity
    public let outputStore = OutputStore(life: 1)
    public let tokenSecrets = TokenSecrets(Sealer(.generate()))
    private let state: Mutex<State>
    private let server: (@Sendable (PeerHTTPRequest) async -> PeerHTTPResponse)?

    /// The cluster whose state an agent's views show.
    private let source: FakeCluster?
    private let viewAge: Nanoseconds

    /// `server`: answers the requests that an agent forwards.
    public init(
        isServer: Bool = true, nodeName: String? = nil, source: FakeCluster? = nil,
        viewAge: Nanoseconds = .milliseconds(2500),
        server: (@Sendable (PeerHTTPRequest) async -> PeerHTTPResponse)? = nil
    ) {
        self.source = source
        self.viewAge = viewAge
        self.identity = LocalIdentity(
            nodeName: nodeName ?? (isServer ? "s1" : "a1"), nodeUUID: "00000000-0000-8000-8000-000000000001",
            datacenter: "dc1", role: isServer ? .server : .agent, advertiseAddress: "10.0.0.1", serverPort: 8300,
            httpPort: 8500, dnsPort: 8600)
        var registry = Registry()
        var level = LogEnvelope()
        level.format = 1
        level.command.setFeatureLevel.level = Registry.documentsLevel
        _ = try? registry.apply(level, at: LogIndex(10), term: Term(1))
        self.state = Mutex(State(registry: registry))
        self.server = server
    }

    // MARK: Test controls

    public func fail(_ error: ClusterError?) { self.state.withLock { $0.failure = error } }
    public func set(_ status: PeerRaftStatus) { self.state.withLock { $0.status = status } }
    public var proposals: [LogCommand] { self.state.withLock { $0.proposals } }
    public var views: [Consistency] { self.state.withLock { $0.views } }
    public var admins: [PeerRaftAdmin] { self.state.withLock { $0.admins } }
    public var forwarded: [PeerHTTPRequest] { self.state.withLock { $0.forwarded.map(\.request) } }
    public var retries: [ForwardRetry] { self.state.withLock { $0.forwarded.map(\.retry) } }
    public var waiterCount: Int { (self.source ?? self).state.withLock { $0.waiters.count } }
    /// Links dc2, whose views show this state.
    public func link(to far: Registry) { self.state.withLock { $0.far = far } }
    public var otherDatacenters: [String] { (self.source ?? self).state.withLock { $0.far == nil ? [] : ["dc2"] } }
    /// The views of the peer east show this state, or fail.
    public func setImports(_ rows: Result<Registry, ClusterError>, isSilent: Bool = false) {
        self.state.withLock { ($0.imported, $0.isPeerSilent) = (rows, isSilent) }
    }
    public var peerNames: [String] { (try? self.imports(of: "east").get()) == nil ? [] : ["east"] }
    /// How often this node was asked for a view of a peer.
    public var peerLooks: Int { self.state.withLock { $0.peerLooks } }
    public func set(peerings: any PeeringAPI) { self.state.withLock { $0.peerings = peerings } }
    public var peerings: (any PeeringAPI)? { self.state.withLock { $0.peerings } }
    public func loseViews() { self.state.withLock { $0.hasViews = false } }
    /// The server has a leader, but may not show its state yet.
    public func starts() { self.state.withLock { $0.isStarting = true } }
    /// The state at the leader.
    public var committed: Registry { self.state.withLock { $0.registry } }

    /// The server has applied only this earlier state, until a read asks the leader.
    public func lag(at registry: Registry) {
        let woken = self.state.withLock { state in
            state.behind = registry
            defer { state.waiters = [] }
            return state.waiters
        }
        for waiter in woken { waiter.wake.resume() }
    }

    /// Writes from now on count as under way: the leader's log has them, but no read sees them. False confirms them all.
    public func holdWrites(_ holds: Bool = true) { self.state.withLock { $0.confirmed = holds ? $0.registry : nil } }
    /// How many writes the leader has refused after a server had accepted them.
    public var lateRefusals: Int { self.state.withLock { $0.lateRefusals } }

    public func viewsAreNew() { self.state.withLock { $0.viewsWereThere = false } }

    /// Moves the clock of the log's entries.
    public func pass(seconds: UInt64) { self.state.withLock { $0.wallTime += seconds * 1_000_000_000 } }

    @discardableResult
    public func apply(_ command: LogCommand, by identity: String = "", number: RequestNumber? = nil) -> LogResult {
        let (result, woken) = self.state.withLock { state in
            var envelope = LogEnvelope()
            envelope.format = 1
            envelope.command = command
            envelope.identity = identity
            if let number {
                envelope.client = number.client
                envelope.sequence = number.sequence
                envelope.lowestOutstanding = number.lowestOutstanding
            }
            state.wallTime += 1_000_000
            envelope.wallTimeNs = state.wallTime
            state.proposals.append(command)
            var failure = LogResult()
            failure.kind = .failure(LogFailure())
            let next = state.registry.appliedIndex.next
            guard let applied = try? state.registry.apply(envelope, at: next, term: Term(1)) else {
                return (failure, [Waiter]())
            }
            state.changes.append(
                LoggedChanges(
                    index: next, wallTime: envelope.wallTimeNs, by: envelope.identity, changes: applied.changes))
            let woken = state.waiters.filter { waiter in
                applied.everythingTouched
                    || applied.touched.contains { touch in waiter.watch.contains { $0.isTouched(by: touch) } }
            }
            let ids = Set(woken.map(\.id))
            state.waiters.removeAll { ids.contains($0.id) }
            return (applied.result, woken)
        }
        for waiter in woken { waiter.wake.resume() }
        return result
    }

    /// Replaces the state, as a restored backup does.
    public func replace(_ registry: Registry) {
        let woken = self.state.withLock { state in
            state.registry = registry
            defer { state.waiters = [] }
            return state.waiters
        }
        for waiter in woken { waiter.wake.resume() }
    }

    // MARK: ServerAPI, RequestForwarder

    private var isServer: Bool { self.identity.role == .server }
    public var answerer: ClusterAnswerer { self.isServer ? .here(self) : .elsewhere(self) }

    private func check() throws(ClusterError) {
        if let failure = self.state.withLock({ $0.failure }) { throw failure }
        if !self.isServer { throw .notAServer }
    }

    public func propose(_ command: LogCommand, identity: String, timeout: Nanoseconds) async throws(ClusterError)
        -> LogResult
    {
        try self.check()
        return self.apply(command, by: identity)
    }

    public func propose(
        _ command: LogCommand, identity: String, timeout: Nanoseconds, number: RequestNumber
    ) async throws(ClusterError) -> LogResult {
        try self.check()
        return self.apply(command, by: identity, number: number)
    }

    public func propose(
        _ command: LogCommand, identity: String, timeout: Nanoseconds, number: RequestNumber?, by author: WriteAuthor?,
        completion: @escaping @Sendable (Result<LogResult, ClusterError>) -> Void
    ) {
        Task {
            var envelope = LogEnvelope()
            envelope.command = command
            if let text = author?.refusal(of: envelope, in: self.committed) {
                self.state.withLock { $0.lateRefusals += 1 }
                return completion(.failure(.refused(.denied, text)))
            }
            do throws(ClusterError) { try self.check() } catch { return completion(.failure(error)) }
            completion(.success(self.apply(command, by: identity, number: number)))
        }
    }

    public func journal(_ query: JournalQuery) async throws(ClusterError) -> [JournalRow] {
        try await self.withJournal { journal throws(ClusterError) in try await journal.rows(query) }
    }

    public func versions(_ query: VersionQuery) async throws -> VersionList {
        try await self.withJournal { journal throws(ClusterError) in try await journal.versions(query) }
    }

    /// A real journal, made for each question.
    private func withJournal<Value>(_ ask: (Journal) async throws(ClusterError) -> Value) async throws(ClusterError)
        -> Value
    {
        try self.check()
        let journal = Journal(
            path: "\(NSTemporaryDirectory())/journal-\(UUID().uuidString).db", sealer: Sealer(.generate()),
            retention: .seconds(86400), logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
        let thread = journal.start(from: nil)
        defer {
            journal.stop(thread)
            for suffix in ["", "-wal", "-shm"] { try? FileManager.default.removeItem(atPath: journal.path + suffix) }
        }
        journal.add(self.state.withLock { $0.changes })
        return try await ask(journal)
    }

    public func view(_ consistency: Consistency, timeout: Nanoseconds) async throws(ClusterError) -> ReadView {
        try self.check()
        return self.state.withLock { state in
            state.views.append(consistency)
            if consistency != .stale { state.behind = nil }
            if let behind = state.behind {
                return ReadView(registry: behind, lastContact: .seconds(3), knownLeader: true)
            }
            return ReadView(
                registry: state.confirmed ?? state.registry,
                lastContact: consistency == .stale ? .milliseconds(7) : .zero,
                knownLeader: true)
        }
    }

    public func view(of topic: ViewTopic, timeout: Nanoseconds) async throws(ClusterError) -> TopicView {
        if self.isServer, topic.datacenter == nil {
            return TopicView(view: try await self.view(.stale, timeout: timeout), wasThere: true)
        }
        if let peer = Place.peer(of: topic.datacenter) {
            self.state.withLock { $0.peerLooks += 1 }
            if case .failure(let error) = self.imports(of: peer) { throw error }
        }
        guard let found = self.followedView(of: topic) else { throw .noServers }
        return found
    }

    public func readyView(of topic: ViewTopic) -> TopicView? {
        self.followedView(of: topic).flatMap { $0.wasThere ? $0 : nil }
    }

    private func imports(of peer: String) -> Result<Registry, ClusterError> {
        guard peer == "east" else { return .failure(.noPath) }
        return (self.source ?? self).state.withLock { $0.imported }
    }

    private func followedView(of topic: ViewTopic) -> TopicView? {
        let (hasViews, wasThere) = self.state.withLock { ($0.hasViews, $0.viewsWereThere) }
        var whole: Registry? =
            topic.datacenter == nil ? self.source?.committed : (self.source ?? self).state.withLock { $0.far }
        var isSilent: Bool = false
        if let peer = Place.peer(of: topic.datacenter) {
            whole = try? self.imports(of: peer).get()
            isSilent = (self.source ?? self).state.withLock { $0.isPeerSilent }
        }
        guard let registry = whole, hasViews else { return nil }
        var rows = PartialRegistry()
        guard let bytes = registry.part(topic).difference(from: nil, bytesMax: 1 << 20), (try? rows.apply(bytes)) != nil
        else { return nil }
        let view = ReadView(registry: rows.registry, lastContact: self.viewAge, knownLeader: !isSilent)
        return TopicView(view: view, wasThere: wasThere)
    }

    public func waitForChange(
        of topic: ViewTopic, after index: LogIndex, timeout: Nanoseconds
    ) async throws(ClusterError) {
        guard let source = self.isServer ? self : self.source else { throw .noServers }
        try await source.waitForChange(of: topic.watch, after: index, timeout: timeout)
    }

    public var outputs: OutputStore? { self.isServer ? self.outputStore : nil }

    public var currentView: ReadView? {
        self.state.withLock {
            if $0.isStarting { return nil }
            return ReadView(
                registry: $0.behind ?? $0.registry, lastContact: $0.behind == nil ? .zero : .seconds(3),
                knownLeader: true)
        }
    }

    public func waitForChange(
        of watches: [WatchKey], after index: LogIndex, timeout: Nanoseconds
    ) async throws(ClusterError) {
        try self.check()
        let id = self.state.withLock { state in
            state.nextWaiter += 1
            return state.nextWaiter
        }
        let timer = Task {
            try? await Task.sleep(for: .nanoseconds(Int64(timeout.rawValue)))
            self.wake(id)
        }
        defer { timer.cancel() }
        await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let goesOn = self.state.withLock { state in
                    if (state.behind ?? state.registry).appliedIndex > index || state.cancelled.contains(id) {
                        return false
                    }
                    state.waiters.append(Waiter(id: id, watch: watches, wake: continuation))
                    return true
                }
                if !goesOn { continuation.resume() }
            }
        } onCancel: {
            self.wake(id)
        }
    }

    private func wake(_ id: Int) {
        let waiter = self.state.withLock { state -> Waiter? in
            state.cancelled.insert(id)
            guard let position = state.waiters.firstIndex(where: { $0.id == id }) else { return nil }
            return state.waiters.remove(at: position)
        }
        waiter?.wake.resume()
    }

    public func renewSession(_ id: String) async throws(ClusterError) -> Bool {
        try self.check()
        return self.state.withLock { $0.registry.session(id).value != nil }
    }

    public func leaderAddress() async -> String { "10.0.0.1:8300" }
    public func peerAddresses() async -> [String] { ["10.0.0.1:8300", "10.0.0.2:8300"] }

    public func raftStatus() async throws(ClusterError) -> PeerRaftStatus {
        try self.check()
        return self.state.withLock { $0.status }
    }

    public func raftAdmin(_ request: PeerRaftAdmin) async throws(ClusterError) {
        try self.check()
        if request.kind != .raiseFeatureLevel { self.state.withLock { $0.admins.append(request) } }
    }

    public func figures() async -> ServerFigures? {
        ServerFigures(writeTimes: [1.5, nil], storedBytes: 10, certificateExpiry: 60)
    }

    public func ask(
        _ http: PeerHTTPRequest, ofServerAt address: String, timeout: Nanoseconds
    ) async -> PeerHTTPResponse? {
        guard http.target == "/v1/internal/server", address == "10.0.0.2:8300" else { return nil }
        var answer = PeerHTTPResponse()
        answer.status = 200
        answer.body = .init(#"{"DiskFree":5}"#.utf8)
        return answer
    }

    public func forward(_ request: PeerHTTPRequest, retry: ForwardRetry, timeout: Nanoseconds)
        async throws(ClusterError)
        -> PeerHTTPResponse
    {
        if let failure = self.state.withLock({ $0.failure }) { throw failure }
        guard let server = self.server else { throw .noServers }
        self.state.withLock { $0.forwarded.append((request, retry)) }
        var request = request
        request.headers.append(PeerHeader(ForwardedHeader.timeLimit, "\(timeout.rawValue / 1_000_000)"))
        let answer = await server(request)
        // A connection to a real server does not wait for the answer to a cancelled call.
        if Task.isCancelled { throw .shuttingDown }
        return answer
    }

    public func forward(
        dns packet: [UInt8], overTCP: Bool, client: [UInt8], token: String, settings: [UInt8]
    ) async throws(ClusterError) -> [UInt8] {
        throw .notAServer
    }
}
