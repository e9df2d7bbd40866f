import ClusterAPI
import Protocol
import Units

// Synchronization with the catalog. Changes are written at once. In addition, a full sync compares all rows about once a minute.

extension AgentCore {
    struct Sync: Sendable {
        /// The open request to the catalog.
        var exchange = Exchange.none
        /// True if something may be due. Then all rows are checked.
        var isWoken = true
        /// When to check all rows again if nothing happens before.
        var wakeAt = Instant.start
        var nextFullSync = Instant.start
        var fullSyncs: UInt64 = 0
        /// See `CatalogNode.intervalFactor`.
        var intervalFactor: UInt64 = 1
        /// True from a change of the history until the next read of the catalog begins.
        var isOutdated: Bool = false
        /// True from then until such a read has succeeded.
        var readsNewHistory: Bool = false
        /// True if the next write depends on what others have done to this node's rows.
        var readsFirst: Bool = false
        /// True if the open read is such a one.
        var isReadingFirst: Bool = false
        /// The rows that were registered again during the open read. Its result is too old to confirm them.
        var rewritten: Set<RowKey> = []
        /// Until this time, a write of this agent's previous process may still reach the catalog. The next full sync
        /// after that time corrects its effects and sets this to nil.
        var lateWritesEnd: Instant?
        /// The earliest time for the next write after a failed one, and the number of failures in a row.
        var retryAt: Instant?
        var failures: Int = 0
        /// True if the catalog has refused a write since the last full sync.
        var wasRefused = false
        /// Set if the catalog has another node with this node's name. That node keeps the name until its agent is gone.
        var nameTaken: NameTaken?
        /// True from a full sync that has found such a node until this node is written, or a refusal is handled.
        var sawNameTaken = false
        /// How many times in a row the catalog did not have this node.
        var lossesSeen = 0
        /// True once a writer with limited rights has asked for a change, or a server has denied a write.
        var hasMetAccessControl = false
        /// The catalog's checks at the start, until they are registered here. See `LocalAgentSettings.inheritsStatuses`.
        var inherited: [ByteKey: LogCheck] = [:]
    }

    enum Exchange: Sendable {
        case none
        /// A full sync is reading this node's rows.
        case reading
        case writing(Write)
        /// The catalog has refused a write. This read shows whether another node has this node's name.
        case readingOwner(Write, refusals: [Refusal])
    }

    /// Commands for the catalog. They are written in batches.
    struct Write: Sendable {
        var batch: [CatalogCommand] = []
        var rest: ArraySlice<CatalogCommand>
        var isFullSync: Bool
        /// The parts of a denied batch that need no token. They are the next batch.
        var again: [CatalogCommand] = []
    }

    struct Refusal: Sendable {
        var command: CatalogCommand
        var reason: String
        /// True if a server has refused the whole batch because of its token.
        var isDenied = false
    }

    struct NameTaken: Sendable {
        var since: Instant
        var reason: String
        /// False after a write without an answer, because that write may have succeeded.
        var isCertain = true
        var isLogged: Bool = false

        /// A node that replaces a dead one gets the name within this time, and needs no advice.
        static let patience: Nanoseconds = .seconds(6)
    }

    // MARK: - What is due

    /// Starts the next request to the catalog if one is due. Otherwise sets the time of the next check.
    mutating func continueSync(at now: Instant) {
        guard self.isRunning, case .none = self.sync.exchange else { return }
        guard self.sync.isWoken || now >= self.sync.wakeAt else { return }
        self.sync.isWoken = false
        if self.sync.isOutdated {
            (self.sync.isOutdated, self.sync.readsNewHistory, self.sync.nextFullSync) = (false, true, now)
        }
        let mustRead: Bool = self.sync.readsFirst && self.sync.fullSyncs > 0 && now >= self.sync.retryAt ?? now
        if now >= self.sync.nextFullSync || mustRead {
            (self.sync.isReadingFirst, self.sync.rewritten) = (self.sync.readsFirst, [])
            (self.sync.exchange, self.sync.readsFirst) = (.reading, false)
            self.confirmations.asked(at: now)
            self.directives.append(.readCatalog)
            return
        }
        var wakeAt = self.settleOutputs(at: now) ?? self.sync.nextFullSync
        if self.sync.fullSyncs > 0, self.rows.hasDue {
            guard let retryAt = self.sync.retryAt, retryAt > now else {
                return self.write(Write(rest: self.rows.commands()[...], isFullSync: false), at: now)
            }
            wakeAt = min(wakeAt, retryAt)
        }
        self.sync.wakeAt = min(wakeAt, self.sync.nextFullSync)
    }

    /// Outputs that the servers have not accepted in time are written to the catalog.
    /// - Returns: when the next such output is due.
    private mutating func settleOutputs(at now: Instant) -> Instant? {
        while let next = self.rows.checks.nextOutput {
            if next.dueAt > now { return next.dueAt }
            self.rows.checks[next.id]?.outputDueAt = nil
            self.rows.checks[next.id]?.mark.changed()
        }
        return nil
    }

    /// Tries again soon, because a caller waits and the servers may be back.
    mutating func hurrySync(at now: Instant) {
        let soon = now + self.settings.retryMinimum
        if let retryAt = self.sync.retryAt { self.sync.retryAt = min(retryAt, soon) }
        if self.sync.fullSyncs == 0 { self.sync.nextFullSync = min(self.sync.nextFullSync, soon) }
        self.sync.isWoken = true
    }

    /// Starts a full sync if the catalog has lost this node. Shortly after the node was written, `isInCatalog` may still be false.
    mutating func noticeLoss(isInCatalog: Bool, at now: Instant) {
        if !isInCatalog { self.rows.node.holdsName = false }
        self.sync.lossesSeen = self.rows.node.mark.isSynced && !isInCatalog ? self.sync.lossesSeen + 1 : 0
        guard self.sync.lossesSeen > 3 else { return }
        self.sync.lossesSeen = 0
        self.sync.nextFullSync = now
        self.sync.isWoken = true
    }

    // MARK: - Reading

    /// The result of `.readCatalog`.
    /// - Parameter found: nil if the catalog does not have this node.
    public mutating func catalogRead(_ found: CatalogNode?, at now: Instant) -> [AgentDirective] {
        // Another node's rows will be deleted when it loses the name. So all rows of this node count as missing.
        let isAnother = found.map { self.rows.node.isAnother($0, inherits: self.settings.inheritsStatuses) } ?? false
        switch self.sync.exchange {
        case .reading:
            self.confirmations.answered()
            if !isAnother { self.sync.nameTaken = nil }
            self.sync.sawNameTaken = isAnother
            if let end = self.sync.lateWritesEnd, now >= end {
                self.sync.lateWritesEnd = nil
                self.rows.repeatedRemovals = []
            }
            self.sync.readsNewHistory = false
            if self.settings.inheritsStatuses, self.sync.fullSyncs == 0, !isAnother {
                for row in found?.checks ?? [] where self.rows.checks[ByteKey(row.id)] == nil {
                    self.sync.inherited[ByteKey(row.id)] = row
                }
            } else if !isAnother, let found {
                // The catalog may have rows that Consul's agent no longer had. The second sync knows those of the configuration.
                self.removeForgotten(in: found, all: self.settings.inheritsStatuses && self.sync.fullSyncs == 1)
            }
            self.rows.settleDoubts(with: isAnother ? nil : found)
            self.compare(with: isAnother ? nil : found, at: now)
            self.sync.fullSyncs += 1
            self.sync.intervalFactor = found?.intervalFactor ?? 1
            self.sync.wasRefused = false
            self.sync.failures = 0
            self.write(Write(rest: self.rows.commands()[...], isFullSync: true), at: now)
        case .readingOwner(var write, var refusals):
            if !isAnother {
                self.forgive(&refusals, withoutServiceIn: found)
                write.again = Self.takeTokenless(from: &refusals, catalog: found)
            }
            self.handle(refusals, of: write, nameIsTaken: isAnother, at: now)
        case .none, .writing: break
        }
        return self.settle(at: now)
    }

    /// Call this if `.readCatalog` has failed.
    public mutating func catalogNotRead(_ reason: String, at now: Instant) -> [AgentDirective] {
        switch self.sync.exchange {
        case .reading:
            self.trace(.catalogNotRead(reason: reason))
            if self.sync.isReadingFirst {
                let delay: Nanoseconds = self.nextRetryDelay()
                (self.sync.readsFirst, self.sync.retryAt) = (true, now + delay)
            }
            self.endExchange(isFullSync: true, succeeded: false, at: now)
        case .readingOwner(let write, _):
            // It is unknown why the write was refused. Try it again.
            self.writeFailed(reason, at: now)
            self.endExchange(isFullSync: write.isFullSync, succeeded: false, at: now)
        case .none, .writing: break
        }
        return self.settle(at: now)
    }

    private mutating func compare(with catalog: CatalogNode?, at now: Instant) {
        if let catalog, !catalog.hasFailed || self.settings.inheritsStatuses, self.rows.adoptStatuses(from: catalog) {
            self.stateChanged(at: now)
        }
        let comparison = self.rows.compare(
            with: catalog, comparesOutput: self.settings.checkUpdateInterval == .zero)
        for key in self.sync.rewritten.sorted() {
            if key.isService {
                self.rows.services[key.id]?.mark.invalidate()
            } else {
                self.rows.checks[key.id]?.mark.invalidate()
            }
        }
        for (key, output) in comparison.outputs { self.noteOutput(output, inRowOf: key) }
        if comparison.tagsChanged { self.stateChanged(at: now) }
        self.settleConfirmations()
    }

    // MARK: - Writing

    /// Writes the next batch. Ends the request if there is none.
    mutating func write(_ write: Write, at now: Instant) {
        var write = write
        if write.again.isEmpty {
            write.batch = write.rest.batch(self.settings)
            write.rest = write.rest.dropFirst(write.batch.count)
        } else {
            (write.batch, write.again) = (write.again, [])
        }
        if write.batch.isEmpty || !self.isRunning {
            self.sync.retryAt = nil
            self.sync.failures = 0
            return self.endExchange(isFullSync: write.isFullSync, succeeded: true, at: now)
        }
        self.sync.exchange = .writing(write)
        self.confirmations.asked(at: now)
        self.directives.append(
            .propose(write.batch.joined, write.batch.lazy.compactMap(\.token).first))
    }

    /// The result of `.propose`.
    public mutating func proposed(_ answer: Result<LogResult, ClusterError>, at now: Instant) -> [AgentDirective] {
        guard case .writing(let write) = self.sync.exchange else { return [] }
        let refusals: [Refusal]
        switch answer {
        case .success(let result):
            self.confirmations.answered()
            refusals = self.handle(result, of: write.batch)
        case .failure(.refused(let kind, let text)):
            self.confirmations.answered()
            if kind == .denied { self.sync.hasMetAccessControl = true }
            refusals = write.batch.map { Refusal(command: $0, reason: text, isDenied: kind == .denied) }
        case .failure(let error):
            self.writeFailed("\(error)", at: now)
            self.endExchange(isFullSync: write.isFullSync, succeeded: false, at: now)
            return self.settle(at: now)
        }
        if refusals.isEmpty {
            self.write(write, at: now)
        } else {
            self.sync.exchange = .readingOwner(write, refusals: refusals)
            self.directives.append(.readCatalog)
        }
        return self.settle(at: now)
    }

    /// The write may have succeeded or not. It is repeated after a pause.
    private mutating func writeFailed(_ reason: String, at now: Instant) {
        // Another node may get the name in the meantime.
        self.rows.node.holdsName = false
        self.sync.nameTaken?.isCertain = false
        self.sync.failures += 1
        let (backoff, failures): (Backoff, Int) = (self.backoff, self.sync.failures)
        let wait: Nanoseconds = backoff.pause(after: failures) { self.spread.below($0) }
        self.sync.retryAt = now + wait
        self.trace(.catalogNotWritten(reason: reason, retryIn: wait, pending: self.outOfSync))
    }

    mutating func endExchange(isFullSync: Bool, succeeded: Bool, at now: Instant) {
        self.sync.exchange = .none
        self.sync.isWoken = true
        if isFullSync {
            let usual: Nanoseconds = .init(self.settings.syncInterval.rawValue * self.sync.intervalFactor)
            let wait = succeeded ? self.sync.wasRefused ? self.waitAfterRefusal : usual : self.waitAfterFailure()
            self.sync.nextFullSync = now + wait + self.spread.below(wait)
            if self.settings.inheritsStatuses, self.sync.fullSyncs == 1 {
                self.sync.nextFullSync = min(self.sync.nextFullSync, now + .seconds(3))
            }
            if succeeded, let end = self.sync.lateWritesEnd {
                self.sync.nextFullSync = min(self.sync.nextFullSync, max(end, now))
            }
        } else if self.sync.wasRefused {
            self.sync.nextFullSync = min(self.sync.nextFullSync, now + self.waitAfterRefusal)
        }
        if succeeded, !self.rows.doubtedRemovals.isEmpty { self.sync.nextFullSync = now }
    }

    var waitAfterRefusal: Nanoseconds { min(self.settings.failedSyncInterval, self.settings.syncInterval) }

    /// The first full sync is repeated sooner, because nothing is written before it. So is the first of a new history.
    private mutating func waitAfterFailure() -> Nanoseconds {
        self.sync.fullSyncs > 0 && !self.sync.readsNewHistory ? self.settings.failedSyncInterval : self.nextRetryDelay()
    }

    private mutating func nextRetryDelay() -> Nanoseconds {
        self.sync.failures += 1
        return self.backoff.shortest(after: self.sync.failures)
    }

    private var backoff: Backoff {
        Backoff(from: self.settings.retryMinimum, to: self.settings.retryMaximum, jitter: 1)
    }
}
