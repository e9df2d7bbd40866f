import RaftInvariants

// A run at level 5.
extension Simulation {
    /// - Parameter world: the primary's. Afterwards it is the one to report, with the tallies and trace hashes of all.
    static func play(datacentersFrom world: inout World, traceCapacity: Int, echo: ((String) -> Void)?) -> Outcome {
        let secondaries: [World] = (2...2 + world.seed % 2).map { number in
            World(
                seed: Digest.mixed(Digest.mixed(world.seed) ^ number), level: world.level, options: world.options,
                canary: false,
                traceCapacity: traceCapacity, echo: echo.map { echo in { echo("\($0) (dc\(number))") } })
        }
        let all = Datacenters([world] + secondaries)
        let isSettled: Bool = Self.settle(all)
        let places: [String] = all.members.map {
            "\($0.name) at \(String(describing: $0.position)): \(Self.describe($0.world))"
        }
        all.end()
        world = (all.failed ?? all.primary).world
        for other in all.members.map(\.world) where other !== world {
            world.tally.add(other.tally)
            world.record(.phase, other.trace.digest.value, note: "trace of another datacenter")
        }
        (world.tally.writes, world.tally.reads) = (all.checks.writes, all.checks.copies)
        if let finding = world.invariants.finding { return .safety(finding) }
        if isSettled { return Self.floors(world) }
        return .liveness(Finding("I42", "the copies don't settle: \(places.joined(separator: "; "))", time: all.now))
    }

    private static func settle(_ all: Datacenters) -> Bool {
        all.run(for: all.primary.world.options.safetyPhase)
        if all.failed != nil { return false }
        for member in all.members { member.world.heal() }
        let (copies, limit): (Int, UInt64) = (all.checks.copies + Self.readsFloor, 120 * SwarmOptions.second)
        guard all.run(for: limit, until: { all.checks.copies >= copies && all.checks.writes >= Self.writesFloor })
        else { return false }
        all.isWriting = false
        return all.run(for: limit) { all.members.dropFirst().allSatisfy(\.isSettled) }
    }
}

extension SwarmOptions {
    /// The options of each cluster. `Datacenters` draws the faults between them.
    static func ofDatacenters(seed: UInt64) -> SwarmOptions {
        var random = SimulationRandom(seed: seed, concern: "options of level 5")
        var options = SwarmOptions()
        options.clients = 0
        options.safetyPhase = random.within(30...60) * Self.second
        options.delay = random.within(200_000...5_000_000)
        options.hop = [0, 20_000, 1_000_000][random.below(3)]
        if random.chance(0.3) { options.snapshotThreshold = random.within(20...100) }
        let faults: [Fault] = [.crash, .crashLeader, .pause, .isolate, .halves, .oneWay, .clog, .transfer]
        options.faults = faults.filter { _ in random.chance(0.4) }
        options.faultGap = random.within(4...12) * Self.second
        return options
    }
}
