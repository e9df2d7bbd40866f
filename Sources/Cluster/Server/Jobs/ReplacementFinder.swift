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
            let leader = await self.server.surveyAll().leaderWithQuorum, let twin = self.twin(under: leader)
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
