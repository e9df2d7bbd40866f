import Certificates
import ClusterAPI
import Logging
import Synchronization
import Threads
import Units

/// Keeps the leaf certificates of this machine's services and the roots of the mesh. It requests them from servers, renews them
/// in time, and saves them on disk, so that they survive a restart without any server. It creates each leaf's private key
/// itself and gives it only to the service's own proxy. It does nothing until someone asks for the first certificate.
public actor MeshCertificateManager: MeshCredentials {
    /// The state of one service.
    struct Entry {
        var cached: CachedLeaf?
        /// The value is taken from a counter that increases with each use of any entry.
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
        /// The token of the last client that has asked over HTTP, and when it did.
        var client: (token: String, askedAt: UnixSeconds)?
        /// True if the service is not registered here, or no longer. Such a leaf is not saved.
        var isUnregistered = false
        /// When a proxy last asked for the leaf without a registration of the service. Only a terminating gateway may do so.
        var representedAt: UnixSeconds?
    }

    let servers: any MeshQuestions
    let store: any MeshStore
    /// Saved leaves of another datacenter are from before its renaming. Nil takes all as they are.
    let datacenter: String?
    /// Returns whether this agent has registered a service or a proxy for it.
    let isRegistered: @Sendable (String) async -> Bool
    /// A terminating gateway represents other services. Only the servers know which ones, so it may ask for any.
    let hasTerminatingGateway: @Sendable () async -> Bool
    let clock: @Sendable () -> UnixSeconds
    let surroundings: ClusterSurroundings
    let logger: Logger

    var entries: [String: Entry] = [:]
    var cached: MeshRoots? { didSet { self.publishRoots() } }
    /// `cached`, once the manager follows the roots. Each authorization reads it, so it must not queue for the actor.
    private let followedRoots: Mutex<MeshRoots?> = Mutex(nil)
    /// Why the last request for the roots failed.
    var rootsError: ClusterError?
    /// The index of the newest leaf.
    var lastIndex: UInt64 = 0
    private var lastUse: UInt64 = 0
    /// The calls that wait for the leaf of each service. A new leaf wakes only its own, because there may be thousands.
    private(set) var waiting: [String: (count: Int, waiters: Waiters)] = [:]
    /// Why a service has no new leaf, as the log has said it. It outlives the entries, because clients ask again and again.
    var warnings: [String: String] = [:]
    private var hasWarnedOfLimit = false
    /// The number of registered services' entries at which the next new one looks for services that have left.
    private var nextSweep: Int = 0
    private var following: Task<Void, Never>?
    /// Runs only while there are entries, so that an agent without services in the mesh does not wake up for it.
    var renewing: Task<Void, Never>?
    private var isStopped = false
    var isUnsaved = false
    var saving: Task<Void, Never>?
    private static let mostWaiters: Int = 10_000
    /// The calls that wait for the roots.
    private let waiters = Waiters(atMost: MeshCertificateManager.mostWaiters)

    /// The maximum number of leaves. Beyond it, the least recently used one is removed.
    let mostLeaves: Int
    /// An agent accepts 4,096 services, and a terminating gateway represents 400. The leaves must fit into the 16 MiB of `MeshFile`.
    public static let usualMostLeaves: Int = 5_000
    /// How many of the leaves may belong to services that are not registered here. These never displace the others.
    var mostUnregistered: Int { max(1, min(128, self.mostLeaves / 4)) }
    /// After this many failures in a row, which take 3 to 6 s, a failure is more than the delay of a new registration.
    static let timeLimit = 6
    /// The maximum number of simultaneous requests for leaves.
    static let mostAsked = 8

    public init(
        store: any MeshStore, isRegistered: @escaping @Sendable (String) async -> Bool,
        hasTerminatingGateway: @escaping @Sendable () async -> Bool = { false }, logger: Logger,
        servers: any MeshQuestions, datacenter: String? = nil
    ) {
        self.init(
            store: store, isRegistered: isRegistered, hasTerminatingGateway: hasTerminatingGateway, clock: { .now() },
            surroundings: .process, logger: logger,
            servers: servers, datacenter: datacenter)
    }

    public init(
        store: any MeshStore, isRegistered: @escaping @Sendable (String) async -> Bool,
        hasTerminatingGateway: @escaping @Sendable () async -> Bool = { false },
        clock: @escaping @Sendable () -> UnixSeconds, surroundings: ClusterSurroundings,
        mostLeaves: Int = MeshCertificateManager.usualMostLeaves,
        logger: Logger, servers: any MeshQuestions, datacenter: String? = nil
    ) {
        self.datacenter = datacenter
        self.store = store
        self.mostLeaves = mostLeaves
        self.isRegistered = isRegistered
        self.hasTerminatingGateway = hasTerminatingGateway
        self.clock = clock
        self.surroundings = surroundings
        self.logger = logger
        self.servers = servers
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

    /// Called at each use. From the first one on, the manager follows the roots.
    func beUsed() {
        guard self.following == nil, !self.isStopped else { return }
        self.following = Task { [weak self] in await self?.followRoots() }
        self.publishRoots()
    }

    private func publishRoots() {
        let roots: MeshRoots? = self.following == nil ? nil : self.cached
        self.followedRoots.withLock { $0 = roots }
    }

    private nonisolated func readyRoots(after index: UInt64) -> MeshRoots? {
        self.followedRoots.withLock { index == 0 || $0?.index != index ? $0 : nil }
    }

    /// The cluster has begun another history, and may have another CA. The manager asks for the roots without an index, and
    /// repeats failed requests for leaves at once.
    public func startAnew() {
        for name in self.entries.keys {
            self.entries[name]?.failures = 0
            self.entries[name]?.nextAttempt = .start
        }
        guard let following = self.following else { return }
        following.cancel()
        self.following = nil
        self.beUsed()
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
        let isOwn: Bool = await self.isRegistered(name)
        if !isOwn, await !self.hasTerminatingGateway() { throw Self.unknown(service) }
        return try await self.leaf(name, isOwn ? .proxy : .gateway, after: index, timeout: timeout)
    }

    public func leaf(
        of service: String, token: String, after index: UInt64, timeout: Nanoseconds
    ) async throws(ClusterError) -> MeshLeaf {
        let name = service.asciiLowercased
        let isRegistered: Bool = await self.isServed(name)
        return try await self.clientLeaf(name, token: token, isRegistered: isRegistered, after: index, timeout: timeout)
    }

    /// Enters the actor only once for a registered service.
    public nonisolated func readyLeaf(
        of service: String, token: String, after index: UInt64
    ) async throws(ClusterError) -> MeshLeaf? {
        let name: String = service.asciiLowercased
        let isOwn: Bool = await self.isRegistered(name)
        return try await self.cachedLeaf(name, token: token, isOwn: isOwn, after: index)
    }

    private func cachedLeaf(
        _ name: String, token: String, isOwn: Bool, after index: UInt64
    ) async throws(ClusterError) -> MeshLeaf? {
        let isRegistered: Bool = await self.isServed(name, isOwn: isOwn)
        guard let leaf = self.valid(name), index == 0 || leaf.index != index else { return nil }
        return try await self.clientLeaf(name, token: token, isRegistered: isRegistered, after: index, timeout: .zero)
    }

    private func clientLeaf(
        _ name: String, token: String, isRegistered: Bool, after index: UInt64, timeout: Nanoseconds
    ) async throws(ClusterError) -> MeshLeaf {
        if let entry = self.entries[name], entry.client?.token != token, case .refused? = entry.error {
            // The servers have not refused this token yet.
            self.entries[name]?.failures = 0
            self.entries[name]?.nextAttempt = .start
        }
        self.entries[name]?.client = (token, self.clock())
        self.note(name, isRegistered: isRegistered)
        return try await self.leaf(
            name, .client(token: token, isRegistered: isRegistered), after: index, timeout: timeout)
    }

    private enum Asker: Equatable {
        case proxy
        /// A terminating gateway asks for a service that is not registered here.
        case gateway
        case client(token: String, isRegistered: Bool)
    }

    private func leaf(
        _ name: String, _ asker: Asker, after index: UInt64, timeout: Nanoseconds
    ) async throws(ClusterError) -> MeshLeaf {
        self.beUsed()
        let (token, isRegistered): (String?, Bool) =
            if case .client(let token, let isRegistered) = asker { (token, isRegistered) } else { (nil, true) }
        let waiters: Waiters = self.waiting[name]?.waiters ?? Waiters(atMost: Self.mostWaiters)
        self.waiting[name, default: (0, waiters)].count += 1
        defer { self.waiting[name] = self.waiting[name].flatMap { $0.count > 1 ? ($0.count - 1, waiters) : nil } }
        if token == nil { self.note(name, isRegistered: true) }
        let deadline = self.surroundings.now() + timeout
        if self.entries[name] == nil { await self.sweepIfDue() }
        while true {
            guard self.use(name, isRegistered: isRegistered) else {
                throw .refused(
                    .tooMany,
                    "this agent has no room for more certificates of services that are not registered with it: "
                        + "register \"\(name)\", or try again later")
            }
            if let token {
                let client = (self.entries[name]?.client?.token ?? token, self.clock())
                self.entries[name]?.client = client
            } else {
                self.entries[name]?.representedAt = asker == .gateway ? self.clock() : nil
            }
            let leaf = self.valid(name)
            if let leaf, index == 0 || leaf.index != index { return leaf }
            let error = self.entries[name]?.error
            let left = deadline.since(self.surroundings.now())
            if left == .zero || self.isStopped || Task.isCancelled || (leaf == nil && self.isHopeless(name)) {
                if let leaf { return leaf }
                if self.entries[name]?.cached == nil, self.entries[name]?.isAsked == false { self.entries[name] = nil }
                throw error ?? (self.isStopped ? .shuttingDown : .noServers)
            }
            self.askForDue()
            await self.waitForChange(left, among: waiters)
            // Without this, a call for a service that is gone would create its entry again and again.
            guard token == nil, self.entries[name] == nil else { continue }
            if await !(asker == .gateway ? self.hasTerminatingGateway() : self.isRegistered(name)) {
                throw Self.unknown(name)
            }
        }
    }

    private static func unknown(_ service: String) -> ClusterError {
        .refused(.notFound, "no service \"\(service)\" is registered with this agent")
    }

    public nonisolated func roots(after index: UInt64, timeout: Nanoseconds) async throws(ClusterError) -> MeshRoots {
        if let roots = self.readyRoots(after: index) { return roots }
        return try await self.waitForRoots(after: index, timeout: timeout)
    }

    private func waitForRoots(after index: UInt64, timeout: Nanoseconds) async throws(ClusterError) -> MeshRoots {
        self.beUsed()
        let deadline = self.surroundings.now() + timeout
        while true {
            if let cached, index == 0 || cached.index != index { return cached }
            let left = deadline.since(self.surroundings.now())
            if left == .zero || self.isStopped || Task.isCancelled {
                if let cached { return cached }
                throw self.isStopped ? .shuttingDown : self.rootsError ?? .noServers
            }
            await self.waitForChange(left, among: self.waiters)
        }
    }

    public nonisolated func isThere(_ service: String?, after index: UInt64) async -> Bool {
        if service == nil, self.readyRoots(after: index) != nil { return true }
        return await self.isCached(service, after: index)
    }

    private func isCached(_ service: String?, after index: UInt64) -> Bool {
        let found = service.map { self.valid($0.asciiLowercased)?.index } ?? self.cached?.index
        return found.map { index == 0 || $0 != index } ?? false
    }

    public func certificates() async -> [CertificateTimes] {
        let roots = (self.cached?.roots ?? []).map {
            CertificateTimes(kind: .root, name: $0.name, notBefore: $0.notBefore, notAfter: $0.notAfter)
        }
        let leaves = self.entries.values.compactMap(\.cached?.leaf).sorted { $0.service < $1.service }.map {
            CertificateTimes(kind: .leaf, name: $0.service, notBefore: $0.notBefore, notAfter: $0.notAfter)
        }
        return roots + leaves
    }

    // MARK: - Entries

    /// Nil if there is no leaf or it has expired.
    func valid(_ name: String) -> MeshLeaf? {
        guard let leaf = self.entries[name]?.cached?.leaf, self.clock() < leaf.notAfter else { return nil }
        return leaf
    }

    /// Returns whether the service is registered here, or a terminating gateway has asked for its leaf.
    /// - Parameter time: a gateway counts only if it still waits, or has asked since then.
    func isServed(_ name: String, since time: UnixSeconds = UnixSeconds(.min)) async -> Bool {
        let isOwn: Bool = await self.isRegistered(name)
        return await self.isServed(name, isOwn: isOwn, since: time)
    }

    private func isServed(_ name: String, isOwn: Bool, since time: UnixSeconds = UnixSeconds(.min)) async -> Bool {
        if isOwn {
            self.entries[name]?.representedAt = nil
            return true
        }
        guard await self.hasTerminatingGateway(), let asked = self.entries[name]?.representedAt else { return false }
        return asked >= time || self.waiting[name] != nil
    }

    /// The file has only the leaves of registered services, so it must follow a change.
    func note(_ name: String, isRegistered: Bool) {
        guard let entry = self.entries[name], entry.isUnregistered == isRegistered else { return }
        self.entries[name]?.isUnregistered = !isRegistered
        if entry.cached != nil { self.save() }
    }

    /// Sweeps when the entries have doubled, so that the cost for each stays the same.
    private func sweepIfDue() async {
        let registered: Int = self.entries.values.count { !$0.isUnregistered }
        if registered >= min(self.nextSweep, self.mostLeaves) { await self.sweep() }
    }

    /// Finds the services that have left. Their leaves give way first, and the newest stay for a service that comes back in
    /// an outage.
    func sweep() async {
        let names: [String] = self.entries.filter { !$0.value.isUnregistered }.keys.sorted()
        self.nextSweep = 2 * names.count + 8
        for name in names {
            if await !self.isServed(name), self.waiting[name] == nil { self.note(name, isRegistered: false) }
        }
        let unregistered = self.entries.filter(\.value.isUnregistered)
        self.nextSweep = 2 * (self.entries.count - unregistered.count) + 8
        let idle = unregistered.filter { self.waiting[$0.key] == nil }.sorted { $0.value.lastUse < $1.value.lastUse }
        for (name, _) in idle.prefix(max(0, unregistered.count - self.mostUnregistered)) { self.entries[name] = nil }
    }

    /// - Returns: false if there is no room for the entry of a service that is not registered here.
    @discardableResult
    func use(_ name: String, isRegistered: Bool = true) -> Bool {
        self.lastUse += 1
        if self.entries[name] != nil {
            self.entries[name]?.lastUse = self.lastUse
            return true
        }
        guard self.makeRoom(isRegistered: isRegistered) else { return false }
        self.entries[name] = Entry(lastUse: self.lastUse, isUnregistered: !isRegistered)
        self.startRenewing()
        return true
    }

    private func makeRoom(isRegistered: Bool) -> Bool {
        let unregistered = self.entries.filter(\.value.isUnregistered)
        guard self.entries.count >= self.mostLeaves || !isRegistered && unregistered.count >= self.mostUnregistered
        else {
            return true
        }
        var candidates = unregistered.filter { self.waiting[$0.key] == nil }
        if candidates.isEmpty, isRegistered { candidates = unregistered.isEmpty ? self.entries : unregistered }
        guard let oldest = candidates.min(by: { $0.value.lastUse < $1.value.lastUse }) else { return false }
        self.entries[oldest.key] = nil
        if !oldest.value.isUnregistered, !self.hasWarnedOfLimit {
            self.hasWarnedOfLimit = true
            self.logger.warning(
                "this agent has more services in the mesh than it keeps certificates: move some to other agents",
                metadata: ["limit": "\(self.mostLeaves)"])
        }
        return true
    }

    /// True if the servers have refused the request for several seconds. Even a service that was registered just now
    /// would be in the catalog by then.
    private func isHopeless(_ name: String) -> Bool {
        guard let entry = self.entries[name], case .refused(let kind, _)? = entry.error else { return false }
        return kind.blamesRequest && entry.failures >= Self.timeLimit
    }

    // MARK: - Waiting

    /// Returns when the leaf or the roots have changed, a request has failed, or the time is over.
    private func waitForChange(_ time: Nanoseconds, among waiters: Waiters) async {
        if Task.isCancelled || self.isStopped { return }
        let surroundings = self.surroundings
        await waiters.wait(time) { try await surroundings.pause($0) }
    }

    func wake(_ name: String) { self.waiting[name]?.waiters.wakeAll() }

    func wakeAll() {
        self.waiters.wakeAll()
        for name in self.waiting.keys { self.wake(name) }
    }
}
