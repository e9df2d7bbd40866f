import ClusterAPI
import Logging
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
            let leader = await self.server.surveyAll().leaderWithQuorum, self.isReplaced(by: leader)
        else { return }
        try await self.server.rejoin(losing: self.server.conflict?.entries)
        self.server.logger.notice(
            "this server was replaced by one with the same name and address, which no longer runs")
    }

    private func isReplaced(by leader: Survivor) -> Bool {
        // If all servers have started without their disks, they are another cluster, and this log has the real state.
        leader.members.contains { self.server.currentConfiguration.contains(NodeID($0.id)) }
            && !leader.members.contains { $0.id == self.server.nodeID.rawValue }
            && leader.members.contains {
                $0.name == self.server.identity.nodeName && $0.address == self.server.ownAddress
            }
    }
}
