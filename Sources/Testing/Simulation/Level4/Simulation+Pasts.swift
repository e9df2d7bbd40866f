import RaftInvariants
import Units

// A run at level 4.
extension Simulation {
    static func play(pastsIn world: World) -> Outcome {
        let pasts = Pasts(in: world)
        defer { pasts.end() }
        world.begin()
        world.run(to: world.options.safetyPhase)
        if world.invariants.finding == nil { world.heal() }
        let outcome: Outcome = Self.settle(pasts, in: world)
        guard case .liveness = outcome, pasts.chooseAPast() else { return outcome }
        return Self.settle(pasts, in: world, isRecovered: true)
    }

    private static func settle(_ pasts: Pasts, in world: World, isRecovered: Bool = false) -> Outcome {
        let writes: Int = world.tally.writes + Self.writesFloor
        for _ in 0..<120 where world.invariants.finding == nil {
            if world.tally.writes >= writes, pasts.checks.unsettled == nil {
                pasts.checks.checkEnd()
                return world.invariants.finding.map { .safety($0) } ?? Self.floors(world)
            }
            world.run(to: world.now + SwarmOptions.second)
        }
        if let finding = world.invariants.finding { return .safety(finding) }
        if !isRecovered, pasts.checks.needsRecovery { return .vacuous("no past has a quorum") }
        let reason: String = pasts.checks.unsettled ?? "too few writes"
        let start: String = isRecovered ? "recovery" : "heal"
        return .liveness(
            Finding("I39", "120 s after the \(start), \(reason): \(Self.describe(world))", time: world.now))
    }
}

extension SwarmOptions {
    /// The jobs count in seconds, so Raft has its usual settings.
    static func ofPasts(seed: UInt64) -> SwarmOptions {
        var random = SimulationRandom(seed: seed, concern: "options of level 4")
        var options = SwarmOptions()
        (options.servers, options.clients, options.keys) = (random.chance(0.25) ? 5 : 3, 0, 1)
        options.safetyPhase = random.within(50...100) * Self.second
        options.delay = random.within(200_000...5_000_000)
        options.hop = [0, 20_000, 1_000_000][random.below(3)]
        // Each image has a copy of the write-ahead log.
        options.checkpointPages = 20
        if random.chance(0.3) { options.snapshotThreshold = random.within(20...100) }
        let others: [Fault] = [.crash, .crashLeader, .pause, .isolate, .halves, .oneWay, .clog, .restore]
        options.faults =
            others.filter { _ in random.chance(0.2) } + Fault.onlyLevelFour.filter { _ in random.chance(0.7) }
        options.faultGap = random.within(3...12) * Self.second
        return options
    }
}
