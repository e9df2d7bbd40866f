import ClusterAPI
import Logging
import Protocol
import Raft
import RaftRecovery
import Units

/// Heals a server whose past a quorum has abandoned. It lists its lost writes in a file, and joins as a new server.
struct ConflictHealer<Ports: MemberPorts>: RepeatedJob {
    let server: Ports
    /// The conflict of the round before. Other servers with the same conflict have noticed it by now.
    var known: LogConflict?
    var roundsWithoutLeader: Int = 0
    /// In so many surveys in a row, a member has followed a server that this one has removed.
    var sightings: Int = 0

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
                serves nothing until a quorum continues one of the two logs. Start all servers that are down
                """, metadata: ["leader": "\(conflict.leader)", "entries": "\(conflict.entries)"])
        case (_?, let conflict?):
            guard conflict == known,
                await self.server.surveyAll(including: conflict.leader).leaderWithQuorum?.id
                    == conflict.leader.rawValue,
                self.server.conflict == conflict, self.server.leader == nil
            else { break }
            return try await self.server.rejoin(losing: conflict.entries)
        }
        if self.roundsWithoutLeader == 0 { self.sightings = 0 }
        if self.roundsWithoutLeader % 5 == 4 { try await self.healLostRemoval() }
    }

    /// This server refuses a server that it has removed, so it never hears that one lead. A member that keeps following it proves
    /// that it has a quorum, and that the removal is lost.
    private mutating func healLostRemoval() async throws {
        let leaders: [NodeID] = await self.server.surveyOthers().servers.map { NodeID($0.leader) }
        self.sightings = leaders.contains { $0 != .none && self.server.hasRevoked($0) } ? self.sightings + 1 : 0
        guard self.sightings >= 3, case let own = await self.server.statusHere(), own.leader == 0, own.lastIndex > 0
        else { return }
        try await self.server.rejoin(losing: LogIndex(own.configurationIndex)...LogIndex(own.lastIndex))
    }
}
