import ACLRoutes
import AccessPolicy
import Authentication
import Certificates
import ClusterAPI
import HTTPAPI
import Leases
import Logging
import NIOCore
import NIOHTTP1
import NodeParts
import Protocol
import Raft
import RaftInvariants
import Registry
import Replica
import Server
import Synchronization
import Transport
import Units
import Views

/// Level 2: the parts of a server process above its replica. These are the HTTP API, the router for requests, the hub
/// that wakes blocking queries, and the calls to and from other servers. All of them are the product's own code. This
/// class represents the process around them, from a start to the next crash.
/// Unchecked: a world and everything in it use only one thread.
final class SimulatedServer: @unchecked Sendable {
    unowned let world: World
    unowned let node: ReplicaNode
    let time: ServerTime
    let watches: WatchHub
    let requests: RequestTracker
    let published: Mutex<Published>
    let identity: LocalIdentity
    let forwarded = ForwardedWrites<SimulatedLine>()
    var calls = OpenCalls()
    let viewCache: ViewCache = .init()
    let observations = PeerObservations()
    var leases: AgentLeases = .init()
    /// Level 5.
    private(set) var copying: CopyProcess?
    /// The number is unique among all server processes of this world.
    let number: Int
    private var pending = PendingRequests()
    private var items: [LoopItem] = []
    private var itemsAreDue = false
    /// The sessions that are being renewed, by token.
    private var renewals: [UInt64: (id: String, at: UInt64)] = [:]
    private static let routes = RouteTable(FrequentRoutes.all + ACLRoutes(identities: NoIdentityProviders()).all)
    private var api: HTTPAPI!
    /// The callers and the API exist only in runs that change access rights.
    private var access: (callers: ServerCallers, api: HTTPAPI)?

    init(node: ReplicaNode, world: World, time: ServerTime, replica: Replica) {
        self.world = world
        self.node = node
        self.time = time
        self.number = world.nextServerNumber()
        self.watches = WatchHub(eventLoop: time.loop)
        self.requests = RequestTracker(client: 1 << 62 + time.draw(1 << 60))
        self.published = Mutex(Published(replica.registry))
        self.identity = LocalIdentity(
            nodeName: "server-\(node.slot)", nodeUUID: node.id.uuid, datacenter: "dc1", role: .server,
            advertiseAddress: "10.0.0.\(node.slot + 1)", serverPort: 8300, httpPort: 8500, dnsPort: 8600)
        var settings = HTTPAPISettings()
        settings.sessionTTLMinimum = .seconds(1)
        settings.writeTimeout = Nanoseconds(world.options.writeTimeout)
        settings.readTimeout = Nanoseconds(world.options.readTimeout)
        self.api = HTTPAPI(
            cluster: self, routes: Self.routes, settings: settings,
            callers: NamedByToken(), logger: Logger(label: "simulated", factory: { _ in SwiftLogNoOpLogHandler() }),
            surroundings: time.surroundings)
        PendingRequests.publish(replica, to: self.published, watches: self.watches)
        if (3...4).contains(world.level) { self.serveAgents() }
        self.copying = world.datacenter.map { CopyProcess(self, in: $0) }
        if world.fleet?.hasJobs == true {
            self.start(self.removers(minimumDeregisterAfter: .zero))
        }
        if world.level == 4 {
            self.start(
                self.keepers(
                    autopilot: AutopilotSettings(), nodeLease: replica.settings.nodeLease,
                    directory: ReplicaNode.directory))
        }
    }

    /// The process has ended. Everything that still waits is released, but nobody gets an answer.
    func end() {
        self.time.stop()
        self.copying?.end()
        self.copying = nil
        for item in self.items { _ = self.pending.input(for: item) }
        self.items = []
        self.pending.refuseAll()
        self.calls.failAll()
        self.watches.publish([], at: self.published.withLock { $0.registry.appliedIndex }, everything: true)
        self.time.end()
        self.api = nil
        self.access = nil
    }

    var isOver: Bool { self.time.isOver }
    /// The number of blocking queries that wait here.
    var waitingCount: Int { max(self.api?.waitingCount ?? 0, self.watches.count) }

    // MARK: - The replica's thread

    func tick() { self.pending.expire(at: self.time.now) }

    /// Passes the waiting requests to the replica.
    private func deliverItems() {
        self.itemsAreDue = false
        // The rest stays in `items`, so that a crash in between releases it.
        for _ in 0..<self.items.count {
            let item: LoopItem = self.items.removeFirst()
            let given: ReplicaInput? = if case .input(let input) = item { input } else { nil }
            guard let input = given ?? self.pending.input(for: item) else { continue }
            switch input {
            case .read(let token): self.node.history?.readAsked(attempt: self.readNumber(token))
            case .renewSession(let token, let id): self.renewals[token] = (id, self.world.now)
            default: break
            }
            self.node.handle(input)
            if self.isOver { return }
        }
    }

    /// A number for a read that is unique among all servers, for the invariants.
    private func readNumber(_ token: UInt64) -> Int { self.number << 32 | Int(token) }

    /// Runs after the directives of a batch.
    func tell(_ directives: [ReplicaDirective], of replica: Replica) {
        for directive in directives {
            switch directive {
            case .readable(let tokens):
                for token in tokens {
                    self.node.history?.readReady(
                        slot: self.node.slot, attempt: self.readNumber(token), index: self.node.appliedIndex)
                }
            case .sessionRenewed(let token, let found):
                if let renewal = self.renewals.removeValue(forKey: token), found {
                    self.world.holders.renewed(renewal.id, asked: renewal.at)
                }
            default: break
            }
        }
        var shown = replica
        self.pending.tell(directives, of: &shown, published: self.published, watches: self.watches) {
            self.forwarded.giveUp(exceptTo: self.leader?.member.id)
        }
        let isNews = directives.contains { if case .publish = $0 { true } else { false } }
        if isNews { self.world.queries.published(at: self.node.slot, self.published.withLock { $0.registry }) }
    }

    // MARK: - Clients

    /// Handles a client's complete request. `reply` gets the answer, unless the process ends first.
    /// - Returns: the task to cancel when the client disconnects.
    func exchange(_ bytes: [UInt8], reply: @escaping (HTTPAnswer) -> Void) -> Task<Void, Never>? {
        guard let request = HTTPRequestText.parse(bytes) else {
            self.world.invariants.fail("I19", "a request is none: \(String(decoding: bytes, as: UTF8.self))")
            return nil
        }
        let answer = OnceOnly { [unowned self] (bytes: ByteBuffer) in
            if self.isOver { return }
            let bytes = Array(bytes.readableBytesView)
            guard let answer = HTTPAnswer(bytes) else {
                self.world.invariants.fail("I19", "an answer is none: \(String(decoding: bytes, as: UTF8.self))")
                return
            }
            reply(answer)
        }
        return self.api.exchange(request.head, body: request.body, on: self.time.loop) { answer.call($0) }
    }
}

/// Calls a closure that is not sendable. A second call means that the product has a bug.
/// Unchecked: a world and everything in it use only one thread.
private final class OnceOnly<Value>: @unchecked Sendable {
    private var body: ((Value) -> Void)?
    init(_ body: @escaping (Value) -> Void) { self.body = body }

    func call(_ value: Value) {
        precondition(self.body != nil, "answered twice")
        self.body?(value)
        self.body = nil
    }
}

// MARK: - Access control

// The clients of `api` use the names of their operations as tokens. So access control has an API of its own.
extension SimulatedServer {
    /// Decides about tokens by this server's state.
    var callers: ServerCallers { self.guarded.callers }

    var guarded: (callers: ServerCallers, api: HTTPAPI) {
        if let access = self.access { return access }
        let callers = ServerCallers(
            cluster: self, settings: Revocations.settings, slots: AccessTokenSlots(),
            now: { [time = self.time] in time.now }, clock: { 0 })
        let api = HTTPAPI(
            cluster: self, routes: Self.routes, callers: callers,
            logger: Logger(label: "simulated", factory: { _ in SwiftLogNoOpLogHandler() }),
            surroundings: self.time.surroundings)
        self.access = (callers, api)
        return (callers, api)
    }
}

// MARK: - The interface for the product's code

extension SimulatedServer: RouterPorts, ServerAPI {
    var router: RequestRouter<SimulatedServer> { RequestRouter(self) }
    var nodeID: NodeID { self.node.id }
    var surroundings: ClusterSurroundings { self.time.surroundings }
    var isStopping: Bool { self.isOver }
    var isRunning: Bool { !self.isOver }

    var leader: (member: Member, isSelf: Bool)? {
        self.isOver ? nil : self.published.withLock { $0.knownLeader(to: self.nodeID) }
    }

    func view(mustBeReady: Bool) -> ReadView? {
        let now = self.time.now
        return self.published.withLock { $0.view(mustBeReady: mustBeReady, at: now) }
    }

    func ask(_ item: LoopItem) -> Bool {
        if self.isOver { return false }
        self.items.append(item)
        if !self.itemsAreDue {
            self.itemsAreDue = true
            self.time.soon { self.deliverItems() }
        }
        return true
    }

    func propose(
        _ command: LogCommand, identity: String, timeout: Nanoseconds, number: RequestNumber?, by author: WriteAuthor?,
        completion: @escaping @Sendable (Result<LogResult, ClusterError>) -> Void
    ) {
        self.router.propose(
            command, identity: identity, timeout: timeout, number: number, by: author, completion: completion)
    }

    func propose(
        _ command: LogCommand, identity: String, timeout: Nanoseconds
    ) async throws(ClusterError) -> LogResult {
        try await self.router.propose(command, identity: identity, timeout: timeout, number: nil)
    }

    func propose(
        _ command: LogCommand, identity: String, timeout: Nanoseconds, number: RequestNumber
    ) async throws(ClusterError) -> LogResult {
        try await self.router.propose(command, identity: identity, timeout: timeout, number: number)
    }

    func view(
        _ consistency: Consistency, timeout: Nanoseconds,
        completion: @escaping @Sendable (Result<ReadView, ClusterError>) -> Void
    ) {
        self.router.view(consistency, timeout: timeout, completion: completion)
    }

    func view(_ consistency: Consistency, timeout: Nanoseconds) async throws(ClusterError) -> ReadView {
        try await self.router.view(consistency, timeout: timeout)
    }

    var currentView: ReadView? { self.view(mustBeReady: true) }
    var tokenSecrets: TokenSecrets { SimulatedTokens.secrets }

    func waitForChange(
        of watches: [WatchKey], after index: LogIndex, timeout: Nanoseconds
    ) async throws(ClusterError) {
        try await self.router.waitForChange(of: watches, after: index, timeout: timeout)
    }

    func renewSession(_ id: String) async throws(ClusterError) -> Bool { try await self.router.renewSession(id) }

    func waitForChange(
        of watches: [WatchKey], after index: LogIndex, timeout: Nanoseconds,
        completion: @escaping @Sendable (Result<Void, ClusterError>) -> Void
    ) -> @Sendable () -> Void {
        let task = inTask(completion) { () async throws(ClusterError) in
            try await self.waitForChange(of: watches, after: index, timeout: timeout)
        }
        return { task.cancel() }
    }

    // A backup is restored into new servers, so none of them sees the history change.
    var newHistory: NewHistory? { nil }
    func observeHistory(_ observer: @escaping @Sendable () -> Void) {}

    // The simulated workload does not use the following functions.
    func propose(
        _ command: LogCommand, identity: String, token: String, timeout: Nanoseconds
    ) async throws(ClusterError) -> LogResult {
        try await self.propose(command, identity: identity, timeout: timeout)
    }
    var coordinate: Coordinate? { self.world.level == 4 ? .origin : nil }
    var isInCatalog: Bool { true }
    func report(outputs: [PeerCheckOutput]) async throws(ClusterError) -> PeerOutputsNoted { throw .notAServer }
    var outputs: OutputStore? { nil }
    func journal(_ query: JournalQuery) async throws(ClusterError) -> [JournalRow] { throw .notAServer }
    func askOthers(_ request: PeerHTTPRequest, timeout: Nanoseconds) async -> [OtherServer] { [] }
    func figures() async -> ServerFigures? { nil }
    func ask(_ http: PeerHTTPRequest, ofServerAt address: String, timeout: Nanoseconds) async -> PeerHTTPResponse? {
        nil
    }
    func leaderAddress() async -> String { self.leader?.member.address ?? "" }
    func peerAddresses() async -> [String] { [] }

}
