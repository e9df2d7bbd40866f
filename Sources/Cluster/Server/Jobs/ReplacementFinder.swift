import ClusterAPI
import Logging
import Raft
import RaftRecovery
import Units

/// A server that once started without its disk has joined under a new id. When the disk is back, no leader calls the old id. This
/// finds that out, and joins as a new server once more.
struct ReplacementFinder: ServerJob {
    let server: Server

    func run() async {
        while (try? await Task.sleep(for: .seconds(5))) != nil, self.server.currentView == nil {
            guard self.server.isRunning, self.server.leader == nil,
                let leader = await self.server.surveyOthers().leaderWithQuorum, self.isReplaced(by: leader),
                await self.server.secureFiles() == nil
            else { continue }
            self.server.logger.notice(
                "this server was replaced by one with the same name and address, which no longer runs")
            self.server.rejoin()
            return
        }
    }

    private func isReplaced(by leader: Survivor) -> Bool {
        // If all servers have started without their disks, they are another cluster, and this log has the real state.
        self.server.currentConfiguration.contains(NodeID(leader.id))
            && !leader.members.contains { $0.id == self.server.nodeID.rawValue }
            && leader.members.contains {
                $0.name == self.server.identity.nodeName && $0.address == self.server.ownAddress
            }
    }
}
