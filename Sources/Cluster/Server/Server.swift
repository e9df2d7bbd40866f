import Admission
import Certificates
import ClusterAPI
import Journal
import KeyRotation
import Leases
import Logging
import NodeParts
import Raft
import Registry
import Storage
import Synchronization
import Threads
import Transport
import Undo
import Units
import Views

/// One server: the threads around the replica, its storage, its peers, and the interface for HTTP, DNS and the other
/// services of this process.
public final class Server: Sendable {
    public let identity: LocalIdentity
    public let nodeID: NodeID
    let settings: ServerSettings
    /// Only the thread `files` changes the authority.
    let presentAuthority: Mutex<CertificateAuthority>
    public let sealer: Sealer
    /// For files that only this server reads. A new cluster key does not change it.
    public let nodeSealer: Sealer
    public let keyMemory = KeyRotation.Memory()
    let credentialNotices = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    public let tokenSecrets: TokenSecrets
    let security: TransportSecurity
    let generations: GenerationGate
    let clusters: ClusterGate
    let identities: IdentityGuard
    let loop: ReplicaLoop
    let storageLoop: StorageLoop
    let snapshotLoop: SnapshotLoop
    let journal: Journal
    let pool: PeerPool
    public let surroundings = ClusterSurroundings.process
    public let requests: RequestTracker
    public let observations = PeerObservations()
    let forwarded = ForwardedWrites<PeerConnection>()
    public let watches: WatchHub
    public let viewCache: ViewCache = .init()
    let outputStore = OutputStore(life: .random(in: 1 ... .max))
    let coordinates = CoordinateTracker(.process)
    public let logger: Logger
    let jobWarnings = LogThrottle()
    /// The thread for file access: certificates, the founding of a cluster, exported snapshots.
    let files = BlockingThread(name: "serai-files")
    public let writeTimes = WriteTimes()
    let writeHistory = Mutex(WriteHistory())
    let agents = Mutex(AgentLeases())
    /// The last answer of `shutOutServers`, and the index of its documents.
    let listedShutOuts: Mutex<(index: UInt64, ids: [UInt64])> = Mutex((0, []))
    let restores: Mutex<Restores> = Mutex(Restores())
    public let peers: PeerDirectory
    /// Addresses given by the operator. The server searches there at the start and whenever other servers can't be reached.
    let joinAddresses: Mutex<[String]>
    let lookForFullDisks = Mutex<(began: Instant, task: Task<[FullDisk], Never>)?>(nil)
    /// What was wrong with the files in the data directory.
    let damageAtStart: String?
    let life: Mutex<Life>
    /// The terms of this server's own join token. Nil if the cluster had recorded them before this start.
    let joinTerms: JoinTerms?
    /// The newest generation in the data directory when it was opened.
    let newestGenerationAtStart: Generation?
    let isSupersededAtStart: Bool
    let formerMembersAtStart: [NodeID]
    let membersAtStart: [Member]
    public let lastIndexAtStart: LogIndex

    struct Life {
        /// Set while the log is empty and no cluster has been founded.
        var bootstrapper: Bootstrapper?
        /// True if the log was empty when this process started.
        var hasBegunEmpty: Bool = false
        /// Set until the storage thread takes it.
        var log: OpenedLog?
        var listener: PeerListener?
        /// Set from the start to the stop.
        var callers: (any CallerDirectory)?
        var datacenters: (any DatacenterAPI)?
        var peerings: (any PeeringAPI)?
        var threads: Threads?
        var tasks: [Task<Void, Never>] = []
        var isStopping = false
        /// True when this server is no longer a member. Its certificate is refused from then on.
        var hasLeft = false
        /// Runs at the stop, when the log is closed.
        var lastStep: (@Sendable () -> Void)?
        var returned: [Member] = []
        /// The addresses that this server has tried while its log was empty, also those from a cloud provider.
        var firstAddresses: [String] = []
        /// The servers that lead a second cluster at their former addresses.
        var oldMachines: [Member] = []
        var isOutlived: Bool = false
        var failedJobRounds: UInt64 = 0
        /// True while the data directory has a list of lost writes.
        var hasLostWrites: Bool = false
    }

    /// The threads that run once there is a log.
    struct Threads {
        var storage: WorkerThread
        var snapshots: WorkerThread
        var replica: WorkerThread
        var journal: WorkerThread
    }

    init(
        _ files: ServerFiles, settings: ServerSettings, security: TransportSecurity, pool: PeerPool,
        peers: PeerDirectory, generations: GenerationGate, clusters: ClusterGate, identities: IdentityGuard,
        loop: ReplicaLoop, logger: Logger
    ) {
        self.identity = LocalIdentity(
            nodeName: settings.nodeName, nodeUUID: files.nodeID.uuid, datacenter: settings.datacenter, role: .server,
            advertiseAddress: settings.advertiseAddress, serverPort: settings.serverPort, httpPort: settings.httpPort,
            dnsPort: settings.dnsPort)
        self.nodeID = files.nodeID
        self.settings = settings
        self.presentAuthority = Mutex(files.authority)
        let sealer = files.authority.sealer
        self.sealer = sealer
        self.nodeSealer = Sealer(files.credentials.key)
        self.tokenSecrets = TokenSecrets(sealer)
        self.security = security
        self.generations = generations
        self.clusters = clusters
        self.identities = identities
        self.loop = loop
        self.watches = loop.watches
        self.pool = pool
        self.peers = peers
        self.joinAddresses = Mutex(settings.join)
        self.joinTerms = files.terms
        self.formerMembersAtStart = files.log.recovery.restored.formerMembers
        self.membersAtStart = files.log.recovery.restored.newestConfiguration?.allMembers ?? []
        self.lastIndexAtStart = files.log.recovery.restored.lastIndex
        self.newestGenerationAtStart = files.generations.newest
        self.isSupersededAtStart = generations.successor != nil
        self.life = Mutex(Life(log: files.log))
        self.requests = RequestTracker(client: .random(in: 1 ... .max))
        self.logger = logger
        self.damageAtStart = files.log.recovery.findings.first
        if let error = files.unsaved {
            logger.warning(
                "the certificate could not be saved, but it is in use", metadata: ["error": "\(error)"])
        }
        let storageLoop = StorageLoop(
            directory: settings.dataDirectory, logger: logger, report: { loop.report($0) }, fatal: settings.fatal,
            hasLeader: {
                loop.published.withLock { $0.isLeader || SystemClock.now() < $0.lastLeaderContact + .seconds(2) }
            }, lastApplied: { loop.published.withLock { ($0.registry.appliedIndex, $0.registry.appliedTerm) } })
        self.storageLoop = storageLoop
        let journal = Journal(
            path: "\(ServerFiles.logDirectory(settings.dataDirectory))/journal.db", sealer: sealer,
            retention: settings.journalRetention, budget: settings.journalBudget, logger: logger)
        self.journal = journal
        self.snapshotLoop = SnapshotLoop(
            store: files.log.snapshots, journal: journal, logger: logger, report: { loop.report($0) },
            replaceLog: { meta, reply in storageLoop.inbox.post(.replaceLog(by: meta, reply: reply), always: true) })
    }

    /// Nil if access control is off.
    /// - Throws: while it is on and this server does not run.
    func callers() throws(ClusterError) -> (any CallerDirectory)? {
        guard self.settings.hasAccessControl else { return nil }
        guard let callers = self.life.withLock({ $0.callers }) else { throw .noLeader }
        return callers
    }

    /// The state as last published, even if it may not be shown yet.
    var registry: Registry { self.loop.published.withLock { $0.registry } }

    public var isLeader: Bool { self.loop.published.withLock { $0.isLeader } }

    public var leader: (member: Member, isSelf: Bool)? {
        let known = self.loop.published.withLock { $0.knownLeader(to: self.nodeID) }
        guard var known, !known.isSelf else { return known }
        // The leader may have moved since its address was written into the configuration.
        if let address = self.peers.address(of: known.member.id) { known.member.address = address }
        return known
    }
}

// MARK: - ServerAPI

extension Server: ServerAPI {
    public func waitForChange(
        of watches: [WatchKey], after index: LogIndex, timeout: Nanoseconds
    ) async throws(ClusterError) {
        try await self.router.waitForChange(of: watches, after: index, timeout: timeout)
    }

    public func waitForChange(
        of watches: [WatchKey], after index: LogIndex, timeout: Nanoseconds,
        completion: @escaping @Sendable (Result<Void, ClusterError>) -> Void
    ) -> @Sendable () -> Void {
        self.router.waitForChange(of: watches, after: index, timeout: timeout, completion: completion)
    }

    public func journal(_ query: JournalQuery) async throws(ClusterError) -> [JournalRow] {
        try await self.journal.rows(query)
    }

    public func renewSession(_ id: String) async throws(ClusterError) -> Bool {
        try await self.router.renewSession(id)
    }

    public func leaderAddress() async -> String {
        guard let leader = self.leader else { return "" }
        return leader.isSelf ? self.settings.address : leader.member.address
    }

    public func peerAddresses() async -> [String] {
        self.currentConfiguration.voters.map(\.address).sorted()
    }
}

extension Server: VersionSource {
    public func versions(_ query: VersionQuery) async throws -> VersionList { try await self.journal.versions(query) }
}
