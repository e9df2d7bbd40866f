import ClusterAPI
import Protocol
import Registry
import Units

// After a restore, the catalog has this node as it was at the time of the backup, or not at all.

extension AgentCore {
    /// The cluster has begun another history. A full sync follows as soon as no request is open. It also writes the rows that
    /// the catalog has refused.
    public mutating func startAnew(at now: Instant) -> [AgentDirective] {
        self.sync.isOutdated = true
        self.sync.isWoken = true
        self.sync.retryAt = nil
        return self.settle(at: now)
    }

    /// Removes the rows that were deregistered here and have come back with a backup. No check would ever fail for them.
    mutating func removeRevived(in catalog: CatalogNode) {
        var past: RecentTable<RowKey, String> = self.pastRemovals
        self.removeUnknown(in: catalog) { past[$0] == $1 }
    }

    /// Removes all rows that this agent does not know, after it has lost a part of its registrations.
    mutating func removeForgotten(in catalog: CatalogNode) {
        let kept: [RowKey] = [.service("consul"), .check(Registry.agentCheckID)]
        self.removeUnknown(in: catalog) { key, _ in !kept.contains(key) }
    }

    /// Removes the checks that this agent wrote in a past that it does not remember, as after a rollback of its machine. Nobody
    /// runs them. If their service is unknown too, it is removed with them in one step: without checks it would count as passing.
    mutating func removeAbandoned(in catalog: CatalogNode) {
        // Up to 0.4.0, a direct registration could have an agent's form. An upgrade rewrites the node, so such rows are older.
        guard catalog.node.meta[SeraiVersion.metaKey] == SeraiVersion.number else { return }
        var abandoned: Set<RowKey> = []
        for check in catalog.checks where check.isWrittenByAgent && self.rows.mark(of: .check(check.id)) == nil {
            guard catalog.recentChecks.contains(check.id) else { continue }
            let service: RowKey = .service(check.serviceID)
            let isAlone: Bool = ["", "consul"].contains(check.serviceID) || self.rows.mark(of: service) != nil
            abandoned.insert(isAlone ? .check(check.id) : service)
        }
        if !abandoned.isEmpty { self.removeUnknown(in: catalog) { key, _ in abandoned.contains(key) } }
    }

    private mutating func removeUnknown(in catalog: CatalogNode, where isMeant: (RowKey, _ owner: String) -> Bool) {
        let rows: [(key: RowKey, owner: String)] =
            catalog.services.map { (RowKey.service($0.id), $0.name) }
            + catalog.checks.map { (RowKey.check($0.id), $0.serviceName) }
        for (key, owner) in rows where self.rows.mark(of: key) == nil && self.rows.removals[key] == nil {
            guard isMeant(key, owner) else { continue }
            self.noteRemoval(key)
            self.rows.removalOwners[key] = owner
        }
    }
}
