import Admission
import ClusterAPI
import FaultDisk
import FoundationEssentials
import NodeParts
import Protocol
import Raft
import RaftInvariants
import RaftRecovery
import Registry
import Replica
import Server
import Storage
import SwiftProtobuf
import Units

/// Level 4: machines go back to earlier images of their disks, while clients work and an operator changes the members.
/// Unchecked: a world and everything in it use only one thread.
final class Pasts: @unchecked Sendable {
    private struct Image {
        let id: NodeID
        let files: FaultDisk.Image
    }

    private static let second: UInt64 = SwarmOptions.second
    /// A machine needs at least this long to start from another disk.
    private static let bootTime: UInt64 = 6 * second

    private unowned let world: World
    let checks: PastChecks
    private var random: SimulationRandom
    private var due: [Int: () -> Void] = [:]
    private var lastNumber: Int = 0
    /// The earlier states of each machine's disk, oldest first.
    private var images: [[Image]]
    private var backup: Registry?
    /// For how many rounds each server has been no member.
    private var roundsOutside: [NodeID: Int] = [:]

    init(in world: World) {
        (self.world, self.checks) = (world, PastChecks(in: world))
        self.random = SimulationRandom(seed: world.seed, concern: "pasts")
        self.images = Array(repeating: [], count: world.nodes.count)
        world.pasts = self
        self.later(Self.second, self.ask)
        self.later(Self.second, self.operate)
    }

    private func later(_ time: UInt64, _ body: @escaping () -> Void) {
        self.lastNumber += 1
        self.due[self.lastNumber] = body
        self.world.schedule(.pasts(self.lastNumber), at: self.world.now + time)
    }

    func run(_ number: Int) { self.due.removeValue(forKey: number)?() }
    func end() { self.due = [:] }

    private var nodes: [ReplicaNode] { self.world.nodes.compactMap { $0 as? ReplicaNode } }

    /// The leader of the newest term, if it has committed its configuration.
    private var leader: ReplicaNode? {
        guard let node = self.world.leader.map({ self.nodes[$0] }), node.replica?.raft.hasCommittedInTerm == true,
            !node.configuration.isJoint, node.status.configuration <= node.status.commit,
            self.world.isPaused[node.slot] <= self.world.now
        else { return nil }
        return node
    }

    private func on(_ node: ReplicaNode?, _ body: @escaping @Sendable (SimulatedServer) async throws -> Void) {
        guard let server = node?.server else { return }
        Task(executorPreference: server.time.tasks) { if !server.isOver { try? await body(server) } }
    }

    private func propose(_ command: LogCommand, at node: ReplicaNode?) {
        self.on(node) { _ = try await $0.propose(command, identity: "operator", timeout: .seconds(2)) }
    }

    // MARK: - Clients and the operator

    private func ask() {
        self.later(self.random.exponential(mean: Self.second / 3), self.ask)
        let key = ByteKey("past/\(self.lastNumber)")
        self.on(self.random.pick(self.nodes)) { server in
            let result: LogResult = try await server.propose(
                .with { $0.kvPut.key = .init(key.bytes) }, identity: "client", timeout: .seconds(2))
            if result.ok { self.checks.noteWrite(of: key, at: LogIndex(result.index)) }
        }
        self.on(self.random.pick(self.nodes)) { server in
            let term: UInt64 = server.node.status.term
            let view: ReadView = try await server.view(.consistent, timeout: .seconds(2))
            self.checks.check(read: view.registry, at: server.node.slot, askedIn: term)
        }
    }

    /// Makes images and backups, and lets empty servers join. A server that has been no member for long starts again empty.
    private func operate() {
        self.later(Self.second / 2 + self.random.within(0...Self.second), self.operate)
        if !self.world.isHealed, let node = self.random.pick(self.nodes), node.replica?.isReady == true {
            self.images[node.slot].append(Image(id: node.id, files: node.disk.image()))
        }
        guard let leader = self.leader, let registry = leader.replica?.registry else { return }
        guard registry.hasDocuments else {
            return self.propose(.with { $0.setFeatureLevel.level = Registry.revokingRemovalsLevel }, at: leader)
        }
        if self.random.chance(0.1) { self.backup = registry }
        for node in self.nodes where node.isUp {
            let isMember: Bool = leader.configuration.contains(node.id)
            self.roundsOutside[node.id] = isMember ? 0 : self.roundsOutside[node.id, default: 0] + 1
            // A server that was replaced at its own address must find that out by itself.
            let isReplaced: Bool =
                !registry.isRevoked(node.id)
                && leader.configuration.allMembers.contains { $0.name == self.world.member(node.slot).name }
            if var shutOut = Ledger(registry).shutOut(node.id), registry.isRevoked(node.id), self.random.chance(0.1) {
                shutOut.isLifted = true
                self.undo(shutOut, of: self.world.member(node.slot), at: leader)
            } else if self.roundsOutside[node.id] ?? 0 > 15 && !isReplaced {
                self.startEmpty(node)
            } else if !isMember, node.status.last == 0, !registry.isRevoked(node.id) {
                let member: Member = self.world.member(node.slot)
                self.on(leader) { _ = await $0.administerHere(.join(member), timeout: .seconds(2)) }
            }
        }
    }

    private func undo(_ shutOut: ShutOut, of member: Member, at leader: ReplicaNode) {
        self.on(leader) { server in
            guard await server.administerHere(.join(member), timeout: .seconds(2)) == nil else { return }
            _ = try await server.propose(
                DocumentStore.putting(shutOut.document), identity: "operator", timeout: .seconds(2))
        }
    }

    func startEmpty(_ node: ReplicaNode) {
        self.later(0) { [epoch = node.epoch] in
            guard node.epoch == epoch else { return }
            self.world.wipe(node.slot)
            self.checks.noteOtherDisk(at: node.slot, isFromThePast: false)
            self.world.scheduleRestart(node.slot, after: Self.second / 10)
        }
    }

    /// Follows the advice of a server with a conflict: stops all servers, recovers that one, and lets the others join.
    /// - Returns: false if no server gives that advice, or the cluster should heal by itself.
    func chooseAPast() -> Bool {
        guard self.checks.isDivided, let chosen = self.nodes.first(where: { $0.server?.conflict != nil }) else {
            return false
        }
        self.world.record(.fault, slot: chosen.slot, note: "the operator recovers it")
        for node in self.nodes { node.crash() }
        chosen.expectingNoTrouble("recovering") { try self.recover(chosen) }
        self.world.scheduleRestart(chosen.slot, after: Self.bootTime)
        for node in self.nodes where node.slot != chosen.slot { self.startEmpty(node) }
        return true
    }

    /// Like `RecoveryStep`, but without a generation, because simulated servers have no certificates.
    private func recover(_ node: ReplicaNode) throws {
        let snapshots = try SnapshotStore(directory: "\(ReplicaNode.directory)/snapshots", fileSystem: node.disk)
        func readLog() throws -> HeldState {
            let log = try LogStorage(
                directory: ReplicaNode.directory, settings: node.storageSettings, fileSystem: node.disk)
            let held = HeldState(try log.recover(snapshots: snapshots))
            try log.liftQuarantine()
            return held
        }
        let held: HeldState = try readLog()
        var registry: Registry = try held.applyingAll(for: node.id)
        let index = LogIndex(registry.appliedIndex.rawValue + RecoveryStep.indexGap)
        registry.applyEmpty(at: index, term: held.term.next)
        _ = try snapshots.write(
            registry, index: index, term: held.term.next,
            configuration: Configuration(voters: [self.world.member(node.slot)]),
            configurationIndex: index, chain: [UInt8](repeating: 1, count: 16))
        _ = try readLog()
    }

    // MARK: - Faults

    func install(_ fault: SwarmOptions.Fault) -> Bool {
        guard let node = self.random.pick(self.nodes) else { return false }
        switch fault {
        case .switchOff: return self.switchOff(node)
        case .goBack, .copy: return self.goBack(node, returnsLater: fault == .copy)
        case .removal: return self.remove(node)
        default:
            guard let backup = self.backup else { return false }
            self.propose(Fleet.restoring(backup), at: node)
            return true
        }
    }

    @discardableResult
    private func switchOff(_ node: ReplicaNode) -> Bool {
        guard node.isUp else { return false }
        let length: UInt64 = self.random.within(5 * Self.second...25 * Self.second)
        if self.random.chance(0.3) {
            self.world.pause(node.slot, for: length)
        } else {
            node.crash()
            self.world.scheduleRestart(node.slot, after: length)
        }
        return true
    }

    private func goBack(_ node: ReplicaNode, returnsLater: Bool) -> Bool {
        if self.images[node.slot].isEmpty { return false }
        let place: Int = self.random.below(self.images[node.slot].count)
        let (original, all): (Image, [Image]) = (Image(id: node.id, files: node.disk.image()), self.images[node.slot])
        let applied: UInt64 = node.appliedIndex
        guard self.start(node, from: Array(all[...place])) else { return false }
        // Pasts part only while all servers with the later entries are away.
        if self.random.chance(0.6) {
            for other in self.nodes where other.appliedIndex + 2 >= applied { self.switchOff(other) }
        }
        if returnsLater {
            self.later(self.random.within(10 * Self.second...25 * Self.second)) {
                _ = self.start(node, from: all + [original])
            }
        }
        return true
    }

    /// Starts a machine from the last of its images. An image with another id also costs the cluster the machine's present server.
    private func start(_ node: ReplicaNode, from images: [Image]) -> Bool {
        guard let image = images.last, self.world.now + Self.bootTime < self.world.options.safetyPhase,
            image.id == node.id || self.canSpareAny
        else { return false }
        self.images[node.slot] = images
        node.replaceDisk(by: image.files, of: image.id)
        self.checks.noteOtherDisk(at: node.slot, isFromThePast: true)
        self.world.scheduleRestart(node.slot, after: Self.bootTime + self.random.exponential(mean: Self.second))
        return true
    }

    private var canSpareAny: Bool {
        guard let leader = self.leader else { return false }
        return self.nodes.allSatisfy { leader.configuration.isVoter($0.id) && $0.configuration == leader.configuration }
    }

    private func remove(_ node: ReplicaNode) -> Bool {
        guard let leader = self.leader, leader.configuration.voters.count == self.nodes.count else { return false }
        let request: PeerRaftAdmin = .with { ($0.kind, $0.nodeID) = (.remove, node.id.rawValue) }
        switch self.random.below(3) {
        case 0: self.on(self.random.pick(self.nodes)) { try await $0.raftAdmin(request) }
        case 1:
            self.on(node) { server in
                try await server.raftAdmin(request)
                if !server.isOver { self.startEmpty(server.node) }
            }
        default:
            let member: Member = self.world.member(node.slot)
            let body: String = """
                {"node":"\(member.name)","id":"\(member.id.uuid)","role":"server","address":"\(member.address)","time":1,\
                "tokens":[],"services":[],"isLifted":false}
                """
            self.propose(
                DocumentStore.putting(Document(kind: ShutOut.kind, name: member.id.uuid, body: Array(body.utf8))),
                at: leader)
        }
        return true
    }
}
