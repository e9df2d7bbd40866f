import Admission
import Certificates
import ClusterAPI
import NodeParts
import Protocol
import Raft
import RaftInvariants
import RaftRecovery
import Registry
import Replica
import Server
import SwiftProtobuf
import Synchronization
import Transport
import Units

// Level 4: the product's code removes servers and heals them.
extension SimulatedServer: MemberPorts {
    var currentConfiguration: Configuration { self.published.withLock { $0.configuration } }
    var formerServers: FormerServers { self.published.withLock { $0.formerServers } }
    var ownAddress: String { self.world.addresses.address(of: self.node.slot) }
    var expectedVoters: Int { self.world.nodes.count }
    var conflict: LogConflict? { self.published.withLock { $0.conflict } }

    func address(of id: NodeID) -> String? { self.world.slot(of: id).map(self.world.addresses.address) }

    func hasRevoked(_ server: NodeID) -> Bool {
        self.published.withLock {
            $0.isRevoked(server) || !$0.isReady && self.node.formerMembersAtStart.contains(server)
        }
    }

    func pardon(_ leader: NodeID?) { self.published.withLock { $0.pardoned = leader } }
    func refuses(_ server: NodeID) -> Bool {
        self.hasRevoked(server) && self.published.withLock { $0.pardoned != server }
    }

    func statusHere() async -> PeerRaftStatus {
        self.isOver ? PeerRaftStatus() : self.node.replica?.status(at: self.time.now) ?? PeerRaftStatus()
    }

    private func id(at address: String) -> NodeID {
        self.world.addresses.slot(at: address).map { self.world.nodes[$0].id } ?? .none
    }

    func send(_ request: PeerRequest, to address: String, timeout: Nanoseconds) async -> PeerResponse? {
        await self.response(to: request, of: self.id(at: address), timeout: timeout)
    }

    func survey(of addresses: [String]) async -> Survey {
        await withTaskGroup(of: Survivor?.self) { group in
            for address in addresses {
                group.addTask {
                    let id: NodeID = self.id(at: address)
                    return await self.send(.with { $0.raftAdmin.kind = .list }, to: address, timeout: .seconds(3))
                        .map { Survivor($0.raftStatus, id: id, place: address, cluster: self.clusterID) }
                }
            }
            return await group.reduce(into: Survey()) { if let server = $1 { $0.servers.append(server) } }
        }
    }

    /// The level stays, so that runs also apply entries as the logs of earlier releases have them.
    func raiseFeatureLevel(to level: UInt32, within time: Nanoseconds) async -> PeerResponse {
        guard self.currentView?.registry.hasDocuments == true else {
            return .failure(.failed, "the simulated operator sets the feature level")
        }
        return .with { $0.ack = PeerAck() }
    }

    /// Each server has one agent that an older version has admitted.
    var ownAgent: NodeBinding {
        let slot: Int = self.node.slot
        return NodeBinding(
            id: AgentProcess.id(slot), name: AgentProcess.name(slot), key: KeyHash(hashing: [UInt8(slot)]))
    }

    func agents(greetedAfter count: UInt64) -> (bindings: [NodeBinding], count: UInt64)? {
        count == 0 ? ([self.ownAgent], 1) : nil
    }

    func rejoin(losing entries: ClosedRange<LogIndex>?) async throws {
        if self.isOver { return }
        self.world.record(.amnesia, slot: self.node.slot, entries?.lowerBound.rawValue ?? 0, note: "joins again")
        if entries != nil { self.world.pasts?.checks.noteReport(at: self.node.slot) }
        self.world.pasts?.startEmpty(self.node)
    }

    func stop(_ reason: String) {
        if !self.isOver { self.world.invariants.fail("I36", "s\(self.node.slot) stops: \(reason)") }
    }
}
