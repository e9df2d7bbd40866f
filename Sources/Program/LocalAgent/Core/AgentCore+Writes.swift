import APIModel
import ClusterAPI
import Protocol
import Threads
import Units

// Every change is first written to the agent's disk. Only one transaction runs at a time. Requests that arrive in the meantime
// share the next transaction, and so they share the cost of its disk sync.

extension AgentCore {
    struct Writes: Sendable {
        /// The waiting requests, in order of arrival.
        var pending: [Request] = []
        /// TTL checks whose last report is not on disk yet.
        var reports: Set<ByteKey> = []
        /// TTL checks whose last report the disk has refused, and the time of the next attempt.
        var refusedReports: Set<ByteKey> = []
        var retryAt: Instant = .start
        /// Removes rows that the agent found at its start and that belong to nothing.
        var orphans: [StoredChange] = []
        /// The token of the start, which waits for that.
        var starter: UInt64?
        /// The running transaction.
        var transaction: Transaction?

        /// The approximate maximum number of changes in a transaction.
        static let changesMax = 256
    }

    struct Request: Sendable {
        var what: AgentRequest
        /// Nil if nobody waits for the result.
        var token: UInt64?
        /// True if the caller gets an answer only when the catalog has the change.
        var waitsForCatalog = true
        /// Nil if nobody asks for rights.
        var writer: LocalWriter?
        /// Set if the request comes from another node.
        var order: RemovalOrder?
    }

    struct Transaction: Sendable {
        var stored: [StoredChange] = []
        var requests: [(request: Request, changes: [RowChange])] = []
        /// Removals that are done in the catalog. Their rows are deleted from the disk.
        var finishedRemovals: [RowKey] = []
        var reports: [(key: ByteKey, report: StoredCheckState)] = []
        var hasOrphans = false
    }

    /// One caller may have `maximumPendingWrites`, and all share twice as many.
    private func hasRoom(for owner: Owner?) -> Bool {
        let (count, most): (Int, Int) = (self.writes.pending.count, self.settings.maximumPendingWrites)
        if count < most { return true }
        let held: Int = self.writes.pending.count { $0.writer?.owner == owner }
        return Quota.allows(held: held + 1, used: count + 1, limit: 2 * most)
    }

    /// Takes a request. The caller gets an answer when the disk and the catalog have the change (see `Confirmations`).
    public mutating func request(
        _ what: AgentRequest, by writer: LocalWriter? = nil, token: UInt64, at now: Instant
    ) -> [AgentDirective] {
        if writer?.isLimited == true { self.sync.hasMetAccessControl = true }
        if self.hasStopped, !self.hasStarted {
            self.answer(token, AgentCore.ended)
        } else if !self.hasRoom(for: writer?.owner) {
            self.answer(token, .overloaded("too many registrations are waiting for the agent's disk: try again"))
        } else {
            self.writes.pending.append(
                Request(what: what, token: token, waitsForCatalog: what.waitsForCatalog, writer: writer))
        }
        return self.settle(at: now)
    }

    /// Call this when the caller no longer waits for the catalog. The request is still carried out.
    public mutating func abandoned(_ token: UInt64, at now: Instant) -> [AgentDirective] {
        if let position = self.writes.pending.firstIndex(where: { $0.token == token }) {
            self.writes.pending[position].waitsForCatalog = false
        } else if let position = self.writes.transaction?.requests.firstIndex(where: { $0.request.token == token }) {
            self.writes.transaction?.requests[position].request.waitsForCatalog = false
        } else {
            self.finishConfirmation(token)
        }
        return self.settle(at: now)
    }

    /// The result of `.store`.
    /// - Parameter failure: the error if nothing was written. Nil if all changes are durable.
    public mutating func stored(failure: String? = nil, at now: Instant) -> [AgentDirective] {
        if let transaction = self.writes.transaction {
            self.writes.transaction = nil
            self.finish(transaction, failure: failure, at: now)
        }
        return self.settle(at: now)
    }

    /// The agent stops before it has started.
    mutating func refuseAllRequests() {
        for request in self.writes.pending { self.answer(request.token, AgentCore.ended) }
        self.writes.pending = []
    }

    static let ended = LocalAgentError.failed("this agent is stopping")

    // MARK: - Transactions

    mutating func continueWriting(at now: Instant) {
        guard self.hasStarted else { return }
        while self.writes.transaction == nil, let transaction = self.nextTransaction(at: now) {
            if transaction.stored.isEmpty {
                self.finish(transaction, failure: nil, at: now)
            } else {
                self.writes.transaction = transaction
                self.directives.append(.store(transaction.stored))
            }
        }
    }

    /// All changes that can be written together. Nil if there is nothing to do.
    private mutating func nextTransaction(at now: Instant) -> Transaction? {
        if self.writes.pending.isEmpty, self.writes.reports.isEmpty, self.writes.orphans.isEmpty,
            self.rows.finishedRemovals.isEmpty
        {
            return nil
        }
        var transaction = Transaction()
        transaction.hasOrphans = !self.writes.orphans.isEmpty
        transaction.stored = self.writes.orphans
        self.writes.orphans = []
        transaction.finishedRemovals = self.rows.finishedRemovals.sorted()
        transaction.stored += transaction.finishedRemovals.map { StoredChange.remove(kind: .removal, id: $0.storedID) }
        self.takeReports(into: &transaction)
        self.takeRequests(into: &transaction, at: now)
        return transaction
    }

    /// A power cut may lose renewals. So a report that moves the stored expiry this far is synced, even if it is unchanged.
    private static var longestRenewal: Nanoseconds { .seconds(60) }

    private mutating func takeReports(into transaction: inout Transaction) {
        let keys = self.writes.reports.sorted()
        self.writes.reports = []
        for key in keys {
            guard let check = self.rows.checks[key], let report = check.report else { continue }
            if self.isRunning, let stored = check.storedReport,
                (stored.status, stored.output) == (report.status, report.output),
                report.expiresAt &- stored.expiresAt < Self.longestRenewal.rawValue
            {
                let renewal: StoredRenewal = .init(from: stored.expiresAt, until: report.expiresAt)
                self.directives.append(.renew(id: key.description, renewal))
                continue
            }
            do {
                let bytes = try StoredCoding.encode(report)
                transaction.stored.append(.put(StoredRow(kind: .checkState, id: key.description, bytes: bytes)))
                transaction.reports.append((key, report))
            } catch {
                self.trace(.notWritten(.reports, reason: "\(error)"))
            }
        }
    }

    /// Takes the first request, and the following ones as long as they have no rows in common. So each decision is still correct
    /// when it is applied.
    private mutating func takeRequests(into transaction: inout Transaction, at now: Instant) {
        var changes: [RowChange] = []
        var seen: Set<RowKey> = []
        var taken = 0
        for request in self.writes.pending {
            let subjects = self.subjects(of: request.what).map { Set($0.map(\.folded)) }
            if taken > 0 {
                guard changes.count < Writes.changesMax, let subjects, seen.isDisjoint(with: subjects) else { break }
            }
            taken += 1
            if case .removeOverdueService = request.what, let check = self.firstOverdueCheck(at: now) {
                self.trace(.removesOverdueService(check.row.serviceID, check: check.row.id))
            }
            do throws(LocalAgentError) {
                if let order = request.order { try self.demandRemovable(order, at: now) }
                let decided = try self.changes(for: request.what, at: now)
                if let writer = request.writer {
                    var rights = ChangeRights(of: writer, for: request.what, self.rows)
                    try rights.require(decided)
                }
                try self.rows.makeRoom(for: changes + decided, self.settings)
                transaction.stored += try self.forDisk(decided)
                transaction.requests.append((request, decided))
                changes += decided
            } catch {
                // The instance stays, but the catalog has removed it already.
                if request.order?.isAwaited == false { (self.sync.readsFirst, self.sync.isWoken) = (true, true) }
                self.answer(request.token, error)
            }
            guard let subjects else { break }
            seen.formUnion(subjects)
        }
        self.writes.pending.removeFirst(taken)
    }

    private func forDisk(_ changes: [RowChange]) throws(LocalAgentError) -> [StoredChange] {
        var names: [ByteKey: String] = [:]
        for case .putService(let service, _, _) in changes { names[ByteKey(service.effectiveID)] = service.name }
        do {
            return try changes.flatMap {
                try $0.stored(self.removal(of: $0.key), keepsRemoval: self.rows.keepsRemoval(at: $0, names: names))
            }
        } catch {
            throw .failed("writing the agent's local state failed: \(error)")
        }
    }

    private mutating func finish(_ transaction: Transaction, failure: String?, at now: Instant) {
        // If the disk still has a finished removal, the next start sends it to the catalog again.
        for key in transaction.finishedRemovals { self.forgetRemoval(key) }
        if transaction.hasOrphans { self.answer(self.writes.starter) }
        if let failure { return self.refuse(transaction, failure, at: now) }
        for (key, report) in transaction.reports {
            self.rows.checks[key]?.storedReport = report
            self.writes.refusedReports.remove(key)
        }
        let changes = transaction.requests.flatMap(\.changes)
        if !changes.isEmpty {
            for change in changes { self.apply(change, at: now) }
            self.stateChanged(at: now)
            self.sync.isWoken = true
        }
        for (request, changes) in transaction.requests {
            if case .removeOverdueService = request.what { self.removedOverdueService(changes) }
            let concerns: [RowKey] = request.what.waitsForCatalog ? self.concerns(of: request.what) : []
            for key in concerns where key.isService { self.rows.services[key.id]?.registeredAt = now }
            if !concerns.isEmpty { self.rewrite(concerns) }
            guard let token = request.token else { continue }
            if request.waitsForCatalog {
                self.beginConfirmation(of: changes.map(\.key) + concerns, token: token, at: now)
            } else {
                self.answer(token)
            }
        }
    }

    /// Writes the reports again that the disk has refused. Their checks may not report for a long time.
    mutating func retryReports(at now: Instant) {
        guard !self.writes.refusedReports.isEmpty, now >= self.writes.retryAt else { return }
        self.writes.refusedReports = self.writes.refusedReports.filter { self.rows.checks[$0]?.report != nil }
        self.writes.reports.formUnion(self.writes.refusedReports)
    }

    private mutating func refuse(_ reports: [ByteKey], _ failure: String, at now: Instant) {
        if self.writes.refusedReports.isEmpty { self.trace(.notWritten(.reports, reason: failure)) }
        self.writes.refusedReports.formUnion(reports)
        self.writes.retryAt = now + .seconds(2)
        for key in reports {
            guard let stored = self.rows.checks[key]?.storedReport else { continue }
            // The disk may still say `passing`. A renewal needs no new space, so it can let that report expire.
            self.directives.append(.renew(id: key.description, StoredRenewal(from: stored.expiresAt, until: 1)))
            self.rows.checks[key]?.storedReport = nil
        }
    }

    private mutating func refuse(_ transaction: Transaction, _ failure: String, at now: Instant) {
        if !transaction.finishedRemovals.isEmpty { self.trace(.notWritten(.finishedRemovals, reason: failure)) }
        if !transaction.reports.isEmpty { self.refuse(transaction.reports.map(\.key), failure, at: now) }
        if transaction.hasOrphans { self.trace(.notWritten(.rowsWithoutOwner, reason: failure)) }
        for (request, _) in transaction.requests {
            if case .removeOverdueService = request.what { self.trace(.overdueServiceStays(reason: failure)) }
            self.answer(request.token, .failed("writing the agent's local state failed: \(failure)"))
        }
    }

    private mutating func apply(_ change: RowChange, at now: Instant) {
        switch change {
        case .putService(let definition, let parent, let configured):
            self.putService(definition, parent: parent, configured: configured)
        case .putCheck(let definition, let configured):
            self.putCheck(definition, configured: configured)
        case .removeService(let id):
            self.noteRemoval(self.removal(of: .service(id)), at: now)
            _ = self.rows.services.removeValue(forKey: ByteKey(id))
            self.rows.spellings.remove(.service(id))
        case .removeCheck(let id):
            self.noteRemoval(self.removal(of: .check(id)), at: now)
            let old = self.rows.checks.removeValue(forKey: ByteKey(id))
            if old?.hasRunner == true { self.directives.append(.stopCheck(id: id)) }
            self.localAliases.remove(ByteKey(id))
            self.rows.spellings.remove(.check(id))
        }
    }
}

extension AgentRequest {
    /// False for changes by the configuration and for overdue services.
    fileprivate var waitsForCatalog: Bool {
        switch self {
        case .putService(_, _, let configured), .putCheck(_, let configured): !configured
        case .removeService, .removeCheck, .maintainService, .maintainNode: true
        case .removeConfiguredServices, .removeConfiguredChecks, .removeOverdueService: false
        }
    }
}
