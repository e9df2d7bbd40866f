import Certificates
import ClusterAPI
import Diagnosis
import FoundationEssentials
import Logging
import NIOCore
import NodeParts
import Protocol
import Registry
import Storage
import Succession
import Synchronization
import Threads
import Transport
import Units
import Views

/// A client agent's connection to the cluster. It uses one server, to which it forwards whole
/// requests and where it keeps the node's lease. If that server disconnects or has no leader, the agent changes to another one.
public final class AgentLink: Sendable {
    public let identity: LocalIdentity
    let settings: AgentLinkSettings
    let group: any EventLoopGroup
    let logger: Logger
    let requests: RequestTracker
    let views: AgentViews
    /// Wakes the calls that wait for a server. `State.changes` stands for its index.
    let serverChanges: WatchHub
    let coordinates = CoordinateTracker(.process)
    /// Nil if nothing is stored.
    let files: BlockingThread?
    let state: Mutex<State>
    /// Nil after `stop`.
    private let lock: Mutex<HeldLock?>
    let key: NodeKey
    private let formerCertificate: [UInt8]
    let credentialNotices = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    let nodeID: NodeID
    let generations: GenerationGate
    /// The wall clock minus `SystemClock.now`, at the start.
    let clockOrigin: UInt64 = SystemClock.wallTime() &- SystemClock.now().rawValue
    let homeWarnings = LogThrottle()
    private let identities: IdentityGuard
    /// Each input answers a directive or reports the end of a connection, so there are few.
    let inputs: (stream: AsyncStream<Input>, continuation: AsyncStream<Input>.Continuation) =
        AsyncStream.makeStream(of: Input.self)
    let maintenanceRequests: (stream: AsyncStream<String>, continuation: AsyncStream<String>.Continuation) =
        AsyncStream.makeStream(of: String.self, bufferingPolicy: .bufferingNewest(1))

    struct State {
        /// The parts that need a certificate. Nil until the agent has one.
        var connections: Connections?
        var core: LinkCore
        var home: HomeCluster
        /// The address of a server of an empty cluster. See `HomeCluster.Verdict.empty`.
        var standIn: String?
        var nextLookBack: Instant = .start
        var calls: UInt64 = 0
        var changes: LogIndex = .zero
        var tasks: [Task<Void, Never>] = []
        /// This task is not cancelled, because it must write the views a last time.
        var saving: Task<Void, Never>?
        var isStopping = false
        /// True if the agent is about to stop and has found no server. Calls fail at once then.
        var hasGivenUp: Bool = false
        var renewalTimes: RenewalTimes = .init()
        var trust: WantedTrust = .init()
        /// Why the last attempt to get the first certificate has failed.
        var joinFailure: TransportError?
        /// The wishes that the last renewal did not bring.
        var missingNames: [String] = []
        /// The addresses in the file of known servers.
        var written: [String] = []
        /// The addresses that the cluster last reported, while the candidates are as it has said.
        var heardServers: [String] = []
        /// The number of calls under way that can't be repeated. The agent does not move to another server meanwhile.
        var singleAttempts: Int = 0
        var hasFailed: Bool = false
        var hasRemovals: Bool = false
        var datacenters: [String] = []
        var peers: [String] = []
        var primary: String = ""
        /// The last answer to `nodeCatalog`. A server does not send the same rows again.
        var catalog: PeerNodeCatalog = .init()
        /// The calls under way on a connection that was opened only for them, by address.
        var extraCalls: [String: Int] = [:]

        /// The server in use.
        var server: String? { self.isStopping || self.hasGivenUp ? nil : self.core.server }

        func server(for request: PeerRequest) -> String? {
            if self.isStopping || self.hasGivenUp { return nil }
            return self.core.server ?? (request.suitsStandIn ? self.standIn : nil)
        }
    }

    struct Connections: Sendable {
        var security: TransportSecurity
        var pool: PeerPool
    }

    private init(
        _ settings: AgentLinkSettings, _ files: AgentFiles, saved: SavedViews?, home: HomeCluster.Stored = .init(),
        thread: BlockingThread?,
        group: any EventLoopGroup, logger: Logger
    ) {
        self.identity = LocalIdentity(
            nodeName: settings.nodeName, nodeUUID: files.nodeID.uuid, datacenter: settings.datacenter, role: .agent,
            advertiseAddress: settings.advertiseAddress, serverPort: settings.serverPort, httpPort: settings.httpPort,
            dnsPort: settings.dnsPort)
        self.settings = settings
        self.group = group
        self.logger = logger
        self.requests = RequestTracker(client: .random(in: 1 ... .max))
        self.views = AgentViews(settings.views, saved: saved, group: group, logger: logger)
        self.serverChanges = WatchHub(eventLoop: group.next())
        self.files = thread
        self.lock = Mutex(files.lock)
        self.key = files.key
        self.formerCertificate = files.formerCertificate
        self.nodeID = files.nodeID
        self.generations = GenerationGate(newest: files.generation)
        self.generations.ignored = files.shutOut
        self.identities = IdentityGuard(host: settings.advertiseAddress, advice: Self.findingAsCopy(settings).logLine)
        var candidates = ServerCandidates(given: settings.join.shuffled())
        candidates.learn(files.servers.shuffled())
        let core: LinkCore = .init(
            candidates: candidates, position: saved?.position ?? HistoryPosition(), seed: .random(in: .min ... .max))
        // Nothing vouches for the stored cross certificates, so an agent that may have some fetches them once more.
        let trust: WantedTrust = .init(doubtsFiles: files.credentials?.keyNumber ?? 0 > 1)
        let home = HomeCluster(home, datacenter: settings.datacenter, at: SystemClock.wallTime())
        self.state = Mutex(State(core: core, home: home, trust: trust, written: files.servers))
    }

    /// Reads the data directory and continues in the background: it requests a certificate if there is none, and
    /// searches for a server. Until one is found, calls fail with `noServers` after the hold time.
    public static func start(
        _ settings: AgentLinkSettings, group: any EventLoopGroup, logger: Logger
    ) async throws(StartError) -> AgentLink {
        if settings.join.isEmpty, settings.search == nil {
            throw .setting("retry_join: an agent needs the address of at least one server")
        }
        let thread = BlockingThread(name: "serai-files")
        do {
            let files = try await thread.run { try AgentFiles.open(settings, logger) }
            let file: ViewsFile = .init(in: settings.dataDirectory, key: files.key)
            let saved: SavedViews? = try await thread.run { file.read(logger) }
            let home: HomeCluster.Stored = try await thread.run { Self.readHome(in: settings.dataDirectory, logger) }
            let link = AgentLink(
                settings, files, saved: saved, home: home, thread: thread, group: group, logger: logger)
            link.generations.observe { [weak link] in link?.storeGeneration() }
            if let credentials = files.credentials { try link.use(credentials) }
            link.begin()
            // Until a server responds, the saved views tell which datacenters are linked.
            let places: [String] = saved?.datacenters ?? []
            link.state.withLock { $0.datacenters = places.filter { Place.peer(of: $0) == nil } }
            link.state.withLock { $0.peers = places.compactMap(Place.peer) }
            link.state.withLock { $0.saving = Task { await link.saveViews(in: file) } }
            return link
        } catch let error as StartError {
            throw error
        } catch {
            throw .storage("\(error)")
        }
    }

    /// Joins as a new node that stores nothing. It needs no thread and no file, so one process can hold thousands.
    public static func startInMemory(_ settings: AgentLinkSettings, group: any EventLoopGroup, logger: Logger)
        -> AgentLink
    {
        let key: NodeKey = NodeKey.generate()
        let files: AgentFiles = .init(key: key, nodeID: key.nodeID, servers: [])
        let link: AgentLink = .init(settings, files, saved: nil, thread: nil, group: group, logger: logger)
        link.begin()
        return link
    }

    private func begin() {
        self.views.start { [weak self] request, timeout async throws(ClusterError) in
            guard let self else { throw .shuttingDown }
            return try await self.ask(request, timeout: timeout)
        }
        self.keep(Task { await self.run() })
        self.keep(Task { await self.measureRoundTrips() })
        if self.settings.joinTime != nil { self.keep(Task { await self.endWithoutServer() }) }
    }

    /// Closes the connection. The lease then expires.
    public func stop() async {
        let (tasks, connections) = self.state.withLock { state in
            state.isStopping = true
            defer { state.tasks = [] }
            return (state.tasks, state.connections)
        }
        for task in tasks { task.cancel() }
        self.views.stop()
        self.wakeCalls()
        connections?.pool.shutdown()
        for task in tasks { await task.value }
        await self.settings.search?.stop()
        await self.state.withLock { $0.saving }?.value
        self.storeHome()
        await self.files?.drain()
        self.lock.withLock { $0 = nil }
    }

    private func keep(_ task: Task<Void, Never>) {
        let isStopping = self.state.withLock { state in
            if !state.isStopping { state.tasks.append(task) }
            return state.isStopping
        }
        if isStopping { task.cancel() }
    }

    public func observeCopies(_ observer: @escaping @Sendable () -> Void) { self.identities.observePings(observer) }

    public var exclusion: Finding? {
        self.identities.refusal.map { _ in Self.findingAsCopy(self.settings) } ?? self.findingOfEmptyCluster
    }

    private static func findingAsCopy(_ settings: AgentLinkSettings) -> Finding {
        .copy(named: settings.nodeName, in: settings.dataDirectory, isServer: false)
    }

    // MARK: - Certificate

    /// Nil until the cluster has admitted this agent.
    public var credentials: NodeCredentials? { self.state.withLock { $0.connections }?.security.credentials }

    func use(_ credentials: NodeCredentials) throws(StartError) {
        defer { self.credentialNotices.continuation.yield() }
        do throws(TransportError) {
            if let connections = self.state.withLock({ $0.connections }) {
                try connections.security.update(credentials)
                return
            }
            let security = try TransportSecurity(credentials)
            let local = LocalPeer(
                featureLevel: NodeProtocol.featureLevel, oldestLevel: Registry.baseLevel,
                datacenter: self.settings.datacenter,
                generations: self.generations, identities: self.identities,
                clusters: ClusterGate(datacenter: self.settings.datacenter, isDrill: self.settings.isDrill))
            let pool = try PeerPool(
                security: security, local: local, group: self.settings.clusterLoops ?? self.group,
                clientGroup: self.group, settings: self.settings.transport,
                logger: self.logger,
                events: { [weak self] event in
                    if case .down(let address, _, let reason) = event {
                        self?.inputs.continuation.yield(.lost(address, reason: reason))
                    }
                })
            self.state.withLock { $0.connections = Connections(security: security, pool: pool) }
        } catch {
            throw .network("\(error)")
        }
    }

    /// Requests the first certificate until a server issues one. If a server refuses a join token, the process ends,
    /// because a retry would change nothing. A JWT may be replaced, and a name may become free.
    private func joinCluster() async {
        let warnings: LogThrottle = .init(every: .minutes(1))
        while !Task.isCancelled, self.state.withLock({ $0.connections == nil }) {
            guard self.settings.joinToken != nil || self.settings.introduction != nil else {
                return self.settings.fatal(self.settings.tokenLack)
            }
            self.findCandidates()
            let candidates = self.state.withLock { $0.core.candidates.addresses }
            // The search has no answer yet, and logs why.
            if candidates.isEmpty {
                try? await Task.sleep(nanoseconds: 100_000_000)
                continue
            }
            do {
                let places = await ResolvedAddresses.of(candidates)
                if let name = places.unknown.first, places.found.isEmpty {
                    throw TransportError.unknownHost(name, reason: "it has no address")
                }
                return try await self.enter(at: places.found)
            } catch TransportError.joinRefused(let reason) {
                return self.settings.fatal("the cluster refuses this node: \(reason)")
            } catch {
                if warnings.isNew("\(error)") {
                    self.logger.warning("could not join yet", metadata: ["reason": "\(error)"])
                }
                self.state.withLock { $0.joinFailure = error as? TransportError }
                // Servers count the refusals of each address.
                if case TransportError.refused = error { try? await Task.sleep(nanoseconds: 1_000_000_000) }
            }
            try? await Task.sleep(nanoseconds: 1_000_000_000)
        }
    }

    /// Gets the first certificate from one of these servers.
    func enter(at addresses: [String]) async throws {
        let joined = try await JoinClient.join(
            addresses, proof: try await self.latestSettings().proof(), name: self.settings.nodeName,
            nodeID: self.nodeID, key: self.key, wishes: self.settings.servedNames, former: self.formerCertificate,
            isDrill: self.settings.isDrill,
            group: self.group,
            settings: self.settings.transport, logger: self.logger)
        let directory = self.settings.dataDirectory
        try await self.files?.run { try joined.credentials.save(in: directory) }
        try self.use(joined.credentials)
        self.learn(joined.serverAddresses)
        self.logger.notice("joined the cluster", metadata: ["as": "\(joined.credentials.identity)"])
    }

    func renew(_ connections: Connections, at server: String) async {
        do {
            var request = PeerRequest()
            request.signCertificate.csrDer = .init(
                try self.key.certificateRequest(name: self.settings.nodeName, wishes: self.settings.servedNames))
            request.signCertificate.name = self.settings.nodeName
            request.signCertificate.nodeID = self.nodeID.rawValue
            request.signCertificate.role = NodeRole.agent.rawValue
            // Only servers of 0.6.0 read this.
            request.signCertificate.trustsSeveral = true
            let response = try await connections.pool.call(request, to: server, timeout: .seconds(5))
            if response.failureKind == .unavailable {
                throw TransportError.unreachable(address: server, reason: response.error, reached: .node)
            }
            guard case .certificate(let signed) = response.kind else {
                throw TransportError.joinRefused(response.error)
            }
            let renewed = try NodeCredentials(signed, key: self.key)
            // This server is at an earlier step of a replacement of the cluster's key than one before it.
            if renewed.trustStep < connections.security.credentials.trustStep { return }
            try renewed.checkDates(at: .now())
            let directory = self.settings.dataDirectory
            let before: NodeCredentials = connections.security.credentials
            let isCheck: Bool =
                self.state.withLock { exchange(&$0.trust.doubtsFiles, with: false) }
                && renewed.trustStep == before.trustStep
            // A server that has just taken its key from a join token has no cross certificates yet.
            if isCheck, renewed.crossCertificatesDER.isEmpty { return }
            // The clocks may be behind. When they are corrected, only the stored certificate is still valid.
            if UnixSeconds.now() >= before.notBefore || renewed.trustStep != before.trustStep {
                try await self.files?.run { try renewed.save(in: directory) }
            }
            if isCheck, renewed.crossCertificatesDER != before.crossCertificatesDER {
                self.logger.warning(
                    "\(directory)/\(NodeCredentials.crossFileName) was missing or damaged: a server has sent it again")
            }
            try self.use(renewed)
            self.logger.info("certificate renewed", metadata: ["until": "\(renewed.expiry)"])
            self.warnOfMissingNames(in: renewed)
        } catch {
            self.logger.warning("the certificate could not be renewed", metadata: ["error": "\(error)"])
        }
    }

    private func warnOfMissingNames(in credentials: NodeCredentials) {
        let (wishes, granted) = (self.settings.servedNames, credentials.names)
        let addresses = wishes.addresses.filter { !granted.addresses.contains($0) }.compactMap {
            (try? SocketAddress(packedIPAddress: ByteBuffer(bytes: $0.bytes), port: 0))?.ipAddress
        }
        let missing = wishes.dns.filter { !granted.dns.contains($0) } + addresses
        let before = self.state.withLock { state in
            defer { state.missingNames = missing }
            return state.missingNames
        }
        if missing.isEmpty || missing == before { return }
        self.logger.warning(
            "the certificate lacks names: they belong to another node, or the server's version does not know dns_san",
            metadata: ["names": "\(missing.joined(separator: ","))"])
    }

    /// Returns as soon as a server was found for the first time.
    private func endWithoutServer() async {
        let deadline = JoinDeadline(self.settings.joinTime)
        let names = self.settings.join + (self.settings.search?.names ?? [])
        while !Task.isCancelled, self.state.withLock({ $0.server == nil }) {
            if let complaint = deadline.complaint(names) { return self.settings.fatal(complaint) }
            try? await Task.sleep(nanoseconds: 50_000_000)
        }
    }

    // MARK: - The server in use

    private func run() async {
        if self.state.withLock({ $0.connections == nil }) { await self.joinCluster() }
        guard let connections = self.state.withLock({ $0.connections }) else { return }
        self.keep(Task { await self.maintain(connections) })
        self.keep(Task { await self.joinAfterNewKeys(connections) })
        if self.files != nil { self.keep(Task { await self.joinAfterExpiry(connections) }) }
        await self.keepLease(connections)
    }

    /// Why no server is in use.
    var withoutServer: ClusterError {
        self.state.withLock { $0.standIn == nil ? $0.core.withoutServer : Self.onlyEmptyServers }
    }

    /// Writes the views whenever they ask for it, until they stop.
    private func saveViews(in file: ViewsFile) async {
        var complaint: String?
        for await _ in self.views.saves {
            let (saved, wallTime): (SavedViews, UInt64) = (self.views.save(), SystemClock.wallTime())
            let before: String? = complaint
            do {
                complaint = try await self.files?.run {
                    let (bytes, omitted): ([UInt8], [ViewTopic]) = try saved.encoded(at: wallTime)
                    return file.write(bytes) ?? (omitted.isEmpty ? nil : "they are too large")
                }
            } catch {
                complaint = "\(error)"
            }
            if let complaint, complaint != before {
                self.logger.warning(
                    "not all views can be saved for a restart without servers",
                    metadata: ["file": "\(file.path)", "reason": "\(complaint)"])
            }
            // Many changes lead to one write.
            try? await Task.sleep(nanoseconds: 100_000_000)
        }
    }

    /// Measures the distances to the servers at intervals. Runs until cancelled.
    private func measureRoundTrips() async {
        while !Task.isCancelled {
            do { try await Task.sleep(nanoseconds: self.coordinates.rest.rawValue) } catch { return }
            let (connections, servers, spreadTime) = self.state.withLock { state in
                (state.server == nil ? nil : state.connections, state.core.candidates.addresses, state.core.spreadTime)
            }
            // Each round costs each server a handshake. So all agents together begin about two rounds a second.
            let shortest: Nanoseconds = .init(300 * spreadTime.rawValue)
            guard let connections, let server = self.coordinates.next(of: servers, atMostEvery: shortest) else {
                continue
            }
            // The connection stays open if requests use it.
            let isInUse = connections.pool.addresses.contains(server)
            await self.coordinates.look(at: server, through: connections.pool)
            if !isInUse, self.state.withLock({ $0.server != server }) { connections.pool.close(server) }
        }
    }
}
