import RaftInvariants
import Units

// A run at level 3.
extension Simulation {
    /// - Parameter world: replaced whenever a backup is restored into new servers.
    static func play(agentsIn world: inout World) -> Outcome {
        let fleet: Fleet = .init(in: world)
        defer { fleet.end() }
        world.begin()
        while world.run(to: world.options.safetyPhase, until: { fleet.wantsNewServers }) {
            let next: World = world.successor()
            fleet.move(to: next)
            world = next
            world.begin(after: world.nodeRandom.within(0...6 * SwarmOptions.second))
        }
        if let finding = world.invariants.finding { return .safety(finding) }
        world.heal()
        let isSettled: Bool = world.run(to: world.now + 60 * SwarmOptions.second) {
            fleet.agents.allSatisfy(\.isSettled) && !fleet.isRestoring
        }
        // The answers of this time show whether the agents have caught up.
        if world.invariants.finding == nil { world.run(to: world.now + 7 * SwarmOptions.second) }
        if let finding = world.invariants.finding { return .safety(finding) }
        guard isSettled else {
            return .liveness(Finding("I20", "the servers don't work 60 s after the heal", time: world.now))
        }
        for agent in fleet.agents { agent.checkEnd() }
        return world.invariants.finding.map { .liveness($0) } ?? Self.floors(world)
    }
}

extension SwarmOptions {
    /// The invariants of agents are about time, so Raft has its usual settings and the network its usual speed.
    static func ofAgents(seed: UInt64) -> SwarmOptions {
        var random: SimulationRandom = .init(seed: seed, concern: "options of level 3")
        var options: SwarmOptions = .init()
        (options.servers, options.clients) = (random.chance(0.25) ? 5 : 3, 0)
        options.safetyPhase = random.within(40...90) * Self.second
        options.delay = random.within(200_000...5_000_000)
        options.hop = [0, 20_000, 1_000_000][random.below(3)]
        if random.chance(0.3) { options.snapshotThreshold = random.within(20...100) }
        let ofServers: [Fault] = [
            .crash, .crashLeader, .pause, .isolate, .halves, .oneWay, .clog, .fullDisk, .transfer,
        ]
        options.faults =
            ofServers.filter { _ in random.chance(0.3) } + Fault.onlyLevelThree.filter { _ in random.chance(0.6) }
        options.faultGap = random.within(2...12) * Self.second
        // Some invariants excuse an agent that several faults hit at once.
        if random.chance(0.3) {
            (options.faults, options.faultGap) = (
                random.pick(Fault.onlyLevelThree).map { [$0] } ?? [], 12 * Self.second
            )
        }
        return options
    }
}
