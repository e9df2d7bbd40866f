import Units

/// One seed: two sites that are linked or peered go through three storms of faults, and must recover from each.
/// `docs/internals/simulation.md` has the faults and the invariants.
public struct DialRun: Sendable, Equatable {
    /// What a run can cover.
    public enum Event: Sendable, CaseIterable {
        case cut, oneWayCut, slowLine, hang, deadConnections, restart, isolation, lag, move, wipe, restore, deletion
        case lastingFault, silence, timeout, callerDialed, conversation, relay, inquiryWithoutDeletion, end, lateOutcome
    }

    /// The first invariant that was broken.
    public let finding: String?
    public let counts: [Event: Int]

    /// - Parameter echo: gets each fault, directive and outcome as text.
    public init(seed: UInt64, echo: ((String) -> Void)? = nil) {
        let world: World = .init(seed: seed, echo: echo)
        world.begin()
        world.run(for: .seconds(5))
        for round in 1...3 {
            world.storm(mayDelete: round == 3)
            world.heal()
            world.run(for: world.recoveryTime)
            world.isCalm = true
            world.run(for: .seconds(8))
            world.isCalm = false
        }
        world.end()
        (self.finding, self.counts) = (world.finding, world.counts)
    }
}
