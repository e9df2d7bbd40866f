import APIModel
import HealthChecks
import Protocol
import Units

extension AgentCore {
    /// Updates the alias checks for services on this machine. An alias of an alias needs another round. If aliases refer to each
    /// other in a circle, the number of rounds is limited.
    mutating func settleAliases(at now: Instant) {
        for _ in 0...self.localAliases.count {
            let aliases = self.takeOutdatedAliases()
            if aliases.isEmpty { return }
            var services: Set<ByteKey> = [ByteKey("")]
            for key in aliases { services.insert(ByteKey(self.rows.checks[key]?.definition.aliasService ?? "")) }
            let checks = self.rows.checkRows(of: services)
            var changed = false
            for key in aliases where self.settleAlias(key, checks, at: now) { changed = true }
            if !changed { return }
            self.sync.isWoken = true
        }
    }

    /// The ids of the aliases whose result may have changed since the last call, in order.
    private mutating func takeOutdatedAliases() -> [ByteKey] {
        let targets = self.rows.services.changed.union(self.rows.checks.changedTargets)
        (self.rows.services.changed, self.rows.checks.changedTargets) = ([], [])
        // The node's checks count for every alias.
        if targets.contains(ByteKey("")) { return self.localAliases.sorted() }
        return targets.flatMap { self.rows.checks.aliases.ids(in: $0) }.sorted()
    }

    private mutating func settleAlias(_ key: ByteKey, _ byService: [ByteKey: [LogCheck]], at now: Instant) -> Bool {
        guard let alias = self.rows.checks[key] else { return false }
        let target = AliasTarget(alias.definition)
        let service = ByteKey(target.service)
        // An alias that belongs to its own target must ignore itself. Otherwise it would stay critical forever.
        let checks = ((byService[service] ?? []) + (byService[ByteKey("")] ?? [])).filter { ByteKey($0.id) != key }
        let (status, output) = target.verdict(of: checks) { self.rows.services[service] != nil }
        return self.note(status, output: output, for: key, at: now)
    }
}
