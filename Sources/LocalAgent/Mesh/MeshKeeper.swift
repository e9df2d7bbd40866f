import Certificates
import Cluster
import Logging
import Protocol
import Units

/// Keeps the leaf certificates of this machine's services and the roots of the mesh. It requests them from servers, renews them
/// in time, and saves them on disk, so that they survive a restart without any server. It creates each leaf's private key
/// itself and gives it only to the service's own proxy. It does nothing until someone asks for the first certificate.
public actor MeshKeeper: MeshCredentials {
    /// Sends a request to a server, together with this node's name.
    public typealias Ask = @Sendable (PeerHTTPRequest, Nanoseconds) async throws(ClusterError) -> PeerHTTPResponse

    /// The state of one service.
    struct Entry {
        var kept: KeptLeaf?
        /// Taken from a counter that increases with each use of any entry.
        var lastUse: UInt64
        var isAsked = false
        var failures = 0
        var nextAttempt = Instant.start
        var error: ClusterError?
        var lastWarning: UnixSeconds?
        /// The host names that clients from outside the mesh expect in the leaf.
        var names: [String] = []
        /// How many leaves arrived without some of these names.
        var shortages = 0
    }

    let ask: Ask
    let store: any MeshStore
    /// Returns whether this agent has registered a service or a proxy for it.
    let isRegistered: @Sendable (String) async -> Bool
    let clock: @Sendable () -> UnixSeconds
    let surroundings: ClusterSurroundings
    let logger: Logger

    var entries: [String: Entry] = [:]
    var kept: MeshRoots?
    /// The index of the newest leaf.
    var lastIndex: UInt64 = 0
    private var lastUse: UInt64 = 0
    private var following: Task<Void, Never>?
    /// Runs only while there are entries, so that an agent without services in the mesh does not wake up for it.
    var renewing: Task<Void, Never>?
    private var isStopped = false
    var isUnsaved = false
    var saving: Task<Void, Never>?
    private let waiters = Waiters(atMost: 10_000)

    /// The maximum number of leaves. Beyond it, the least recently used one is removed.
    let mostLeaves: Int
    /// The maximum number of simultaneous requests for leaves.
    static let mostAsked = 8

    public init(
        store: any MeshStore, isRegistered: @escaping @Sendable (String) async -> Bool, logger: Logger,
        ask: @escaping Ask
    ) {
        self.init(
            store: store, isRegistered: isRegistered, clock: { .now() }, surroundings: .process, logger: logger,
            ask: ask)
    }

    package init(
        store: any MeshStore, isRegistered: @escaping @Sendable (String) async -> Bool,
        clock: @escaping @Sendable () -> UnixSeconds, surroundings: ClusterSurroundings, mostLeaves: Int = 512,
        logger: Logger, ask: @escaping Ask
    ) {
        self.store = store
        self.mostLeaves = mostLeaves
        self.isRegistered = isRegistered
        self.clock = clock
        self.surroundings = surroundings
        self.logger = logger
        self.ask = ask
    }

    /// Reads the saved certificates. If they can't be read, this is logged, and new ones are requested.
    public func start() async {
        do {
            if let bytes = try await self.store.load() { self.restore(bytes) }
        } catch {
            self.logger.warning(
                "the saved mesh certificates can't be used: requesting new ones", metadata: ["reason": "\(error)"])
        }
        guard !self.entries.isEmpty else { return }
        self.beUsed()
        self.startRenewing()
    }

    /// The saved certificates stay on disk.
    public func stop() async {
        self.isStopped = true
        let loops = [self.following, self.renewing].compactMap { $0 }
        for loop in loops { loop.cancel() }
        self.wakeAll()
        for loop in loops { await loop.value }
        await self.saving?.value
    }

    /// Called at each use. From the first one on, the keeper follows the roots.
    func beUsed() {
        guard self.following == nil, !self.isStopped else { return }
        self.following = Task { [weak self] in await self?.followRoots() }
    }

    private func startRenewing() {
        guard self.renewing == nil, !self.isStopped else { return }
        self.renewing = Task { [weak self] in await self?.renewInTime() }
    }

    // MARK: - MeshCredentials

    public func leaf(
        of service: String, after index: UInt64, timeout: Nanoseconds
    ) async throws(ClusterError) -> MeshLeaf {
        let name = service.asciiLowercased
        guard await self.isRegistered(name) else {
            throw .refused(
                status: 404,
                text: "no service \"\(service)\" is registered with this agent: only its own services get a certificate"
            )
        }
        self.beUsed()
        let deadline = self.surroundings.now() + timeout
        while true {
            self.use(name)
            let leaf = self.valid(name)
            if let leaf, index == 0 || leaf.index != index { return leaf }
            let error = self.entries[name]?.error
            let left = deadline.since(self.surroundings.now())
            if left == .zero || self.isStopped || Task.isCancelled || (leaf == nil && self.isHopeless(name)) {
                if let leaf { return leaf }
                if self.entries[name]?.kept == nil, self.entries[name]?.isAsked == false { self.entries[name] = nil }
                throw error ?? (self.isStopped ? .shuttingDown : .noServers)
            }
            self.askForDue()
            await self.waitForChange(left)
        }
    }

    public func roots(after index: UInt64, timeout: Nanoseconds) async throws(ClusterError) -> MeshRoots {
        self.beUsed()
        let deadline = self.surroundings.now() + timeout
        while true {
            if let kept, index == 0 || kept.index != index { return kept }
            let left = deadline.since(self.surroundings.now())
            if left == .zero || self.isStopped || Task.isCancelled {
                if let kept { return kept }
                throw self.isStopped ? .shuttingDown : .noServers
            }
            await self.waitForChange(left)
        }
    }

    public func isThere(_ service: String?, after index: UInt64) async -> Bool {
        let found = service.map { self.valid($0.asciiLowercased)?.index } ?? self.kept?.index
        return found.map { index == 0 || $0 != index } ?? false
    }

    public func certificates() async -> [CertificateTimes] {
        let roots = (self.kept?.roots ?? []).map {
            CertificateTimes(kind: .root, name: $0.name, notBefore: $0.notBefore, notAfter: $0.notAfter)
        }
        let leaves = self.entries.values.compactMap(\.kept?.leaf).sorted { $0.service < $1.service }.map {
            CertificateTimes(kind: .leaf, name: $0.service, notBefore: $0.notBefore, notAfter: $0.notAfter)
        }
        return roots + leaves
    }

    // MARK: - Entries

    /// Nil if there is no leaf or it has expired.
    func valid(_ name: String) -> MeshLeaf? {
        guard let leaf = self.entries[name]?.kept?.leaf, self.clock() < leaf.notAfter else { return nil }
        return leaf
    }

    func use(_ name: String) {
        self.lastUse += 1
        if self.entries[name] != nil {
            self.entries[name]?.lastUse = self.lastUse
            return
        }
        if self.entries.count >= self.mostLeaves,
            let oldest = self.entries.min(by: { $0.value.lastUse < $1.value.lastUse })
        {
            self.entries[oldest.key] = nil
        }
        self.entries[name] = Entry(lastUse: self.lastUse)
        self.startRenewing()
    }

    /// True if the servers have refused the request for several seconds. Even a service that was registered just now
    /// would be in the catalog by then.
    private func isHopeless(_ name: String) -> Bool {
        guard let entry = self.entries[name], case .refused(let status, _)? = entry.error else { return false }
        return status < 500 && entry.failures >= 6
    }

    // MARK: - Waiting

    /// Returns when a leaf or the roots have changed, a request has failed, or the time is over.
    private func waitForChange(_ time: Nanoseconds) async {
        if Task.isCancelled || self.isStopped { return }
        let surroundings = self.surroundings
        await self.waiters.wait(time) { try await surroundings.pause($0) }
    }

    func wakeAll() { self.waiters.wakeAll() }
}
