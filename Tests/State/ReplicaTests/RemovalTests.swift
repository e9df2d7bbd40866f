import Protocol
import Raft
import Registry
import Replica
import Testing
import Units

@Suite struct RemovalTests {
    /// Below level 7, the state must stay that of released servers.
    @Test(arguments: [6, 7] as [UInt32])
    func aSnapshotRightAfterARemovalHasTheRevocation(level: UInt32) throws {
        let cluster = ReplicaCluster(servers: 3)
        cluster.electLeader()
        var command = LogCommand()
        command.setFeatureLevel.level = level
        #expect(cluster.propose(command) != nil)
        let leader: NodeID = try #require(cluster.leader)
        let followers: [NodeID] = cluster.ids.filter { $0 != leader }
        cluster.step(leader, .changeMembership(token: cluster.token(), MembershipChange(remove: [followers[0]])))
        cluster.run(milliseconds: 500)
        let expected: [NodeID] = level == 7 ? [followers[0]] : []
        for id in [leader, followers[1]] {
            cluster.step(id, .snapshotNow)
            try cluster.restartFromSnapshot(id)
            let replica: Replica = try #require(cluster.replicas[id])
            let revoked: [NodeID] = cluster.ids.filter { replica.registry.isRevoked($0) }
            #expect(replica.raft.configuration.voters.count == 2)
            #expect(revoked == expected)
        }
    }
}
