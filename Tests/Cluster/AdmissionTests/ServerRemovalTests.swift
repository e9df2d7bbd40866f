import Admission
import ClusterAPI
import Protocol
import Testing
import Units

@Suite struct ServerRemovalTests {
    /// Three voters that all answer. The first one leads.
    private func servers(recovering: UInt64? = nil) -> [ServerHealth] {
        var status = PeerRaftStatus()
        status.leader = 1
        for id in 1...UInt64(3) {
            var (member, progress) = (PeerMember(), PeerPeerProgress())
            (member.id, member.name) = (id, "server-\(id)")
            (progress.id, progress.quarantined) = (id, id == recovering)
            status.configuration.voters.append(member)
            status.progress.append(progress)
        }
        return ServerHealth.all(status)
    }

    @Test func aServerThatRecoversItsLogIsUnhealthyAlthoughItAnswers() {
        #expect(self.servers(recovering: 2).map { $0.isHealthy(AutopilotSettings()) } == [true, false, true])
    }

    @Test func aServerCountsOnlyWithARecentResponseAndTheCommittedEntries() {
        var servers = self.servers()
        for position in servers.indices { servers[position].lastIndex = 9 }
        (servers[1].lastContact, servers[1].lastIndex) = (.milliseconds(200), 8)
        #expect(ServerRemoval.obstacle(to: [NodeID(3)], among: servers, silence: .seconds(1), index: 8) == nil)
        #expect(ServerRemoval.obstacle(to: [NodeID(3)], among: servers, silence: .milliseconds(100)) != nil)
        #expect(ServerRemoval.obstacle(to: [NodeID(3)], among: servers, index: 9) != nil)
        #expect(ServerRemoval.obstacle(to: [NodeID(2)], among: servers, silence: .milliseconds(100), index: 9) == nil)
    }

    @Test func aServerThatRecoversItsLogDoesNotCountForTheMajorityThatRemains() {
        #expect(ServerRemoval.obstacle(to: [NodeID(3)], among: self.servers()) == nil)
        #expect(ServerRemoval.obstacle(to: [NodeID(2)], among: self.servers(recovering: 2)) == nil)
        let obstacle = ServerRemoval.obstacle(to: [NodeID(3)], among: self.servers(recovering: 2))
        #expect(obstacle?.contains("no quorum without server-2") == true)
    }
}
