import Protocol
import Units

/// The time of each server's last change between healthy and unhealthy. Only the leader keeps this. Like in Consul, a
/// new leader starts again from zero.
public struct ServerStability: Sendable, Equatable {
    private struct State: Equatable {
        var isHealthy: Bool
        var since: Instant
        /// The time by the wall clock, in nanoseconds since 1970.
        var wallTime: UInt64
    }

    private var states: [UInt64: State] = [:]

    public init() {}

    /// Stores the current health of all servers. Servers that are not in the list are forgotten.
    public mutating func note(_ servers: [(id: UInt64, isHealthy: Bool)], at now: Instant, wallTime: UInt64) {
        var states: [UInt64: State] = [:]
        for server in servers {
            let known = self.states[server.id]
            states[server.id] =
                known?.isHealthy == server.isHealthy
                ? known : State(isHealthy: server.isHealthy, since: now, wallTime: wallTime)
        }
        self.states = states
    }

    /// How long a server has been healthy without interruption. Nil when it is not healthy.
    public func healthyTime(of id: UInt64, at now: Instant) -> Nanoseconds? {
        guard let state = self.states[id], state.isHealthy else { return nil }
        return now.since(state.since)
    }

    /// The data for other servers, in order of the ids.
    public var message: [PeerServerStability] {
        self.states.sorted { $0.key < $1.key }.map { id, state in
            var stability = PeerServerStability()
            stability.id = id
            stability.sinceMs = state.wallTime / 1_000_000
            return stability
        }
    }
}
