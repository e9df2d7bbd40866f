import AccessPolicy
import Authentication
import ClusterAPI
import Protocol
import RaftInvariants
import Registry
import Units

/// I29: rights end on every server when a token is deleted or its policy changes. Somebody does this all the time. Servers
/// decide with the product's `ServerCallers`. Level 3 checks the same for client agents.
/// Unchecked: a world and everything in it use only one thread.
final class Revocations: @unchecked Sendable {
    private enum Event {
        case change
        case look
    }

    /// A run is too short for the usual times.
    static let settings = {
        var settings = AccessSettings()
        (settings.isEnabled, settings.defaultPolicy) = (true, .deny)
        (settings.tokenTTL, settings.longestExtension) = (.seconds(4), .seconds(8))
        return settings
    }()

    private unowned let world: World
    private var random: SimulationRandom
    private var tokens = SimulatedTokens()
    private var events: [Event] = []
    private var isStopped = false

    init(world: World) {
        self.world = world
        self.random = SimulationRandom(seed: world.seed, concern: "revocations")
    }

    /// Only a third of the runs have revocations, because the changes fill the log.
    func begin() {
        guard self.random.chance(0.35) else { return }
        self.schedule(.change, after: SwarmOptions.second)
        self.schedule(.look, after: SwarmOptions.second)
    }

    /// From here on, rights don't change.
    func stop() { self.isStopped = true }

    /// Called for each committed entry that is carried out.
    func committed(_ envelope: LogEnvelope, at index: UInt64) { self.tokens.committed(envelope.command, at: index) }

    private func complain(_ text: String) { self.world.invariants.fail("I29", text) }

    // MARK: - Events

    private func schedule(_ event: Event, after time: UInt64) {
        self.events.append(event)
        self.world.schedule(.revocations(self.events.count - 1), at: self.world.now + time)
    }

    func run(_ number: Int) {
        switch self.events[number] {
        case .change: self.change()
        case .look: self.look()
        }
    }

    /// Creates or deletes a token, or changes its policy. This does not wait for the result, because the log shows it.
    private func change() {
        if self.isStopped { return }
        self.schedule(.change, after: self.random.exponential(mean: 400 * SwarmOptions.millisecond))
        let token = self.random.below(SimulatedTokens.count)
        let (isPolicy, isMore) = (self.random.chance(0.5), self.random.chance(0.6))
        let command =
            isPolicy
            ? SimulatedTokens.command(token, isAllowed: isMore) : SimulatedTokens.command(token, exists: isMore)
        let slot = self.world.someServer(&self.random)
        guard let server = (self.world.nodes[slot] as? ReplicaNode)?.server, !server.isOver else { return }
        self.world.record(.request, slot: slot, UInt64(token), isPolicy ? 1 : 0, isMore ? 1 : 0, note: "rights")
        server.propose(command, identity: "access", timeout: .seconds(5), number: nil, by: nil) { _ in }
    }

    /// Each server decides by exactly the state that it has.
    private func look() {
        self.schedule(.look, after: 50 * SwarmOptions.millisecond)
        for node in self.world.nodes {
            guard let server = (node as? ReplicaNode)?.server, !server.isOver, let view = server.currentView,
                view.registry.appliedIndex.rawValue <= self.world.oracle.applied
            else { continue }
            let index = view.registry.appliedIndex.rawValue
            for token in 0..<SimulatedTokens.count {
                let found = SimulatedTokens.standing(server.callers.known(SimulatedTokens.secret(token)))
                let expected = self.tokens.standing(token, at: index)
                if found == expected { continue }
                self.complain("s\(node.slot) says \(found) of token \(token) at \(index), which is \(expected)")
            }
        }
    }
}
