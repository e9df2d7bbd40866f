import Units

// A caller gets an answer when the catalog has the change. From then on, every read on every node shows it, as with Consul.
// Changes that arrive during a write to the catalog share the next write.

extension AgentCore {
    struct Confirmation: Sendable {
        /// The rows that the catalog does not have yet, with their version or the number of their removal.
        var needs: [RowKey: UInt64]
        var began: Instant
    }

    struct Confirmations: Sendable {
        /// The waiting callers, by token.
        var open: [UInt64: Confirmation] = [:]
        /// No open confirmation began before this time.
        var earliest: Instant?
        /// The time of the first request since the last answer of a server. Nil if there was none.
        var stalledSince: Instant?

        mutating func asked(at now: Instant) { if self.stalledSince == nil { self.stalledSince = now } }
        mutating func answered() { self.stalledSince = nil }
    }

    /// Answers the caller when the catalog has the current version of all these rows.
    mutating func beginConfirmation(of keys: [RowKey], token: UInt64, at now: Instant) {
        if self.settings.catalogWait == .zero { return self.answer(token) }
        var needs: [RowKey: UInt64] = [:]
        for key in keys { needs[key] = self.dueVersion(of: key) }
        if needs.isEmpty { return self.answer(token) }
        guard self.isRunning else { return self.answer(token, AgentCore.stopping) }
        self.confirmations.open[token] = Confirmation(needs: needs, began: now)
        self.confirmations.earliest = self.confirmations.earliest ?? now
        // The servers may be back.
        if self.confirmations.stalledSince != nil { self.hurrySync(at: now) }
    }

    mutating func finishConfirmation(_ token: UInt64, _ error: LocalAgentError? = nil) {
        guard self.confirmations.open.removeValue(forKey: token) != nil else { return }
        self.answer(token, error)
        if self.confirmations.open.isEmpty { self.confirmations.earliest = nil }
    }

    /// The agent stops. The catalog will get the changes after the next start.
    mutating func refuseAllConfirmations() {
        for token in self.confirmations.open.keys.sorted() { self.finishConfirmation(token, AgentCore.stopping) }
    }

    private static let stopping = LocalAgentError.failed(
        "this agent is stopping: the change is saved, and is written to the catalog after the next start")

    // MARK: - Answers of the catalog

    /// Answers all callers whose changes the catalog has.
    mutating func settleConfirmations() {
        for token in self.confirmations.open.keys.sorted() {
            guard let needs = self.confirmations.open[token]?.needs else { continue }
            let missing = needs.filter { !self.isKnown($0.key, version: $0.value) }
            if missing.isEmpty {
                self.finishConfirmation(token)
            } else if missing.count < needs.count {
                self.confirmations.open[token]?.needs = missing
            }
        }
    }

    /// Answers all callers that wait for one of these rows with the catalog's reason.
    mutating func refuseConfirmations(of refused: [RowKey: UInt64], reason: String, isDenied: Bool) {
        for token in self.confirmations.open.keys.sorted() {
            let needs = self.confirmations.open[token]?.needs ?? [:]
            if needs.contains(where: { key, version in refused[key].map { $0 >= version } ?? false }) {
                self.finishConfirmation(token, AgentCore.refusal(reason, isDenied: isDenied))
            }
        }
    }

    private static func refusal(_ reason: String, isDenied: Bool = false) -> LocalAgentError {
        let text = "the catalog refused the change, and the agent will try again: \(reason)"
        return isDenied ? .denied(text) : .failed(text)
    }

    /// Nil if the catalog has the newest version of the row, or has refused it.
    private func dueVersion(of key: RowKey) -> UInt64? {
        if let mark = self.rows.mark(of: key) { return mark.isDue ? mark.version : nil }
        return self.isGone(key) ? nil : self.rows.removals[key]
    }

    /// Versions are always higher than the numbers of removals. So if the catalog has a new registration, the removal before it is
    /// done, too.
    private func isKnown(_ key: RowKey, version: UInt64) -> Bool {
        guard let mark = self.rows.mark(of: key) else { return self.isGone(key) }
        return mark.synced >= version && mark.synced > 0
    }

    /// True if the catalog does not have the removed row.
    private func isGone(_ key: RowKey) -> Bool {
        self.rows.removals[key] == nil || self.rows.finishedRemovals.contains(key)
            || self.rows.repeatedRemovals.contains(key) || self.isUnknownToCatalog
    }

    /// True if another node has this node's name. Then the catalog has no rows of this node. An open write could change that.
    private var isUnknownToCatalog: Bool {
        if case .writing = self.sync.exchange { return false }
        return self.sync.nameTaken?.isCertain ?? false
    }

    // MARK: - The end of the wait

    /// The time for the next call of `endOverdueConfirmations`.
    var confirmationDeadline: Instant? {
        guard let began = self.confirmations.earliest else { return nil }
        var deadline = began + self.settings.confirmationLimit
        if let end = self.stallEnd { deadline = min(deadline, max(end, began + self.settings.outageWait)) }
        if let end = self.nameEnd { deadline = min(deadline, max(end, began + self.settings.outageWait)) }
        return deadline
    }

    /// From this time on, callers get an answer although no server answers.
    private var stallEnd: Instant? { self.confirmations.stalledSince.map { $0 + self.settings.catalogWait } }

    /// From this time on, callers get an error because another node has this node's name.
    private var nameEnd: Instant? { self.sync.nameTaken.map { $0.since + self.settings.confirmationLimit } }

    mutating func endOverdueConfirmations(at now: Instant) {
        guard let deadline = self.confirmationDeadline, deadline <= now else { return }
        var earliest: Instant?
        for token in self.confirmations.open.keys.sorted() {
            guard let began = self.confirmations.open[token]?.began else { continue }
            let isPatient = now >= began + self.settings.outageWait
            if isPatient, let end = self.stallEnd, now >= end {
                self.finishConfirmation(token)
            } else if isPatient, let taken = self.sync.nameTaken, let end = self.nameEnd, now >= end {
                self.finishConfirmation(token, AgentCore.refusal(taken.reason))
            } else if now >= began + self.settings.confirmationLimit {
                let text =
                    "the catalog has not confirmed this within \(self.settings.confirmationLimit); it stays registered "
                    + "at this agent, which goes on telling the servers"
                // The request may have begun just before the agent learned why.
                let reason = self.sync.nameTaken.map { AgentCore.refusal($0.reason) }
                self.finishConfirmation(token, reason ?? .failed(text))
            } else {
                earliest = min(earliest ?? began, began)
            }
        }
        self.confirmations.earliest = earliest
    }
}
