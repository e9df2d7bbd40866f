import Registry
import Units

/// The agents that keep their lease at one server.
package struct AgentLeases: Sendable {
    /// By name: the time of the last message.
    private var lastSeen: [String: Instant] = [:]
    /// The network coordinates that the agents report.
    private(set) var coordinates: [String: Coordinate] = [:]
    /// True when this server is about to stop. Agents are then sent to other servers.
    var isDismissing: Bool = false
    var reports: LeaseReports = LeaseReports()

    /// For this long after its last message, an agent counts as alive.
    private static let memory: Nanoseconds = .seconds(5)

    package init() {}

    /// - Parameter isOwner: false while the name belongs to an earlier incarnation of the node, whose lease must expire.
    mutating func note(_ name: String, isOwner: Bool, _ coordinate: Coordinate, at now: Instant) {
        if self.isDismissing {
            self.lastSeen[name] = nil
        } else if isOwner {
            self.lastSeen[name] = now
            if coordinate.isSensible { self.coordinates[name] = coordinate }
        }
    }

    /// The names of the agents that are alive, in order. The others are forgotten.
    mutating func alive(at now: Instant) -> [String] {
        let heard: [String: Instant] = self.lastSeen.filter { now.since($0.value) < Self.memory }
        self.lastSeen = heard
        self.coordinates = self.coordinates.filter { heard[$0.key] != nil }
        return heard.keys.sorted()
    }
}
