import ClusterAPI
import Logging
import Protocol
import Raft
import RaftRecovery
import SwiftProtobuf
import Units

/// Heals a server whose past a quorum has abandoned. It lists its lost writes in a file, and joins as a new server.
struct ConflictHealer<Ports: MemberPorts>: RepeatedJob {
    let server: Ports
    /// The conflict of the round before. Other servers with the same conflict have noticed it by now.
    var known: LogConflict?
    var roundsWithoutLeader: Int = 0
    /// The revoked leader that the last survey has found.
    var sighted: NodeID?
    var pardoned: NodeID?

    mutating func work() async throws {
        let conflict: LogConflict? = self.server.conflict
        let known: LogConflict? = exchange(&self.known, with: conflict)
        self.roundsWithoutLeader = self.server.leader == nil && self.server.isRunning ? self.roundsWithoutLeader + 1 : 0
        switch (known, conflict) {
        case (nil, nil): break
        case (_?, nil): self.server.logger.notice("a quorum continues the log of this server, and it serves again")
        case (nil, let conflict?):
            self.server.logger.error(
                """
                the leader lacks writes that this server has committed: the disk of another server was rolled back. This server \
                serves nothing until a quorum continues one of the two logs. Start all servers that are down. If that brings \
                no lasting leader, stop all servers, and run serai operator raft recover on the one whose writes you keep
                """, metadata: ["leader": "\(conflict.leader)", "entries": "\(conflict.entries)"])
        case (_?, let conflict?):
            guard conflict == known, await self.hasQuorum(conflict.leader),
                self.server.conflict == conflict, self.server.leader == nil
            else { break }
            return try await self.server.rejoin(losing: conflict.entries)
        }
        if let pardoned = self.pardoned,
            !self.server.hasRevoked(pardoned) || self.server.leader?.member.id ?? pardoned != pardoned
        {
            self.pardon(nil)
        }
        if self.roundsWithoutLeader == 0 { self.sighted = nil }
        if self.roundsWithoutLeader % 5 == 4 { await self.lookForRevokedLeader() }
    }

    /// Asks only the leader, because this server may have removed its followers, or may not know them.
    private func hasQuorum(_ leader: NodeID) async -> Bool {
        guard let address = self.server.address(of: leader) else { return false }
        return await self.server.quorum(following: leader, at: address) != nil
    }

    /// This server never hears a leader that it has revoked. A quorum has stored that revocation. So it was undone or lost, if half of
    /// the voters keep following that leader. The leader's log then shows which.
    private mutating func lookForRevokedLeader() async {
        let configuration: Configuration = self.server.currentConfiguration
        let voters: [Survivor] = await self.surveyVoters(of: configuration)
        let found: NodeID? = voters.first { voter in
            let following: Int = voters.count { $0.leader == voter.leader }
            // The leader may run on the machine of a voter. With it, the others need a majority.
            let hasItsPlace: Bool = voter.members.contains { leader in
                leader.id == voter.leader
                    && configuration.voters.contains { $0.name == leader.name && $0.address == leader.address }
            }
            let needed: Int = configuration.voters.count - (hasItsPlace ? 1 : 0)
            return self.server.hasRevoked(NodeID(voter.leader)) && 2 * following >= needed
        }.map { NodeID($0.leader) }
        self.pardon(exchange(&self.sighted, with: found) == found ? found : nil)
    }

    /// A voter may have been replaced since `configuration`. Its successor then answers for it, under the same name and address.
    /// Its index compares with this log, because `GenerationGate` lets no server of another generation answer.
    private func surveyVoters(of configuration: Configuration) async -> [Survivor] {
        let servers: [Survivor] = await self.server.surveyOthers().servers
        let voters: [Survivor] = servers.filter { configuration.isVoter(NodeID($0.id)) }
        let twins: [Survivor] = servers.filter { other in
            let id = NodeID(other.id)
            if configuration.isVoter(id) || self.server.hasRevoked(id) { return false }
            guard other.quorums.contains(where: { $0.contains(other.id) }) else { return false }
            return configuration.voters.contains { $0.name == other.name && $0.address == other.place }
        }
        if twins.isEmpty { return voters }
        // An image of the voter's predecessor has an older configuration.
        let own: UInt64 = await self.server.statusHere().configurationIndex
        return voters + twins.filter { own > 0 && ($0.configurationIndex ?? 0) > own }
    }

    private mutating func pardon(_ leader: NodeID?) {
        if let leader, leader != self.pardoned {
            self.server.logger.warning(
                "the other servers follow one whose removal was undone or lost, so this server accepts it too",
                metadata: ["leader": "\(leader)"])
        }
        self.pardoned = leader
        self.server.pardon(leader)
    }
}
