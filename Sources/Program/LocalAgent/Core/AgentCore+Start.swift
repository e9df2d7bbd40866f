import APIModel
import HealthChecks
import Protocol
import Units

extension AgentCore {
    /// The report of a TTL check in its row, and the same with its renewal.
    private typealias Reports = (stored: StoredCheckState, last: StoredCheckState)

    /// Starts the agent with the registrations from its disk. Checks are critical until the catalog is read, which gives them
    /// their last status (see `adoptStatuses`), or until their first result. A TTL check whose last report is still valid keeps
    /// its status for the rest of its time.
    /// - Parameters:
    ///   - rows: the contents of the disk, in any order.
    ///   - token: gets an answer when the agent is ready.
    ///   - wallTime: nanoseconds since 1970.
    public mutating func start(
        _ rows: [StoredRow], token: UInt64, wallTime: UInt64, at now: Instant
    ) -> [AgentDirective] {
        if self.hasStopped { return [.answer(token: token, AgentCore.ended)] }
        self.isRunning = true
        self.hasStarted = true
        self.nextLook = now + self.settings.reapInterval
        self.sync.nextFullSync = now
        if !rows.isEmpty { self.sync.lateWritesEnd = now + self.settings.lateWriteLimit }
        // Without an interval, each output is written to the catalog.
        if self.settings.checkUpdateInterval > .zero { self.outputs.nextRound = now + self.settings.outputInterval }
        var reports: [ByteKey: Reports] = [:]
        for row in rows where row.kind == .checkState {
            guard let stored: StoredCheckState = self.read(row) else { continue }
            var last: StoredCheckState = stored
            if let renewal = row.renewal, renewal.from == stored.expiresAt { last.expiresAt = renewal.until }
            reports[ByteKey(row.id)] = (stored, last)
        }
        self.restoreServices(rows)
        self.restoreChecks(rows, reports, wallTime: wallTime, at: now)
        self.restoreRemovals(rows, at: now)
        for id in reports.keys.sorted() where self.rows.checks[id] == nil {
            self.writes.orphans.append(.remove(kind: .checkState, id: id.description))
        }
        self.stateChanged(at: now)
        if self.writes.orphans.isEmpty { self.answer(token) } else { self.writes.starter = token }
        return self.settle(at: now)
    }

    private mutating func restoreServices(_ rows: [StoredRow]) {
        for row in AgentCore.sorted(rows, .service) {
            guard let stored: StoredService = self.read(row) else { continue }
            self.putService(stored.definition.definition, parent: stored.parent, configured: stored.configured)
        }
    }

    private mutating func restoreChecks(
        _ rows: [StoredRow], _ reports: [ByteKey: Reports], wallTime: UInt64, at now: Instant
    ) {
        for row in AgentCore.sorted(rows, .check) {
            guard let stored: StoredCheck = self.read(row) else { continue }
            // Earlier versions had lower minimums.
            let definition = stored.definition.definition.inRange(self.settings)
            if !definition.serviceID.isEmpty, self.rows.services[ByteKey(definition.serviceID)] == nil {
                self.writes.orphans.append(.remove(kind: .check, id: row.id))
                continue
            }
            self.putCheck(definition, configured: stored.configured)
            let key = ByteKey(row.id)
            guard var check = self.rows.checks[key] else { continue }
            self.restoreStatus(of: &check, reports[key]?.last, wallTime: wallTime, at: now)
            if check.report != nil { check.storedReport = reports[key]?.stored }
            self.rows.checks[key] = check
        }
    }

    private mutating func restoreStatus(
        of check: inout LocalCheck, _ report: StoredCheckState?, wallTime: UInt64, at now: Instant
    ) {
        // Until its first report, a TTL check of the configuration has its initial status at each start, as in Consul.
        if check.definition.isTTL, check.configured, report == nil { return }
        if check.definition.isTTL, let report, report.expiresAt > wallTime,
            let status = HealthStatus(rawValue: report.status)
        {
            check.row.status = status.rawValue
            check.row.output = report.output
            check.report = report
            check.criticalSince = status == .critical ? now : nil
            // If the wall clock was set back, the check must not get more than its TTL.
            let remaining = min(Nanoseconds(report.expiresAt - wallTime), check.definition.ttl)
            self.run(&check, remaining: remaining, startsWithin: .zero)
        } else {
            check.row.status = HealthStatus.critical.rawValue
            check.criticalSince = nil
            if check.definition.isTTL { return }
            self.run(&check, remaining: .zero, startsWithin: .seconds(1))
            check.awaitsResult = check.hasRunner
        }
    }

    private mutating func restoreRemovals(_ rows: [StoredRow], at now: Instant) {
        for row in AgentCore.sorted(rows, .removal) {
            guard let stored: StoredRemoval = self.read(row) else { continue }
            let key = RowKey(isService: stored.isService, id: ByteKey(stored.id))
            if self.rows.mark(of: key) == nil || stored.owner != nil {
                self.noteRemoval(stored, at: now)
            } else {
                self.writes.orphans.append(.remove(kind: .removal, id: row.id))
            }
        }
    }

    private static func sorted(_ rows: [StoredRow], _ kind: StoredRow.Kind) -> [StoredRow] {
        rows.filter { $0.kind == kind }.sorted { ByteKey($0.id) < ByteKey($1.id) }
    }

    /// Returns nil for an unreadable row, which stays on the disk.
    private mutating func read<Value: Decodable>(_ row: StoredRow) -> Value? {
        do {
            return try StoredCoding.decode(Value.self, from: row.bytes)
        } catch {
            self.trace(.rowNotRead(kind: row.kind, id: row.id, reason: "\(error)"))
            return nil
        }
    }
}
