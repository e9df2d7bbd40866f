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

    /// Removes the rows that this agent wrote and does not know, as after a restore or the rollback of its machine. Nobody checks them.
    /// - Parameter all: true to remove those of other writers too, as Consul's agent would have.
    mutating func removeForgotten(in catalog: CatalogNode, all: Bool) {
        let kept: [RowKey] = [.service("consul"), .check(Registry.agentCheckID)]
        // Another program may have changed the tags of a service. Without its checks, that would count as passing.
        let own: Set<RowKey> = catalog.ownRows.union(
            catalog.checks.filter { catalog.ownRows.contains(.check($0.id)) }.map { RowKey.service($0.serviceID) })
        func remove(_ key: RowKey, of owner: String) {
            guard self.rows.mark(of: key) == nil, self.rows.removals[key] == nil, all || own.contains(key),
                !kept.contains(key)
            else { return }
            self.noteRemoval(key)
            self.rows.removalOwners[key] = owner
        }
        for service in catalog.services { remove(.service(service.id), of: service.name) }
        for check in catalog.checks { remove(.check(check.id), of: check.serviceName) }
    }
}
