import Protocol
import Units

// Handles the catalog's answers to writes.

extension AgentCore {
    /// Marks the rows of all successful commands as synchronized.
    /// - Returns: the commands that the catalog has refused.
    mutating func handle(_ result: LogResult, of batch: [CatalogCommand]) -> [Refusal] {
        if case .failure(let failure) = result.kind {
            return batch.map { Refusal(command: $0, reason: failure.text) }
        }
        var refusals: [Refusal] = []
        let results = result.batch.results
        for (position, command) in batch.enumerated() {
            if batch.count > 1, position < results.count, case .failure(let failure) = results[position].kind {
                refusals.append(Refusal(command: command, reason: failure.text))
            } else {
                for row in command.rows { self.confirm(row) }
            }
        }
        self.settleConfirmations()
        return refusals
    }

    private mutating func confirm(_ row: CatalogCommand.Row) {
        switch row {
        case .node(let version):
            if !self.rows.node.mark.isSynced { self.trace(.syncedNode) }
            // If a reload has changed the metadata since, the mark has a newer version, which is still due.
            self.rows.node.mark.confirm(version)
            self.rows.node.holdsName = true
            (self.sync.nameTaken, self.sync.sawNameTaken) = (nil, false)
        case .service(let id, let version):
            self.trace(.synced(RowKey(isService: true, id: id)))
            self.rows.services[id]?.mark.confirm(version)
            if self.rows.services[id]?.mark.isSynced == true { self.rows.services[id]?.hasNewTags = false }
        case .check(let id, let version, let output):
            self.trace(.synced(RowKey(isService: false, id: id)))
            self.rows.checks[id]?.mark.confirm(version)
            self.noteOutput(output, inRowOf: id)
        case .removal(let key, let number):
            self.trace(.removed(key))
            // The id may have been registered and removed again since.
            guard self.rows.removals[key] == number else { return }
            if self.sync.lateWritesEnd == nil {
                self.rows.finishedRemovals.insert(key)
            } else {
                self.rows.repeatedRemovals.insert(key)
            }
        }
        if case .service(let id, _) = row { self.rows.finishRemovalIfReplaced(RowKey(isService: true, id: id)) }
        if case .check(let id, _, _) = row { self.rows.finishRemovalIfReplaced(RowKey(isService: false, id: id)) }
    }

    /// The catalog refuses a check if somebody has removed its service there. Such a check stays due, and a full sync writes both.
    mutating func forgive(_ refusals: inout [Refusal], withoutServiceIn catalog: CatalogNode?) {
        let present: Set<ByteKey> = Set((catalog?.services ?? []).map { RowKey.service($0.id).folded.id })
        let count: Int = refusals.count
        refusals.removeAll { refusal in
            guard case .register(let register)? = refusal.command.command.kind, !register.hasService,
                let service = register.checks.first.map({ RowKey.service($0.serviceID) })
            else { return false }
            return self.rows.mark(of: service)?.isSynced == true && !present.contains(service.folded.id)
        }
        if refusals.count < count { self.sync.readsFirst = true }
    }

    /// One service whose token has ended makes a server deny the whole batch. This takes out of the refusals what the node's
    /// certificate allows: removals, the node's own rows, and new results of checks that the catalog has.
    /// - Returns: these parts. Empty if the batch had no others, because it would be denied again.
    static func takeTokenless(from refusals: inout [Refusal], catalog: CatalogNode?) -> [CatalogCommand] {
        guard refusals.allSatisfy(\.isDenied) else { return [] }
        let known = Dictionary((catalog?.checks ?? []).map { (ByteKey($0.id), $0) }) { first, _ in first }
        let parts = refusals.map { $0.command.split(known) }
        guard parts.contains(where: { $0.needingToken != nil }) else { return [] }
        refusals = zip(refusals, parts).compactMap { refusal, part in
            part.needingToken.map { Refusal(command: $0, reason: refusal.reason, isDenied: true) }
        }
        return parts.compactMap(\.tokenless)
    }

    /// While another node has this node's name, everything stays due. Otherwise a refused write waits for the next full sync,
    /// because the catalog would refuse it again.
    mutating func handle(_ refusals: [Refusal], of write: Write, nameIsTaken: Bool, at now: Instant) {
        defer { self.sync.sawNameTaken = false }
        if !nameIsTaken, self.sync.nameTaken != nil || self.sync.sawNameTaken {
            // The other node may have lost the name between the refusal and the read.
            (self.sync.nameTaken, self.sync.retryAt) = (nil, now + self.settings.nameInterval)
            return self.endExchange(isFullSync: write.isFullSync, succeeded: true, at: now)
        }
        guard nameIsTaken else {
            for refusal in refusals { self.reject(refusal) }
            return self.write(write, at: now)
        }
        let reason = refusals.last?.reason ?? ""
        let since = self.sync.nameTaken?.since ?? now
        let lasts: Bool = now.since(since) >= NameTaken.patience
        if lasts, self.sync.nameTaken?.isLogged != true { self.trace(.nameTaken(reason: reason)) }
        self.sync.nameTaken = NameTaken(since: since, reason: reason, isLogged: lasts)
        // The other node's rows will be deleted when it loses the name. So all rows of this node count as missing.
        _ = self.rows.compare(with: nil, comparesOutput: false)
        self.settleConfirmations()
        // After a machine was rebuilt, its old node keeps the name until its lease expires. That takes only a few seconds.
        let isNew = now.since(since) < self.settings.confirmationLimit
        self.sync.retryAt = now + (isNew ? self.settings.nameInterval : self.waitAfterRefusal)
        self.endExchange(isFullSync: write.isFullSync, succeeded: true, at: now)
    }

    private mutating func reject(_ refusal: Refusal) {
        self.sync.wasRefused = true
        self.trace(.refused(reason: refusal.reason))
        var refused: [RowKey: UInt64] = [:]
        for row in refusal.command.rows {
            switch row {
            case .node(let version):
                // If the command has other rows, they may be the reason.
                if refusal.command.rows.count > 1 { continue }
                self.rows.node.mark.invalidate()
                self.rows.node.mark.reject(version)
            case .service(let id, let version):
                self.rows.services[id]?.mark.reject(version)
                refused[RowKey(isService: true, id: id)] = version
            case .check(let id, let version, _):
                self.rows.checks[id]?.mark.reject(version)
                refused[RowKey(isService: false, id: id)] = version
            case .removal(let key, let number):
                if self.rows.removals[key] == number { self.rows.refusedRemovals.insert(key) }
                refused[key] = number
            }
        }
        self.refuseConfirmations(of: refused, reason: refusal.reason, isDenied: refusal.isDenied)
    }
}
