import APIModel
import ClusterAPI
import HealthChecks
import Protocol
import Units

extension AgentCore {
    /// Takes a report for a TTL check and restarts its time. The caller gets an answer at once if the status is unchanged.
    /// Otherwise, the answer comes when the catalog has the new status.
    /// - Parameter wallTime: nanoseconds since 1970. After a restart, only the wall clock shows whether the report is still valid.
    public mutating func updateCheck(
        _ id: String, status: String, output: String, token: UInt64, wallTime: UInt64, at now: Instant
    ) -> [AgentDirective] {
        let key = ByteKey(id)
        guard let status = HealthStatus(rawValue: status) else {
            return [.answer(token: token, .invalid("Invalid check status: '\(status)'"))]
        }
        guard var check = self.rows.checks[key] else { return [.answer(token: token, .unknownCheck(id))] }
        guard check.definition.isTTL else { return [.answer(token: token, .notTTL(id))] }
        let limit = check.definition.outputLimit(self.settings)
        let output = self.settings.discardsCheckOutput ? "" : OutputTail.shorten(output, limit: limit)
        let end = wallTime.addingReportingOverflow(check.definition.ttl.rawValue)
        check.report = StoredCheckState(
            status: status.rawValue, output: output, expiresAt: end.overflow ? .max : end.partialValue)
        check.awaitsResult = false
        self.run(&check, remaining: check.definition.ttl, startsWithin: .zero)
        self.rows.checks[key] = check
        self.record(status, output: output, for: key, at: now)
        // The caller does not wait for the disk. If a crash loses the report, the check is critical after the restart.
        self.writes.reports.insert(key)
        if self.rows.checks[key]?.isStatusDue == true {
            self.beginConfirmation(of: [.check(id)], token: token, at: now)
        } else {
            self.answer(token)
        }
        return self.settle(at: now)
    }

    /// Takes a runner's result. Results of replaced runners are ignored.
    public mutating func checked(_ report: CheckReport, at now: Instant) -> [AgentDirective] {
        let key = ByteKey(report.id)
        guard self.isRunning, let check = self.rows.checks[key], check.run == report.run else { return [] }
        if check.awaitsResult { self.rows.checks[key]?.awaitsResult = false }
        let limit = check.definition.isTTL ? Int.max : check.definition.outputLimit(self.settings) + 1024
        self.record(report.status, output: OutputTail.shorten(report.output, limit: limit), for: key, at: now)
        return self.settle(at: now)
    }

    /// The process has stood still for longer than its lease, as on a suspended machine. So its probes' results are from before
    /// the node's failure. Those checks are critical until they have run again.
    public mutating func resumed(at now: Instant) -> [AgentDirective] {
        guard self.isRunning else { return [] }
        for key in self.rows.checks.keys.sorted() {
            guard var check = self.rows.checks[key], check.hasRunner, !check.definition.isTTL, !check.definition.isAlias
            else { continue }
            check.awaitsResult = false
            self.run(&check, remaining: .zero, startsWithin: .seconds(1))
            self.rows.checks[key] = check
            self.record(.critical, output: "The agent was suspended, and has no new result yet", for: key, at: now)
        }
        return self.settle(at: now)
    }

    // MARK: - Status and output

    /// Stores a result. A new status is written to the catalog at once. If only the output has changed, the next report to the
    /// servers contains it.
    private mutating func record(_ status: HealthStatus, output: String, for key: ByteKey, at now: Instant) {
        guard self.note(status, output: output, for: key, at: now) else { return }
        self.stateChanged(at: now)
        guard let check = self.rows.checks[key] else { return }
        if check.mark.isDue { self.sync.isWoken = true }
        // Don't search all rows now. Thousands of checks may change their output every few seconds.
        if let dueAt = check.outputDueAt { self.sync.wakeAt = min(self.sync.wakeAt, dueAt) }
    }

    /// Stores a status and an output. The caller must then call `stateChanged`.
    /// - Returns: false if both are unchanged.
    mutating func note(_ status: HealthStatus, output: String, for key: ByteKey, at now: Instant) -> Bool {
        guard var check = self.rows.checks[key] else { return false }
        let output = self.settings.discardsCheckOutput ? "" : output
        if status == .critical, check.criticalSince == nil {
            check.criticalSince = now
            self.rows.checks[key]?.criticalSince = now
        }
        let statusChanged = check.row.status != status.rawValue
        if !statusChanged && check.row.output == output { return false }
        check.row.status = status.rawValue
        check.row.output = output
        if statusChanged {
            self.trace(.statusChanged(check: check.row.id, status: status))
            if status != .critical { check.criticalSince = nil }
            check.outputDueAt = nil
            check.mark.changed()
            check.statusVersion = check.mark.version
        } else if self.settings.checkUpdateInterval == .zero {
            check.mark.changed()
        } else {
            check.hasNewerOutput = true
            self.outputs.outbox.add(key)
            if check.outputDueAt == nil { check.outputDueAt = self.nextOutputWrite(at: now) }
        }
        self.rows.checks[key] = check
        return true
    }

    // MARK: - Decisions

    func registration(of definition: CheckDefinition, configured: Bool) throws(LocalAgentError) -> [RowChange] {
        if definition.name.isEmpty && definition.id.isEmpty { throw .invalid("Missing check name") }
        if let text = definition.validate() { throw .invalid("Invalid check: \(text)") }
        if !definition.hasValidStatus { throw .invalid("Bad check status") }
        if !definition.serviceID.isEmpty, self.rows.services[ByteKey(definition.serviceID)] == nil {
            throw .serviceOfCheckMissing(definition.serviceID)
        }
        return try self.putting(definition, configured: configured)
    }

    /// The change that registers a check. Empty if the check is already registered like this. But a TTL check restarts its time
    /// if a program registers it, and a check that the catalog has refused is sent again. A reload is no sign of life.
    func putting(_ written: CheckDefinition, configured: Bool) throws(LocalAgentError) -> [RowChange] {
        var definition = written.inRange(self.settings)
        definition.id = definition.effectiveID
        try definition.vet(self.settings)
        if let refusal = self.refusal(ofScript: definition, configured: configured) { throw .failed(refusal) }
        let old = self.rows.checks[ByteKey(definition.id)]
        if let old, old.definition == definition, old.configured == configured, configured || !definition.isTTL,
            !old.mark.isRejected
        {
            return []
        }
        return [.putCheck(definition, configured: configured)]
    }

    /// The error, as in Consul, if the check must not run its program. Nil if it may, or if it has no program.
    private func refusal(ofScript definition: CheckDefinition, configured: Bool) -> String? {
        if !definition.isScript || self.settings.allowsScripts { return nil }
        if !configured {
            return "Scripts are disabled on this agent from remote calls; to enable, configure 'enable_script_checks' "
                + "to true"
        }
        if self.settings.allowsLocalScripts { return nil }
        return "Scripts are disabled on this agent; to enable, configure 'enable_script_checks' or "
            + "'enable_local_script_checks' to true"
    }

    func maintenance(_ check: CheckDefinition, enabled: Bool) -> [RowChange] {
        let isThere = self.rows.checks[ByteKey(check.id)] != nil
        if !enabled { return isThere ? [.removeCheck(check.id)] : [] }
        // If maintenance is already set, its reason remains.
        return isThere ? [] : [.putCheck(check, configured: false)]
    }

    // MARK: - Applying changes

    /// If the check already exists, it keeps its status and output.
    mutating func putCheck(_ definition: CheckDefinition, configured: Bool) {
        let key = ByteKey(definition.effectiveID)
        let serviceName = self.rows.services[ByteKey(definition.serviceID)]?.row.name ?? ""
        var row = definition.catalogForm(node: self.settings.nodeName, serviceName: serviceName)
        var check: LocalCheck
        if let old = self.rows.checks[key] {
            check = old
            row.status = old.row.status
            row.output = old.row.output
            check.definition = definition
            check.configured = configured
            if check.row != row || check.mark.isRejected { check.mark.changed() }
            check.row = row
        } else {
            check = LocalCheck(definition: definition, configured: configured, row: row, mark: self.newMark())
        }
        let inherits = self.settings.inheritsStatuses && configured && self.rows.checks[key] == nil
        if inherits, let former = self.sync.inherited.removeValue(forKey: key) {
            (check.row.status, check.row.output) = (former.status, former.output)
        } else if inherits {
            check.awaitsResult = self.sync.fullSyncs == 0
        }
        if row.status != HealthStatus.critical.rawValue { check.criticalSince = nil }
        self.run(&check, remaining: definition.ttl)
        self.rows.checks[key] = check
        if definition.isLocalAlias { self.localAliases.insert(key) } else { self.localAliases.remove(key) }
        if !self.rows.keepsRemoval(.check(row.id), for: row.serviceName) { self.forgetRemoval(.check(row.id)) }
        self.rows.spellings.insert(.check(definition.effectiveID))
    }

    /// Replaces the check's runner. Maintenance checks have none.
    /// - Parameter startsWithin: the maximum delay of the first run. Nil means the interval of the check, so that checks that were
    ///   registered together run at different times.
    mutating func run(_ check: inout LocalCheck, remaining: Nanoseconds, startsWithin: Nanoseconds? = nil) {
        guard self.isRunning else { return }
        self.lastRun += 1
        check.run = self.lastRun
        if let task = self.task(of: &check, remaining: remaining, startsWithin: startsWithin) {
            check.hasRunner = true
            self.directives.append(.startCheck(id: check.row.id, run: check.run, task))
        } else if check.hasRunner {
            check.hasRunner = false
            self.directives.append(.stopCheck(id: check.row.id))
        }
    }

    private mutating func task(
        of check: inout LocalCheck, remaining: Nanoseconds, startsWithin: Nanoseconds?
    ) -> CheckTask? {
        if let refusal = self.refusal(ofScript: check.definition, configured: check.configured) {
            // The check was registered when programs were still allowed.
            check.row.output = refusal
            return nil
        }
        if check.definition.isAlias { return check.definition.isLocalAlias ? nil : .follow(check.definition) }
        let plan: CheckPlan
        if check.definition.isTTL {
            plan = CheckPlan(
                id: check.row.id, kind: .ttl(remaining: remaining, lastOutput: check.report?.output ?? ""))
        } else {
            do throws(LocalAgentError) {
                // A maintenance check has no plan.
                guard let polled = try check.definition.polledPlan(self.settings) else { return nil }
                plan = polled
            } catch {
                // The target was valid only in an earlier version. The check stays critical, and says why.
                if case .invalid(let reason) = error { check.row.output = reason }
                return nil
            }
        }
        let within = min(startsWithin ?? plan.interval, plan.interval)
        return .probe(plan, firstDelay: within == .zero ? .zero : self.spread.below(within))
    }

    // MARK: - Services that stay critical

    mutating func lookForOverdueServices(at now: Instant) {
        if self.firstOverdueCheck(at: now) == nil || self.isRemovingOverdueService { return }
        self.writes.pending.append(Request(what: .removeOverdueService, waitsForCatalog: false))
    }

    private var isRemovingOverdueService: Bool {
        let requests = self.writes.pending + (self.writes.transaction?.requests.map(\.request) ?? [])
        return requests.contains { if case .removeOverdueService = $0.what { true } else { false } }
    }

    func firstOverdueCheck(at now: Instant) -> LocalCheck? { self.rows.checks.firstOverdue(at: now) }

    /// Only one service is removed at a time, because the next one may recover in the meantime.
    mutating func removedOverdueService(_ changes: [RowChange]) {
        if changes.isEmpty { return }
        self.writes.pending.append(Request(what: .removeOverdueService, waitsForCatalog: false))
    }
}
