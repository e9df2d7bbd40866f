import ClusterAPI
import Protocol
import RaftInvariants
import Registry
import Replication
import Units

/// Level 5: a primary, its secondaries, the line between them, and their operator. The worlds run in turn for one step of the
/// same time. They affect each other only between steps.
/// Unchecked: all worlds of a run use only one thread.
final class Datacenters: @unchecked Sendable {
    private struct Cut {
        let until: UInt64
        let stopsRequests: Bool
        let stopsResponses: Bool
        let refuses: Bool
    }

    private(set) var members: [Datacenter] = []
    var random: SimulationRandom
    var checks: CopyChecks = .init()
    var isWriting: Bool = true
    private(set) var now: UInt64 = 0
    /// The events, by the number of their step.
    private var due: [UInt64: [() -> Void]] = [:]
    private var cuts: [String: Cut] = [:]
    private let latency: UInt64
    private let lossChance: Double

    private static let step: UInt64 = 2 * SwarmOptions.millisecond
    private static let second: UInt64 = SwarmOptions.second

    /// - Parameter worlds: the primary's comes first.
    init(_ worlds: [World]) {
        var random = SimulationRandom(seed: worlds[0].seed, concern: "datacenters")
        self.latency = random.within(5...150) * SwarmOptions.millisecond
        self.lossChance = [0, 0.01, 0.05][random.below(3)]
        self.random = random
        self.members = worlds.enumerated().map { Datacenter("dc\($0.offset + 1)", $0.element, among: self) }
        for member in self.members.dropFirst(2) { member.accepts = self.random.chance(0.5) }
        for member in self.members {
            member.world.begin()
            self.later(Self.second) { self.operate(member) }
        }
        self.later(5 * Self.second, self.strike)
    }

    var primary: Datacenter { self.members[0] }
    var failed: Datacenter? { self.members.first { $0.world.invariants.finding != nil } }
    private var isHealed: Bool { self.primary.world.isHealed }

    /// Ends early at a violation.
    /// - Returns: true if `until` returned true.
    @discardableResult
    func run(for time: UInt64, until: () -> Bool = { false }) -> Bool {
        let end: UInt64 = self.now + time
        while self.now < end, self.failed == nil {
            if self.now.isMultiple(of: Self.second), until() { return true }
            self.now += Self.step
            for member in self.members { member.world.run(to: self.now) }
            for event in self.due.removeValue(forKey: self.now / Self.step) ?? [] where self.failed == nil { event() }
        }
        return false
    }

    func end() {
        for member in self.members { member.world.end() }
        self.due = [:]
    }

    private func later(_ time: UInt64, _ event: @escaping () -> Void) {
        self.due[(self.now + time) / Self.step + 1, default: []].append(event)
    }

    // MARK: - The line

    /// `finish` may be called twice, or never.
    func send(
        _ body: [UInt8], from home: Datacenter, to target: Int, finish: @escaping @Sendable (CopyProcess.Reply) -> Void
    ) {
        for _ in 0..<(self.random.chance(self.lossChance) ? 2 : 1) {
            self.carry(for: home, isRequest: true, finish) {
                let servers: [SimulatedServer] = self.primary.servers
                guard self.primary.hasLinks, !servers.isEmpty else { return finish(.failure(.unreachableDatacenter)) }
                servers[target % servers.count].copying?.answer(body, from: home.name) { reply in
                    self.carry(for: home, isRequest: false, finish) {
                        finish(reply)
                        if self.random.chance(0.01) { self.crashLeaderSoon(of: home) }
                    }
                }
            }
        }
    }

    private func carry(
        for home: Datacenter, isRequest: Bool, _ finish: @escaping (CopyProcess.Reply) -> Void,
        arrive: @escaping () -> Void
    ) {
        let isLate: Bool = !self.isHealed && self.random.chance(self.lossChance)
        self.later(self.latency + self.random.exponential(mean: isLate ? 2 * Self.second : self.latency / 4)) {
            let cut: Cut? = self.cuts[home.name].flatMap {
                $0.until > self.now && (isRequest ? $0.stopsRequests : $0.stopsResponses) ? $0 : nil
            }
            let isLost: Bool = !self.isHealed && (cut != nil || self.random.chance(self.lossChance))
            home.world.record(
                isLost ? .dropped : .delivered, note: isRequest ? "request to the primary" : "response of the primary")
            if !isLost { return arrive() }
            // Mostly, the transport notices the silence before the call's time is over.
            if cut?.refuses == true || self.random.chance(0.9) {
                self.later(cut?.refuses == true ? 0 : 3 * Self.second) { finish(.failure(.unreachableDatacenter)) }
            }
        }
    }

    // MARK: - Faults

    /// The leader may just be writing the response that it got.
    private func crashLeaderSoon(of home: Datacenter) {
        self.later(self.random.within(0...5 * Self.step)) {
            guard !self.isHealed, let leader = home.world.leader, home.world.faults.crash(leader) else { return }
            home.world.tally.count(.crashLeader)
        }
    }

    private func strike() {
        guard !self.isHealed, let secondary = self.random.pick(Array(self.members.dropFirst())) else { return }
        self.later(self.random.exponential(mean: 5 * Self.second), self.strike)
        switch self.random.below(10) {
        case 0:
            self.primary.world.record(.fault, note: "the primary is emptied")
            self.primary.world.tally.count(.wipe)
            self.primary.empty()
            self.checks.beginHistory()
        case 1, 2: self.restore(self.primary)
        case 3: self.restore(secondary)
        default:
            let way: Int = self.random.below(3)
            self.cuts[secondary.name] = Cut(
                until: self.now + self.random.within(0...8 * Self.second), stopsRequests: way != 0,
                stopsResponses: way != 1,
                refuses: self.random.chance(0.5))
            secondary.world.record(.fault, UInt64(way), note: "the line is cut")
        }
    }

    private func restore(_ member: Datacenter) {
        guard member.hasLinks, let backup = member.backup else { return }
        member.world.record(.fault, note: "restore")
        member.world.tally.count(.restore)
        member.propose(Fleet.restoring(backup))
    }

    // MARK: - The operator

    private func operate(_ member: Datacenter) {
        self.later(self.random.exponential(mean: Self.second / 4)) { self.operate(member) }
        var command: LogCommand = .init()
        if !member.hasLinks {
            command.setFeatureLevel.level = Registry.linksLevel
            return member.propose(command)
        }
        if member.backup == nil || self.random.chance(0.03), !member.state.sharedDocuments.isEmpty {
            member.backup = member.state
        }
        if member.isPrimary {
            command.batch.commands = (0...self.random.below(3)).map { _ in self.change() }
            if self.isWriting { member.propose(command) }
        } else if member.position == nil {
            let none = Document(kind: Registry.copyKind, name: Registry.copyPosition, body: [])
            let join: [LogCommand] = (try? CopyPosition(primary: Datacenter.primaryName, .joining).commands()) ?? []
            member.propose(DocumentStore.sharing(join, ifUnchanged: [none]))
        } else if member.position?.phase == .held, member.accepts, self.random.chance(0.1) {
            self.random.pick(member.servers)?.copying?.accept()
        } else if self.primary.world.hasCanary {
            member.propose(DocumentStore.sharing([self.change()]))
        } else if self.random.chance(0.05) {
            // A secondary must refuse this.
            member.propose(self.change())
        }
    }

    /// There are no tokens, because each seal has other bytes. Aliases move between roles.
    private func change() -> LogCommand {
        let kind: String = ["acl-role", "service-defaults", "service-intentions"][self.random.below(3)]
        let name: String = "record-\(self.random.below(4))"
        if self.random.chance(0.3) { return DocumentStore.deleting(kind, name) }
        let alias: String = kind == "acl-role" ? "alias-\(self.random.below(4))" : ""
        return DocumentStore.putting(
            Document(kind: kind, name: name, alias: alias, body: Array("{\"Unknown\":\(self.now)}".utf8)))
    }
}
