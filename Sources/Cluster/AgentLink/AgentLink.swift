import Certificates
import Logging
import NIOCore
import Protocol
import Registry
import Storage
import Synchronization
import Transport
import Units

/// A client agent's connection to the cluster. It uses one connection to one server, over which it forwards whole
/// requests and keeps the node's lease. If that server disconnects or has no leader, the agent changes to another one.
public final class AgentLink: Sendable {
    public let identity: LocalIdentity
    let settings: AgentLinkSettings
    let group: any EventLoopGroup
    let logger: Logger
    let requests: RequestTracker
    let views: AgentViews
    let surveyor = Surveyor(.process)
    let files: BlockingThread
    let state: Mutex<State>
    /// Nil after `stop`.
    private let lock: Mutex<HeldLock?>
    private let key: NodeKey
    private let nodeID: NodeID

    struct State {
        /// The parts that need a certificate. Nil until the agent has one.
        var wire: Wire?
        /// The server in use. Nil during a search.
        var server: String?
        var calls: UInt64 = 0
        var candidates: ServerCandidates
        var tasks: [Task<Void, Never>] = []
        var isStopping = false
        /// True if the node was in the catalog according to the server's last answer to a lease.
        var isInCatalog = true
        /// A server whose connection was lost, until the next search begins.
        var lost: String?
        /// Ends early if the connection is lost.
        var pause: Task<Void, Never>?
        /// The time since when no server was usable. Nil while the server in use works.
        var searchBegan: Instant?
        /// By address: why the last attempt to use a server was refused. Empty while a server is in use.
        var refusals: [String: String] = [:]
        /// Why the last attempt to use a server failed.
        var lastFailure = "no address of a server is known"
        /// True if the log says that the running search takes long.
        var isSearchReported = false
        /// The addresses in the file of known servers.
        var written: [String] = []
    }

    struct Wire: Sendable {
        var security: TransportSecurity
        var pool: PeerPool
    }

    /// The interval for renewing the lease, and the timeout for the server's answer.
    static let leaseInterval = Nanoseconds.seconds(2)
    static let leaseTimeout = Nanoseconds.seconds(2)
    /// The server accepts the lease but answers with this code, without an error text, if the node is not in the catalog.
    static let unknownNode: UInt32 = 404

    private init(
        _ settings: AgentLinkSettings, _ files: AgentFiles, thread: BlockingThread, group: any EventLoopGroup,
        logger: Logger
    ) {
        self.identity = LocalIdentity(
            nodeName: settings.nodeName, nodeUUID: files.nodeID.uuid, datacenter: settings.datacenter, role: .agent,
            advertiseAddress: settings.advertiseAddress, serverPort: settings.serverPort, httpPort: settings.httpPort,
            dnsPort: settings.dnsPort)
        self.settings = settings
        self.group = group
        self.logger = logger
        self.requests = RequestTracker(client: .random(in: 1 ... .max))
        self.views = AgentViews(settings.views, group: group, logger: logger)
        self.files = thread
        self.lock = Mutex(files.lock)
        self.key = files.key
        self.nodeID = files.nodeID
        var candidates = ServerCandidates(given: settings.join.shuffled())
        candidates.learn(files.servers.shuffled())
        self.state = Mutex(State(candidates: candidates, written: files.servers))
    }

    /// Reads the data directory and continues in the background: it requests a certificate if there is none, and
    /// searches for a server. Until one is found, calls fail with `noServers` after the hold time.
    public static func start(
        _ settings: AgentLinkSettings, group: any EventLoopGroup, logger: Logger
    ) async throws(StartError) -> AgentLink {
        if settings.join.isEmpty { throw .setting("retry_join: an agent needs the address of at least one server") }
        let thread = BlockingThread(name: "serai-files")
        do {
            let files = try await thread.run { try AgentFiles.open(settings) }
            let link = AgentLink(settings, files, thread: thread, group: group, logger: logger)
            if let credentials = files.credentials { try link.use(credentials) }
            link.views.start { [weak link] request, timeout async throws(ClusterError) in
                guard let link else { throw .shuttingDown }
                return try await link.ask(request, timeout: timeout)
            }
            link.keep(Task { await link.run() })
            link.keep(Task { await link.survey() })
            if settings.joinTime != nil { link.keep(Task { await link.endWithoutServer() }) }
            return link
        } catch let error as StartError {
            throw error
        } catch {
            throw .storage("\(error)")
        }
    }

    /// Closes the connection. The lease then expires.
    public func stop() async {
        let (tasks, wire) = self.state.withLock { state in
            state.isStopping = true
            state.server = nil
            defer { state.tasks = [] }
            return (state.tasks, state.wire)
        }
        for task in tasks { task.cancel() }
        self.views.stop()
        wire?.pool.shutdown()
        for task in tasks { await task.value }
        self.files.close()
        self.lock.withLock { $0 = nil }
    }

    private func keep(_ task: Task<Void, Never>) {
        let isStopping = self.state.withLock { state in
            if !state.isStopping { state.tasks.append(task) }
            return state.isStopping
        }
        if isStopping { task.cancel() }
    }

    // MARK: - Certificate

    /// Nil until the cluster has admitted this agent.
    public var credentials: NodeCredentials? { self.state.withLock { $0.wire }?.security.credentials }

    private func use(_ credentials: NodeCredentials) throws(StartError) {
        do throws(TransportError) {
            if let wire = self.state.withLock({ $0.wire }) {
                try wire.security.update(credentials)
                return
            }
            let security = try TransportSecurity(credentials)
            let local = LocalPeer(featureLevel: Server.featureLevel, datacenter: self.settings.datacenter)
            let pool = try PeerPool(
                security: security, local: local, group: self.group, settings: self.settings.transport,
                logger: self.logger,
                events: { [weak self] event in
                    if case .down(let address, _, let reason) = event { self?.lost(address, reason) }
                })
            self.state.withLock { $0.wire = Wire(security: security, pool: pool) }
        } catch {
            throw .network("\(error)")
        }
    }

    /// Requests the first certificate until a server issues one. If a server refuses the request, the process ends,
    /// because a retry would change nothing.
    private func joinCluster() async {
        var (told, attempts) = ("", 0)
        while !Task.isCancelled, self.state.withLock({ $0.wire == nil }) {
            guard self.settings.joinToken != nil else { return self.settings.fatal(self.settings.tokenLack) }
            let candidates = self.state.withLock { $0.candidates.addresses }
            do {
                let places = await Places.of(candidates)
                if let name = places.unknown.first, places.found.isEmpty {
                    throw TransportError.unknownHost(name, reason: "it has no address")
                }
                return try await self.enter(at: places.found)
            } catch TransportError.joinRefused(let reason) {
                return self.settings.fatal("the cluster refuses this node: \(reason)")
            } catch {
                // If the error stays the same, it is logged only once a minute.
                if told != "\(error)" || attempts.isMultiple(of: 60) {
                    self.logger.warning("could not join yet", metadata: ["reason": "\(error)"])
                }
                (told, attempts) = ("\(error)", attempts + 1)
            }
            try? await Task.sleep(nanoseconds: 1_000_000_000)
        }
    }

    /// Gets the first certificate from one of these servers.
    func enter(at addresses: [String]) async throws {
        guard let token = self.settings.joinToken else { throw TransportError.joinRefused(self.settings.tokenLack) }
        let joined = try await JoinClient.join(
            addresses, token: token, name: self.settings.nodeName, nodeID: self.nodeID, key: self.key,
            servedAddresses: self.settings.servedAddresses, group: self.group, settings: self.settings.transport,
            logger: self.logger)
        let directory = self.settings.dataDirectory
        try await self.files.run { try joined.credentials.save(in: directory) }
        try self.use(joined.credentials)
        self.learn(joined.serverAddresses)
        self.logger.notice("joined the cluster", metadata: ["as": "\(joined.credentials.identity)"])
    }

    private func renew(_ wire: Wire, at server: String) async {
        do {
            var request = PeerRequest()
            request.signCertificate.csrDer = .init(
                try self.key.certificateRequest(
                    name: self.settings.nodeName, addresses: self.settings.servedAddresses))
            request.signCertificate.name = self.settings.nodeName
            request.signCertificate.nodeID = self.nodeID.rawValue
            request.signCertificate.role = NodeRole.agent.rawValue
            let response = try await wire.pool.call(request, to: server, timeout: .seconds(5))
            guard case .certificate(let signed) = response.kind else {
                throw TransportError.joinRefused(response.error)
            }
            let renewed = try NodeCredentials(
                certificateDER: Array(signed.certificateDer), key: self.key, caDER: Array(signed.caDer))
            let directory = self.settings.dataDirectory
            try await self.files.run { try renewed.save(in: directory) }
            try self.use(renewed)
            self.logger.info("certificate renewed", metadata: ["until": "\(renewed.expiry)"])
        } catch {
            self.logger.warning("the certificate could not be renewed", metadata: ["error": "\(error)"])
        }
    }

    /// Returns as soon as a server was found for the first time.
    private func endWithoutServer() async {
        let deadline = JoinDeadline(self.settings.joinTime)
        while !Task.isCancelled, self.state.withLock({ $0.server == nil }) {
            if let complaint = deadline.complaint(self.settings.join) { return self.settings.fatal(complaint) }
            try? await Task.sleep(nanoseconds: 50_000_000)
        }
    }

    // MARK: - The server in use

    private func lost(_ address: String, _ reason: String) {
        let wasInUse = self.state.withLock { state in
            guard state.server == address else { return false }
            state.server = nil
            state.lost = address
            state.pause?.cancel()
            return true
        }
        if wasInUse {
            self.logger.info(
                "lost the connection to the server", metadata: ["address": "\(address)", "reason": "\(reason)"])
        }
    }

    /// Keeps the lease, renews the certificate, and searches for another server when the current one can't be used.
    private func run() async {
        if self.state.withLock({ $0.wire == nil }) { await self.joinCluster() }
        var rounds: UInt64 = 0
        var times = RenewalTimes()
        var refusal = ""
        while !Task.isCancelled {
            guard let wire = self.state.withLock({ $0.wire }) else { return }
            if let warning = times.warning(wire.security.credentials, now: .now()) { self.logger.warning("\(warning)") }
            guard let server = self.state.withLock({ $0.server }) else {
                await self.findServer(wire)
                rounds = 0
                continue
            }
            switch await self.keepLease(wire, at: server) {
            case .kept:
                refusal = ""
                self.state.withLock { $0.searchBegan = nil }
                self.views.heard(at: SystemClock.now())
                // When one server has failed, others may follow, so the list of servers is updated more often at first.
                if rounds < 15 || rounds.isMultiple(of: 3) { await self.learnServers(wire, from: server) }
                rounds += 1
                let credentials = wire.security.credentials
                let names = ServedNames(
                    of: credentials.identity, datacenter: self.settings.datacenter,
                    addresses: self.settings.servedAddresses)
                if times.attemptIsDue(credentials, names: names, now: .now()) { await self.renew(wire, at: server) }
                await self.pauseBetweenLeases()
            case .refused(let reason):
                // This happens in each round while no server has a leader.
                self.logger.log(
                    level: refusal == reason ? .debug : .info, "looking for another server",
                    metadata: ["address": "\(server)", "reason": "\(reason)"])
                refusal = reason
                await self.findServer(wire, insteadOf: server)
                rounds = 0
            case .silent:
                self.drop(server, wire)
            }
        }
    }

    /// Waits 2 s, or until the connection is lost.
    private func pauseBetweenLeases() async {
        let pause = Task<Void, Never> { try? await Task.sleep(nanoseconds: Self.leaseInterval.rawValue) }
        self.state.withLock { state in
            state.pause = pause
            if state.lost != nil { pause.cancel() }
        }
        await withTaskCancellationHandler {
            await pause.value
        } onCancel: {
            pause.cancel()
        }
    }

    enum Lease {
        case kept
        /// The server answers but can't be used, for this reason. For example, it has no leader or is about to stop.
        case refused(String)
        case silent
    }

    func keepLease(_ wire: Wire, at server: String) async -> Lease {
        var request = PeerRequest()
        request.leaseKeep.node = self.settings.nodeName
        request.leaseKeep.nodeID = self.nodeID.rawValue
        if let coordinate = self.surveyor.coordinate { request.leaseKeep.coordinate = coordinate.message }
        let response: PeerResponse
        do throws(TransportError) {
            response = try await wire.pool.call(request, to: server, timeout: Self.leaseTimeout)
        } catch {
            if !Task.isCancelled { self.state.withLock { $0.lastFailure = "\(error)" } }
            switch error {
            case .refused(_, let reason): self.note(refusal: reason, at: server)
            case .unreachable: self.note(refusal: nil, at: server)
            default: break
            }
            return .silent
        }
        self.note(refusal: response.errorCode == 403 ? response.error : nil, at: server)
        if !response.error.isEmpty {
            self.state.withLock { $0.lastFailure = "\(server): \(response.error)" }
            return .refused(response.error)
        }
        self.state.withLock { state in
            state.isInCatalog = response.errorCode != Self.unknownNode
            state.refusals = [:]
            state.isSearchReported = false
        }
        if self.settings.hasCoordinates {
            self.surveyor.begin(at: response.ack.hasCoordinate ? Coordinate(response.ack.coordinate) : nil)
        }
        return .kept
    }

    /// - Parameter refusal: nil if the server has not refused this agent.
    private func note(refusal: String?, at server: String) {
        let before = self.state.withLock { state in
            defer { state.refusals[server] = refusal }
            return state.refusals[server]
        }
        guard let refusal, refusal != before else { return }
        self.logger.warning(
            "the connection to a server is refused: this agent can't use it",
            metadata: ["address": "\(server)", "reason": "\(refusal)"])
    }

    /// Why no server is in use.
    var withoutServer: ClusterError {
        guard let refusal = self.state.withLock({ $0.refusals.min { $0.key < $1.key } }) else { return .noServers }
        return .notAccepted("The connection to the server at \(refusal.key) is refused: \(refusal.value)")
    }

    /// Measures the distances to the servers at intervals. Runs until cancelled.
    private func survey() async {
        while !Task.isCancelled {
            do { try await Task.sleep(nanoseconds: self.surveyor.rest.rawValue) } catch { return }
            let (wire, servers) = self.state.withLock { state in
                (state.server == nil ? nil : state.wire, state.candidates.addresses)
            }
            guard let wire, let server = self.surveyor.next(of: servers) else { continue }
            // The connection stays open if requests use it.
            let isInUse = wire.pool.addresses.contains(server)
            await self.surveyor.look(at: server, through: wire.pool)
            if !isInUse, self.state.withLock({ $0.server != server }) { wire.pool.close(server) }
        }
    }
}
