import Synchronization

/// Where the connections to one upstream go.
final class UpstreamPath: Sendable {
    struct Leg: Sendable {
        var target: UpstreamTarget
        var instances: UpstreamInstances
    }

    struct Candidate: Sendable {
        var target: UpstreamTarget
        var address: ProxyDefinition.Address
    }

    private struct State {
        /// The later ones are for failover.
        var legs: [Leg] = []
        var lastComplaint: ContinuousClock.Instant?
    }

    private let state = Mutex(State())

    func update(_ legs: [Leg]) { self.state.withLock { $0.legs = legs } }

    /// True when the agent has sent the targets and their instances, even if there are none.
    var isKnown: Bool { self.state.withLock { !$0.legs.isEmpty } }

    /// The instances to try, in order. If no instance of a target accepts the connection, those of the next follow.
    func candidates() -> [Candidate] {
        self.state.withLock { $0.legs }.flatMap { leg in
            leg.instances.candidates().map { Candidate(target: leg.target, address: $0) }
        }
    }

    /// Returns true at most once in ten seconds. It limits the warnings that no instance accepts connections.
    func mayComplain(at now: ContinuousClock.Instant = .now) -> Bool {
        self.state.withLock { state in
            if let last = state.lastComplaint, now - last < .seconds(10) { return false }
            state.lastComplaint = now
            return true
        }
    }
}
