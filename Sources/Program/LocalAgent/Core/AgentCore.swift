import ClusterAPI
import HealthChecks
import Protocol
import Units

/// Decides everything about this machine's services and checks: what is registered, which status the checks have, and what the
/// catalog must be told (see Consul's documentation, "Anti-entropy"). It is a value. It reads no clock and does no I/O.
///
/// The shell calls a function for each event and then carries out the returned directives in order. It calls `tick` at
/// `nextDeadline`. `now` must never decrease. These rules always hold:
///
/// - A change is applied and confirmed only after it is on the agent's disk.
/// - A caller gets an answer when the catalog has the change. From then on, every read on every node shows it. If no server
///   answers, the caller gets an answer after a short time, and the catalog gets the change later.
/// - A removal is stored until the catalog has removed the row.
/// - There is only one open request to the catalog at a time. So two writes of the same row can't overtake each other.
/// - The agent changes only rows that were registered here, and only while the catalog has this node under its name.
public struct AgentCore: Sendable {
    var settings: LocalAgentSettings
    var rows: LocalRows
    /// The generation rises with every change of `state`.
    public internal(set) var generation: UInt64 = 0
    public internal(set) var isRunning = false
    /// True once the stored registrations are loaded. Earlier requests wait for that.
    var hasStarted = false
    /// True once `stop` was called. The value can't be started again.
    var hasStopped = false

    var writes = Writes()
    var sync = Sync()
    var confirmations = Confirmations()
    var outputs = Outputs()
    /// The alias checks for services on this machine.
    var localAliases: Set<ByteKey> = []
    /// The file and line of each service of the configuration, by id.
    public var servicePlaces: [ByteKey: String] = [:]
    /// When to look again for services that were critical for too long, and whether the catalog still has this node.
    var nextLook = Instant.start

    var spread: SplitMix64
    var lastRun: UInt64 = 0
    private var lastRemoval: UInt64 = 0
    private var lastLife: UInt64 = 0
    private var publishedGeneration: UInt64 = 0
    var directives: [AgentDirective] = []

    public init(settings: LocalAgentSettings) {
        self.settings = settings.inRange()
        self.spread = SplitMix64(seed: settings.seed)
        var node = LogNode()
        node.id = settings.nodeUUID
        node.name = settings.nodeName
        node.address = settings.address
        node.datacenter = settings.datacenter
        node.taggedAddresses = settings.taggedAddresses
        node.meta = settings.nodeMeta
        self.rows = LocalRows(node: LocalNode(row: node))
    }

    // MARK: - The present state

    public var state: LocalState {
        var state: LocalState = .init(
            generation: self.generation, services: self.rows.services.shown, checks: self.rows.checks.shown)
        state.targets = self.rows.checks.targets
        state.checksRevision = self.rows.checks.revision
        return state
    }

    /// The number of rows that differ from the catalog, including the node's own row and unfinished removals.
    public var outOfSync: Int { self.rows.outOfSync }

    /// True if the catalog has everything, and each check that was restored at the start has run.
    public var isSettled: Bool {
        self.sync.fullSyncs > 0 && self.outOfSync == 0 && !self.rows.checks.values.contains { $0.awaitsResult }
    }

    /// The latest time for the next call of `tick`. Nil if nothing depends on time.
    public var nextDeadline: Instant? {
        guard self.isRunning else { return nil }
        var deadline = self.nextLook
        if case .none = self.sync.exchange { deadline = min(deadline, self.sync.wakeAt) }
        if let round = self.outputs.nextRound { deadline = min(deadline, round) }
        if let end = self.confirmationDeadline { deadline = min(deadline, end) }
        return deadline
    }

    // MARK: - Time

    /// Does what is due.
    /// - Parameter isInCatalog: see `NodeAPI.isInCatalog`.
    public mutating func tick(isInCatalog: Bool, at now: Instant) -> [AgentDirective] {
        guard self.isRunning else { return [] }
        if now >= self.nextLook {
            self.nextLook = now + self.settings.reapInterval
            self.noticeLoss(isInCatalog: isInCatalog, at: now)
            self.lookForOverdueServices(at: now)
            self.retryReports(at: now)
        }
        if let round = self.outputs.nextRound, now >= round { self.beginOutputRound(at: now) }
        self.endOverdueConfirmations(at: now)
        return self.settle(at: now)
    }

    /// Ends the checks and the synchronization. All registrations remain, here and in the catalog. Requests that wait for the disk
    /// are still written.
    public mutating func stop(at now: Instant) -> [AgentDirective] {
        self.isRunning = false
        self.hasStopped = true
        if !self.hasStarted { self.refuseAllRequests() }
        for (id, check) in self.rows.checks.sorted(by: { $0.key < $1.key }) where check.hasRunner {
            self.rows.checks[id]?.hasRunner = false
            self.directives.append(.stopCheck(id: check.row.id))
        }
        // Renewals are not synced, and older versions don't read them.
        for (id, check) in self.rows.checks where check.report != check.storedReport { self.writes.reports.insert(id) }
        self.refuseAllConfirmations()
        return self.settle(at: now)
    }

    // MARK: - Used by all parts

    /// Called at the end of each event. Starts what has become possible, and returns all directives.
    mutating func settle(at now: Instant) -> [AgentDirective] {
        self.continueWriting(at: now)
        self.continueSync(at: now)
        if self.generation != self.publishedGeneration {
            self.publishedGeneration = self.generation
            self.directives.append(.publish)
        }
        let directives = self.directives
        self.directives = []
        return directives
    }

    /// Call this after a change of anything that `state` contains.
    mutating func stateChanged(at now: Instant) {
        self.settleAliases(at: now)
        self.generation += 1
    }

    /// The mark for a service or check with a new id.
    mutating func newMark() -> SyncMark {
        self.lastLife += 1
        return SyncMark(life: self.lastLife)
    }

    mutating func noteRemoval(_ key: RowKey) {
        self.lastRemoval += 1
        self.forgetRemoval(key)
        self.rows.removals[key] = self.lastRemoval
    }

    mutating func forgetRemoval(_ key: RowKey) {
        self.rows.removals[key] = nil
        self.rows.finishedRemovals.remove(key)
        self.rows.repeatedRemovals.remove(key)
        self.rows.refusedRemovals.remove(key)
        self.rows.doubtedRemovals[key] = nil
        self.rows.removalOwners[key] = nil
    }

    mutating func answer(_ token: UInt64?, _ error: LocalAgentError? = nil) {
        if let token { self.directives.append(.answer(token: token, error)) }
    }

    mutating func trace(_ event: AgentEvent) { self.directives.append(.trace(event)) }
}

// MARK: - Settings that a reload can change

extension AgentCore {
    /// Sets the node's metadata in the catalog. It includes the keys that Consul itself writes.
    public mutating func setNodeMeta(_ meta: [String: String], at now: Instant) -> [AgentDirective] {
        if self.rows.node.row.meta != meta {
            self.rows.node.row.meta = meta
            self.rows.node.mark.changed()
            self.sync.isWoken = true
        }
        return self.settle(at: now)
    }

    /// Restarts the checks that may use TLS with these credentials. They keep their status until their next result.
    public mutating func setProbeCredentials(_ credentials: ProbeCredentials?, at now: Instant) -> [AgentDirective] {
        if self.settings.probeCredentials == credentials { return [] }
        self.settings.probeCredentials = credentials
        guard self.isRunning else { return [] }
        for key in self.rows.checks.keys.sorted() {
            guard var check = self.rows.checks[key], check.hasRunner,
                let plan = try? check.definition.polledPlan(self.settings), plan.kind.mayUseTLS
            else { continue }
            self.run(&check, remaining: .zero)
            self.rows.checks[key] = check
        }
        return self.settle(at: now)
    }

    /// Takes effect with the next result of each check.
    public mutating func setDiscardsCheckOutput(_ discards: Bool) { self.settings.discardsCheckOutput = discards }
}
