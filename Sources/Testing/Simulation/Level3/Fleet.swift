import AgentLink
import ClusterAPI
import FoundationEssentials
import Protocol
import Raft
import RaftInvariants
import Registry
import Units
import Views

/// Level 3: client agents with views, leases and rights, their clients, and an operator who changes what they ask about. The
/// fleet outlasts a world, because a restore into new servers begins another one.
/// Unchecked: a world and everything in it use only one thread.
final class Fleet: @unchecked Sendable {
    enum Direction: CaseIterable { case calls, replies }

    private struct Link: Hashable {
        let agent: Int
        let slot: Int
        let direction: Direction
    }

    private static let second: UInt64 = SwarmOptions.second
    private static let lookGap: UInt64 = 50 * SwarmOptions.millisecond

    private(set) var agents: [ObservedAgent] = []
    private(set) var state: CommittedState = .init()
    private var sawLeaderAt: UInt64 = 0
    /// True if the servers must be replaced by new ones.
    private(set) var wantsNewServers: Bool = false
    private unowned var world: World
    private var random: SimulationRandom
    private var due: [Int: (time: UInt64, body: () -> Void)] = [:]
    private var lastEvent: Int = 0
    /// The time until which each link is cut.
    private var cuts: [Link: UInt64] = [:]
    /// Half of the runs have the jobs that `ExpiringRows` checks.
    let hasJobs: Bool
    private var expiring = ExpiringRows()
    private var troubledAt: UInt64 = 0
    private var lastValue: UInt32 = 0
    private var backup: Registry = .init()
    /// The time from which the operator tries to restore the backup.
    private var restoresAt: UInt64?
    /// The times at which the leader changed or a server stood still.
    private var disturbances: [UInt64] = []
    private var lastLook: (leader: Int?, committed: UInt64) = (nil, 0)

    init(in world: World) {
        self.hasJobs = world.seed.isMultiple(of: 2)
        self.world = world
        self.random = SimulationRandom(seed: world.seed, concern: "fleet")
        world.fleet = self
        for number in 0..<self.random.within(2...3 as ClosedRange<Int>) {
            self.agents.append(ObservedAgent(self, number: number))
            self.start(number, after: self.random.within(0...2 * Self.second))
        }
        self.later(Self.lookGap, self.look)
        self.later(Self.second, self.operate)
        self.later(Self.second, self.ask)
    }

    /// The old world has ended, and this one has empty servers at the same addresses.
    func move(to world: World) {
        (self.world, self.wantsNewServers, self.lastLook) = (world, false, (nil, 0))
        world.fleet = self
        self.state.beginAnew(at: world.now)
        _ = self.expiring.note(self.state.registry, isReplaced: true, at: world.now)
        self.restoresAt = world.now + self.random.within(0...10 * Self.second)
        for (number, event) in self.due.sorted(by: { $0.key < $1.key }) {
            world.schedule(.fleet(number), at: event.time)
        }
    }

    func end() {
        for agent in self.agents { agent.stop(isKilled: true) }
        self.due = [:]
    }

    // MARK: - The interface for agents

    var hadLeaderAt: UInt64 { self.world.leader == nil ? self.sawLeaderAt : self.now }
    var isRestoring: Bool { self.restoresAt != nil }
    var now: UInt64 { self.world.now }
    /// The time that data needs between an agent and a server.
    var delay: UInt64 { 20_000 + self.random.exponential(mean: self.world.options.delay) }

    func later(_ time: UInt64, _ body: @escaping () -> Void) {
        self.lastEvent += 1
        self.due[self.lastEvent] = (self.now + time, body)
        self.world.schedule(.fleet(self.lastEvent), at: self.now + time)
    }

    func run(_ number: Int) { self.due.removeValue(forKey: number)?.body() }
    func fail(_ invariant: String, _ text: String) { self.world.invariants.fail(invariant, text) }
    func countAnswer() { self.world.tally.reads += 1 }
    func slot(at address: String) -> Int { self.world.addresses.slot(at: address) ?? 0 }
    func server(_ slot: Int) -> SimulatedServer? { (self.world.nodes[slot] as? ReplicaNode)?.server }
    func isPaused(_ slot: Int) -> Bool { self.world.isPaused[slot] > self.now }

    func isCut(_ agent: Int, _ slot: Int, _ direction: Direction) -> Bool {
        !self.world.isHealed && self.cuts[Link(agent: agent, slot: slot, direction: direction)] ?? 0 > self.now
    }

    func wasDisturbed(around time: UInt64, within span: UInt64) -> Bool {
        self.disturbances.reversed().prefix { $0 + span >= time }.contains { $0 <= time + span }
    }

    /// Nil if the catalog does not have the agent.
    func isAlive(_ agent: Int) -> Bool? {
        self.state.registry.check(Registry.agentCheckID, onNode: AgentProcess.name(agent)).map { $0.status == .passing }
    }

    func record(_ event: LinkEvent, of agent: Int) {
        switch event {
        case .using(let address):
            self.world.record(.agent, slot: self.slot(at: address), UInt64(agent), note: "is used")
        case .renewed(let renewal):
            self.world.record(.agent, UInt64(agent), renewal.position?.applied.rawValue ?? 0, note: "renewed")
            self.agents[agent].noteRenewal()
        case .lost:
            self.world.record(.agent, UInt64(agent), 1, note: "has lost its server")
            self.agents[agent].hasLostServer()
        case .away: self.world.record(.agent, UInt64(agent), 2, note: "has no servers")
        case .newHistory:
            self.world.record(.agent, UInt64(agent), 3, note: "finds another history")
            self.agents[agent].beginsAnew()
        }
    }

    // MARK: - Watching

    /// A leader may last for less than the time between two looks.
    func leaderElected() {
        self.sawLeaderAt = self.now
        self.disturbances.append(self.now)
    }

    /// Called for each committed entry, in order.
    func committed(_ envelope: LogEnvelope?, _ entry: Entry) {
        let before: [Bool?] = self.agents.map { self.isAlive($0.number) }
        let isRestored: Bool
        do {
            isRestored = try self.state.apply(envelope, at: entry.index, term: entry.term, now: self.now)
        } catch {
            return self.fail("I5", "entry \(entry.index) can't be applied: \(error)")
        }
        self.world.tally.writes += 1
        if let id = self.expiring.note(self.state.registry, isReplaced: isRestored, at: self.now) {
            self.fail("I35", "\(id) was removed although it was not over")
        }
        if isRestored { return self.restoresAt = nil }
        for agent in self.agents where before[agent.number] == true && self.isAlive(agent.number) == false {
            agent.hasExpired()
        }
    }

    private func look() {
        self.later(Self.lookGap, self.look)
        let (leader, slots): (Int?, Range<Int>) = (self.world.leader, self.world.nodes.indices)
        if leader != nil { self.sawLeaderAt = self.now }
        let majority: Set<Int> = self.majority(around: leader)
        // A restore shows in the views at once, and in the rights with the next lease.
        let isTroubled: Bool =
            majority.count < slots.count || leader != self.lastLook.leader
            || self.now < self.state.beganAt + 2 * Self.lookGap
        if leader != self.lastLook.leader || slots.contains(where: self.isPaused) { self.disturbances.append(self.now) }
        if isTroubled { self.troubledAt = self.now }
        if let id = self.expiring.overdue(at: self.now, troubledAt: self.troubledAt) {
            self.fail("I35", "\(id) is long over, and still there")
        }
        self.lastLook = (leader, self.world.invariants.committed)
        for agent in self.agents {
            let reached: [Int] = slots.filter { slot in
                !Direction.allCases.contains { self.isCut(agent.number, slot, $0) }
            }
            agent.look(reachable: majority.intersection(reached), isTroubled: isTroubled || reached.count < slots.count)
        }
    }

    /// The servers that work with the leader. Empty if they are no majority.
    private func majority(around leader: Int?) -> Set<Int> {
        guard let leader else { return [] }
        let working: [Int] = self.world.nodes.indices.filter { slot in
            guard let node = self.world.nodes[slot] as? ReplicaNode, node.isUp, !self.isPaused(slot) else {
                return false
            }
            return !node.isFull && node.diskFactor == 1 && node.appliedIndex >= self.lastLook.committed
                && (slot == leader || self.world.network.carriesCalls(between: slot, leader))
        }
        return working.contains(leader) && working.count * 2 > self.world.nodes.count ? Set(working) : []
    }

    // MARK: - Clients and the operator

    private func ask() {
        self.later(self.random.exponential(mean: 25 * SwarmOptions.millisecond), self.ask)
        if let agent = self.random.pick(self.agents), let subject = self.random.pick(Subject.all) {
            agent.ask(about: subject)
        }
    }

    /// Makes one write. Nobody waits for its result, because the log shows it.
    private func operate() {
        self.later(self.random.exponential(mean: 400 * SwarmOptions.millisecond), self.operate)
        if self.restoresAt == nil, self.random.chance(0.05) { self.backup = self.state.registry }
        guard let server = self.server(self.world.someServer(&self.random)), !server.isOver else { return }
        server.propose(self.nextCommand(), identity: "operator", timeout: .seconds(2), number: nil, by: nil) { _ in }
    }

    private func nextCommand() -> LogCommand {
        var command: LogCommand = .init()
        if !self.state.registry.hasDocuments {
            command.setFeatureLevel.level = Registry.boundedLevel
            return command
        }
        if self.restoresAt ?? .max <= self.now { return Self.restoring(self.backup) }
        if self.hasJobs, self.random.chance(0.2) {
            return self.expiring.nextCommand(at: self.now, &self.random)
        }
        // One token stays as it is for long, like that of DNS.
        let isSteady: Bool = !SimulatedTokens.isAllowed(0, in: self.state.registry)
        if isSteady, self.random.chance(0.5) { return Subject.token(0).command(self.random.chance(0.5) ? 1 : 3) }
        let subject: Subject = self.random.pick(Subject.all.filter { $0 != .token(0) }) ?? .service
        self.lastValue += 1
        return subject.command(subject.topic == nil ? [0, 1, 1, 2, 3, 3][self.random.below(6)] : self.lastValue)
    }

    static func restoring(_ backup: Registry) -> LogCommand {
        let rows: [UInt8] = backup.encodedRows(.restorable)
        var (begin, chunk, commit): (LogCommand, LogCommand, LogCommand) = (LogCommand(), LogCommand(), LogCommand())
        (begin.restoreBegin.id, chunk.restoreChunk.id, commit.restoreCommit.id) = (1, 1, 1)
        begin.restoreBegin.totalBytes = UInt64(rows.count)
        begin.restoreBegin.sha256 = .init(backup.hashes.restorable)
        chunk.restoreChunk.data = .init(rows)
        var command: LogCommand = .init()
        command.batch.commands = [begin, chunk, commit]
        return command
    }

    // MARK: - Faults

    private var faultLength: UInt64 { self.random.within(Self.second...25 * Self.second) }

    /// - Returns: false if the fault is not possible now.
    func install(_ fault: SwarmOptions.Fault) -> Bool {
        let agent: Int = self.random.below(self.agents.count)
        switch fault {
        case .oneWayCalls: return self.cutCalls()
        case .agentLink: self.cutLinks(of: agent)
        case .agentRestart: self.restart(agent, after: 0)
        case .outage:
            // Sometimes a minority stays.
            let (slots, length): (Range<Int>, UInt64) = (self.world.nodes.indices, self.faultLength)
            for slot in slots.dropFirst(self.random.chance(0.4) ? 1 : 0) where self.world.nodes[slot].isUp {
                self.world.nodes[slot].crash()
                self.world.scheduleRestart(slot, after: length)
            }
            self.restart(agent, after: self.random.within(0...length))
        case .restore:
            guard self.backup.hasDocuments, self.restoresAt == nil else { return false }
            if self.random.chance(0.75) { self.wantsNewServers = true } else { self.restoresAt = self.now }
        default: return false
        }
        return true
    }

    /// An agent's follower and the leader lose one direction between them: all of it, or only calls, or only their replies.
    private func cutCalls() -> Bool {
        let used: [Int] = self.agents.compactMap { $0.process?.link.server.map(self.slot(at:)) }
        guard let leader = self.world.leader, let follower = self.random.pick(used.filter { $0 != leader }) else {
            return false
        }
        let (end, way): (UInt64, Int) = (self.now + self.faultLength, self.random.below(4))
        if way == 0 {
            self.world.schedule(.partitionEnds(self.world.network.cut([(follower, leader)])), at: end)
        } else {
            self.world.network.mute(callsOf: follower, to: leader, onlyReplies: way == 1, until: end)
        }
        return true
    }

    /// The agent loses one direction or both, to its server or to all servers.
    private func cutLinks(of agent: Int) {
        let inUse: Int? = self.agents[agent].process?.link.server.map { self.slot(at: $0) }
        let slots: [Int] = self.random.chance(0.5) ? inUse.map { [$0] } ?? [] : Array(self.world.nodes.indices)
        let directions: [Direction] = [[.calls], [.replies], Direction.allCases][self.random.below(3)]
        let end: UInt64 = self.now + self.faultLength
        for slot in slots {
            for direction in directions { self.cuts[Link(agent: agent, slot: slot, direction: direction)] = end }
        }
    }

    private func restart(_ agent: Int, after time: UInt64) {
        self.later(time) {
            if self.world.isHealed { return }
            let isKilled: Bool = self.random.chance(0.6)
            self.world.record(.agent, UInt64(agent), isKilled ? 5 : 4, note: "ends")
            self.agents[agent].stop(isKilled: isKilled)
            self.start(agent, after: self.random.within(0...2 * Self.second))
        }
    }

    private func start(_ agent: Int, after time: UInt64) {
        self.later(time) {
            var servers: [String] = self.world.nodes.indices.map { self.world.addresses.address(of: $0) }
            self.random.shuffle(&servers)
            self.agents[agent].start(servers: servers, seed: self.random.next())
        }
    }
}
