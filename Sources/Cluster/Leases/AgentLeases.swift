import Registry
import Units

/// The agents that keep their lease at one server.
public struct AgentLeases: Sendable {
    private struct Lease {
        /// The time of the last message.
        var seen: Instant
        var coordinate: Coordinate?
        /// True if the agent was told that this server stops.
        var isDismissed: Bool = false
        /// True until the agent renews. It may have been refused, or have given up before the answer came.
        var isNewcomer: Bool = true
    }

    /// The leases, by the name of the node.
    private var leases: [String: Lease] = [:]
    /// The agents whose network coordinates may differ from those in the registry.
    private var moved: Set<String> = []
    /// True when this server is about to stop. Agents are then sent to other servers.
    public var isDismissing: Bool = false
    public var reports: LeaseReports = .init()
    /// The last call of `alive`.
    public private(set) var reportedAt: Instant = .start
    public private(set) var reportCount: UInt64 = 0
    /// Empty unless this server leads.
    public var census: AgentCensus = .init()
    /// The next agents that renew their lease are sent to this server.
    public var moves: (target: String, count: UInt32) = ("", 0)

    /// For this long after its last message, an agent counts as alive. With the lease of 10 s, a dead one is critical within 15 s.
    private static let memory: Nanoseconds = .milliseconds(4500)

    public init() {}

    /// False if an agent may not know yet that this server stops.
    public var hasDismissedAll: Bool { self.leases.values.allSatisfy(\.isDismissed) }

    /// - Parameter isOwner: false while the name belongs to an earlier incarnation of the node, whose lease must expire.
    public mutating func note(_ name: String, isOwner: Bool, isFirst: Bool, _ coordinate: Coordinate, at now: Instant) {
        guard isOwner else { return }
        var lease: Lease = self.leases[name] ?? Lease(seen: now)
        (lease.seen, lease.isDismissed, lease.isNewcomer) = (now, self.isDismissing, lease.isNewcomer && isFirst)
        if lease.coordinate != coordinate, coordinate.isSensible {
            lease.coordinate = coordinate
            self.moved.insert(name)
        }
        self.leases[name] = lease
    }

    /// The names of the agents that are alive, in order. The others are forgotten.
    public mutating func alive(at now: Instant) -> [String] {
        (self.reportedAt, self.reportCount) = (now, self.reportCount + 1)
        for name in self.leases.filter({ now.since($0.value.seen) >= Self.memory }).keys {
            self.leases[name] = nil
            self.moved.remove(name)
        }
        return self.leases.keys.sorted()
    }

    /// The names of the agents that may not use this server although they have asked it, in order.
    public var newcomers: [String] {
        self.leases.indices.filter { self.leases.values[$0].isNewcomer }.map { self.leases.keys[$0] }.sorted()
    }

    /// - Parameter ofAll: true to include the agents whose coordinates were found in the registry.
    public func coordinates(ofAll: Bool) -> [String: Coordinate] {
        self.leases.filter { ofAll || self.moved.contains($0.key) }.compactMapValues(\.coordinate)
    }

    /// Notes which of these coordinates the registry has.
    public mutating func compared(_ coordinates: [String: Coordinate], missing: Set<String>) {
        for (name, coordinate) in coordinates where self.leases[name]?.coordinate == coordinate {
            if missing.contains(name) { self.moved.insert(name) } else { self.moved.remove(name) }
        }
    }
}
