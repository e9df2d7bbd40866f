import NIOCore
import Synchronization
import Threads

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
    }

    private let state = Mutex(State())
    /// For the warning that no instance accepts connections.
    let warnings: LogThrottle = .init(every: .seconds(10))

    func update(_ legs: [Leg]) { self.state.withLock { $0.legs = legs } }

    /// True when the agent has sent the targets and their instances, even if there are none.
    var isKnown: Bool { self.state.withLock { !$0.legs.isEmpty } }

    /// The instances to try, in order. If no instance of a target accepts the connection, those of the next follow.
    func candidates() -> [Candidate] {
        self.state.withLock { $0.legs }.flatMap { leg in
            leg.instances.candidates().map { Candidate(target: leg.target, address: $0) }
        }
    }
}
