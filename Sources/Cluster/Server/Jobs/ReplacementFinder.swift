import ClusterAPI
import Logging
import Protocol
import Raft
import RaftRecovery
import Units

/// A server that once started without its disk has joined under a new id. When the disk is back, no leader calls the old id. This
/// finds that out, and joins as a new server once more.
struct ReplacementFinder<Ports: MemberPorts>: RepeatedJob {
    let server: Ports
    var pause: Nanoseconds? { .seconds(5) }

    func work() async throws {
        guard self.server.isRunning, self.server.leader == nil,
            let leader = await self.findLeader(), let twin = self.twin(under: leader)
        else { return }
        // The twin may also be this server's predecessor. Then the others have gone back to before the replacement.
        let own: PeerRaftStatus = await self.server.statusHere()
        let isLater: Bool =
            self.server.currentView != nil || self.server.hasRevoked(twin)
            || own.configurationIndex > leader.configurationIndex ?? .max
        let entries: ClosedRange<LogIndex> =
            LogIndex(min(own.configurationIndex, own.lastIndex))...LogIndex(own.lastIndex)
        try await self.server.rejoin(losing: self.server.conflict?.entries ?? (isLater ? entries : nil))
        self.server.logger.notice(
            "this server was replaced by one with the same name and address, which no longer runs")
    }

    /// This server can't ask a follower that it has revoked, so the leader answers for it. Old images on other machines must not
    /// take a real server with them. So that counts only if the leader's side leaves this server's own voters no quorum.
    private func findLeader() async -> Survivor? {
        let survey: Survey = await self.server.surveyAll()
        if let leader = survey.leaderWithQuorum { return leader }
        guard let leader = survey.servers.first(where: { $0.leader == $0.id }), self.twin(under: leader) != nil
        else { return nil }
        let side: [Survivor.Peer] = leader.members.filter { (member: Survivor.Peer) -> Bool in
            if let answer = survey.servers.first(where: { $0.place == member.address }) {
                return answer.id == member.id && answer.leader == leader.id
            }
            return member.address != self.server.ownAddress && self.server.hasRevoked(NodeID(member.id))
        }
        guard self.leavesNoQuorum(side),
            let following = await self.server.quorum(following: NodeID(leader.id), at: leader.place),
            self.leavesNoQuorum(side.filter({ following.contains($0.id) })), self.server.leader == nil
        else { return nil }
        return leader
    }

    /// True if these servers have the names and addresses of at least half of this server's voters.
    private func leavesNoQuorum(_ servers: [Survivor.Peer]) -> Bool {
        func isDisplaced(_ voter: Member) -> Bool {
            servers.contains { $0.name == voter.name && $0.address == voter.address }
        }
        func isBlocked(_ voters: [Member]) -> Bool { 2 * voters.count(where: isDisplaced) >= max(voters.count, 1) }
        let own: Configuration = self.server.currentConfiguration
        return isBlocked(own.voters) && isBlocked(own.outgoing ?? own.voters)
    }

    /// The member that has this server's name and address in its place.
    private func twin(under leader: Survivor) -> NodeID? {
        // If all servers have started without their disks, they are another cluster, and this log has the real state.
        guard leader.members.contains(where: { self.server.currentConfiguration.contains(NodeID($0.id)) }),
            !leader.members.contains(where: { $0.id == self.server.nodeID.rawValue })
        else { return nil }
        return leader.members.first { $0.name == self.server.identity.nodeName && $0.address == self.server.ownAddress }
            .map { NodeID($0.id) }
    }
}
