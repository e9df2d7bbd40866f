import ClusterAPI
import Protocol
import Units

// After a restore, the catalog has this node as it was at the time of the backup, or not at all.

extension AgentCore {
    /// The cluster has begun another history. A full sync follows as soon as no request is open. It also writes the rows that
    /// the catalog has refused.
    package mutating func startAnew(at now: Instant) -> [AgentDirective] {
        self.sync.isOutdated = true
        self.sync.isWoken = true
        self.sync.retryAt = nil
        return self.settle(at: now)
    }

    /// Removes the rows that were deregistered here and have come back with a backup. No check would ever fail for them.
    mutating func removeRevived(in catalog: CatalogNode) {
        let rows: [(key: RowKey, owner: String)] =
            catalog.services.map { (RowKey.service($0.id), $0.name) }
            + catalog.checks.map { (RowKey.check($0.id), $0.serviceName) }
        for (key, owner) in rows where self.rows.mark(of: key) == nil && self.rows.removals[key] == nil {
            guard self.pastRemovals[key] == owner else { continue }
            self.noteRemoval(key)
            self.rows.removalOwners[key] = owner
        }
    }
}
