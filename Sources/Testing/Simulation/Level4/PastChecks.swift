import Admission
import ClusterAPI
import Raft
import RaftInvariants
import Registry
import Replica
import Server
import Units

/// These invariants hold although disks go back: I36 to I39.
final class PastChecks {
    private struct Position: Hashable {
        let index: LogIndex
        let term: Term
    }

    /// The disk of a server proves that this write was committed.
    private struct Witness {
        let key: ByteKey
        let index: LogIndex
        let restoreIndex: UInt64
    }

    private unowned let world: World
    private var hashes: [Position: UInt64] = [:]
    private var observed: [Int: Position] = [:]
    private var acknowledged: [(key: ByteKey, index: LogIndex)] = []
    private var witnesses: [Int: Witness] = [:]
    private var lastRunning: [NodeID: UInt64] = [:]
    /// The servers that have a conflict.
    private var contradicted: Set<Int> = []
    private var hasGoneBack: Bool = false

    init(in world: World) { self.world = world }

    private func fail(_ invariant: String, _ text: String) { self.world.invariants.fail(invariant, text) }

    func observe(_ node: ReplicaNode) {
        self.lastRunning[node.id] = self.world.now
        if node.replica?.raft.conflict == nil {
            self.contradicted.remove(node.slot)
        } else if self.contradicted.contains(node.slot), node.server?.currentView != nil {
            self.fail("I36", "s\(node.slot) shows its state during a conflict")
        }
        let position = Position(index: LogIndex(node.appliedIndex), term: node.replica?.registry.appliedTerm ?? .zero)
        guard self.observed.updateValue(position, forKey: node.slot) != position, let plain = node.stateHash else {
            return
        }
        let hash: UInt64 = self.world.stateHash(plain, slot: node.slot, at: node.appliedIndex)
        self.world.record(.applied, slot: node.slot, node.appliedIndex, position.term.rawValue, hash)
        if self.hashes.updateValue(hash, forKey: position) ?? hash != hash {
            self.fail(
                "I36", "s\(node.slot) has another state than others at \(position.index) in term \(position.term)")
        }
    }

    func traced(_ event: TraceEvent, slot: Int) {
        switch event {
        case .contradicted:
            self.noteReport(at: slot)
            self.contradicted.insert(slot)
        // The sender may no longer know where the pasts part.
        case .snapshotInstalled where !self.contradicted.contains(slot): self.witnesses[slot] = nil
        case .configurationAppended(let next, _) where next.isJoint && self.world.nodes[slot].status.role == .leader:
            // The leader may have been suspended between its check and the change.
            let since: UInt64 = max(self.world.now, 8 * SwarmOptions.second) - 8 * SwarmOptions.second
            let running: Int = next.voters.count { self.lastRunning[$0.id] ?? 0 >= since }
            if 2 * running <= next.voters.count, self.world.wokeAt[slot] <= since {
                self.fail("I38", "s\(slot) leaves \(next.voters.count) voters, of which \(running) run")
            }
        default: break
        }
    }

    func noteReport(at slot: Int) {
        if !self.hasGoneBack { self.fail("I37", "s\(slot) reports a loss, but no disk has gone back") }
    }

    /// Without a rollback and a restore, the settled cluster has each acknowledged write.
    func checkEnd() {
        guard !self.hasGoneBack, let registry = (self.world.nodes[0] as? ReplicaNode)?.replica?.registry,
            registry.restoreIndex == 0,
            let lost = self.acknowledged.first(where: { registry.kvEntry($0.key).value == nil })
        else { return }
        self.fail("I37", "the write of \(lost.key) is lost, but no disk has gone back")
    }

    func noteWrite(of key: ByteKey, at index: LogIndex) {
        self.world.tally.writes += 1
        self.acknowledged.append((key, index))
    }

    func persisted(commit: LogIndex, at slot: Int) {
        guard let registry = (self.world.nodes[slot] as? ReplicaNode)?.replica?.registry,
            let write = self.acknowledged.suffix(4).last(where: { $0.index <= commit }),
            registry.appliedIndex >= self.witnesses[slot]?.index ?? .zero,
            registry.kvEntry(write.key).value != nil
        else { return }
        self.checkWitness(slot, registry)
        self.witnesses[slot] = Witness(key: write.key, index: write.index, restoreIndex: registry.restoreIndex)
    }

    func noteOtherDisk(at slot: Int, isFromThePast: Bool) {
        self.witnesses[slot] = nil
        if isFromThePast { self.hasGoneBack = true }
    }

    /// - Parameter term: that of the server when the linearizable read began.
    func check(read registry: Registry, at slot: Int, askedIn term: UInt64) {
        self.world.tally.reads += 1
        if registry.appliedTerm.rawValue < term {
            self.fail("I36", "s\(slot) answers a read of term \(term) with a state of term \(registry.appliedTerm)")
        }
    }

    private func checkWitness(_ slot: Int, _ registry: Registry) {
        guard let witness = self.witnesses[slot], registry.restoreIndex == witness.restoreIndex,
            registry.kvEntry(witness.key).value == nil
        else { return }
        self.fail("I37", "s\(slot) has dropped the write of \(witness.key) without a report")
    }

    /// True if no past has a quorum: the voters are divided, or disks of voters are gone. Only an operator can choose one then.
    var needsRecovery: Bool {
        let servers: [SimulatedServer] = self.world.nodes.compactMap { ($0 as? ReplicaNode)?.server }
        func lacksQuorum(_ server: SimulatedServer) -> Bool {
            let side: [NodeID] = servers.filter {
                ($0.conflict == nil) == (server.conflict == nil) && !$0.hasRevoked(server.nodeID)
            }.map(\.nodeID)
            // A revocation hides a conflict, because no message gets through. Within one past, it is no excuse.
            let opponents: [NodeID] = servers.filter { other in
                guard let own = server.node.replica?.raft, let theirs = other.node.replica?.raft else { return false }
                return other.hasRevoked(server.nodeID) && theirs.isContradicted(by: own)
            }.map(\.nodeID)
            let configuration: Configuration = server.currentConfiguration
            return configuration.isEmpty
                || [configuration.voters, configuration.outgoing].compactMap { $0 }.contains { voters in
                    let opposed: Int = voters.count { opponents.contains($0.id) }
                    if opposed > 0, 2 * opposed >= voters.count { return true }
                    return 2 * voters.count { side.contains($0.id) } <= voters.count
                        && (servers.contains { $0.conflict != nil }
                            || voters.contains { self.world.slot(of: $0.id) == nil })
                }
        }
        return self.hasGoneBack && (servers.allSatisfy { $0.conflict != nil } || servers.allSatisfy(lacksQuorum))
    }

    /// True if committed entries contradict each other, and no server has a quorum of voters that could follow its log.
    var isDivided: Bool {
        let logs: [(id: NodeID, raft: RaftNode)] = self.world.nodes.compactMap { node in
            guard let raft = (node as? ReplicaNode)?.replica?.raft else { return nil }
            return (node.id, raft)
        }
        guard self.hasGoneBack, logs.count == self.world.nodes.count else { return false }
        var hasOpponents: Bool = false
        for (_, own) in logs where !own.configuration.isEmpty {
            let side: [NodeID] = logs.filter { !$0.raft.isContradicted(by: own) }.map { $0.id }
            func hasQuorum(_ voters: [Member]) -> Bool {
                let following: Int = voters.count { side.contains($0.id) }
                return 2 * following > voters.count
            }
            let voters: [Member] = own.configuration.voters
            if hasQuorum(voters), hasQuorum(own.configuration.outgoing ?? voters) { return false }
            if side.count < logs.count { hasOpponents = true }
        }
        return hasOpponents
    }

    /// Why the cluster has not settled. Nil if all servers are voters that serve one state, and their jobs have done their work.
    var unsettled: String? {
        guard let leader = self.world.leader.map({ self.world.nodes[$0] }) else { return "no leader" }
        guard !leader.configuration.isJoint,
            leader.configuration.voters.map(\.id).sorted() == self.world.nodes.map(\.id).sorted()
        else { return "other voters than servers" }
        for node in self.world.nodes {
            guard let server = (node as? ReplicaNode)?.server, let registry = server.currentView?.registry,
                node.stateHash == leader.stateHash
            else { return "s\(node.slot) does not serve the leader's state" }
            guard Ledger(registry).isBound(server.ownAgent.id) else { return "the agent of s\(node.slot) is not bound" }
            guard Ledger(registry).shutOuts.allSatisfy({ registry.isRevoked($0.nodeID) }) else {
                return "a shut-out waits"
            }
            guard AutopilotSettings.stored(in: registry).document != nil else { return "autopilot has no settings" }
            guard registry.coordinate(ofNode: server.identity.nodeName).value != nil else {
                return "s\(node.slot) has no coordinate"
            }
        }
        return nil
    }
}
