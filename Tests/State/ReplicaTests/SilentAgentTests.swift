import Protocol
import Raft
import Registry
import Replica
import SwiftProtobuf
import Testing
import Units

@Suite struct SilentAgentTests {
    private func cluster(servers: Int, asking limit: String? = nil) -> ReplicaCluster {
        var settings = ReplicaSettings()
        settings.reconnectTimeout = .seconds(80)
        let cluster = ReplicaCluster(servers: servers, settings: settings)
        cluster.electLeader()
        cluster.run(milliseconds: 1000)
        for name in ["agent-1", "agent-2", "by-hand"] {
            var command = LogCommand()
            command.register.node.name = name
            command.register.node.id = "\(name.utf8.reduce(10) { $0 + Int($1) })11111-2222-3333-4444-555555555555"
            command.register.node.address = "10.0.0.1"
            if name == "agent-1" { command.register.node.meta[SilentAgents.metaKey] = limit }
            command.register.service.id = "web"
            command.register.service.name = "web"
            command.register.checks = [
                LogCheck.with { check in
                    check.id = "web"
                    check.status = "critical"
                }
            ]
            cluster.propose(command)
        }
        return cluster
    }

    /// Reports these agents to the leader once a second, as servers do.
    private func run(_ cluster: ReplicaCluster, seconds: Int, alive: [String]) {
        for _ in 0..<seconds {
            if let leader = cluster.leader { cluster.step(leader, .leasesHeld(names: alive)) }
            cluster.run(milliseconds: 1000)
        }
    }

    private func nodes(_ cluster: ReplicaCluster) -> [String] {
        cluster.leaderRegistry.allNodes().value.map(\.name).filter { !$0.hasPrefix("server") }
    }

    @Test func theNodeOfAnAgentThatStaysAwayLeavesWithAllThatItHad() {
        let cluster = self.cluster(servers: 3)
        self.run(cluster, seconds: 5, alive: ["agent-1", "agent-2"])
        self.run(cluster, seconds: 85, alive: ["agent-2"])
        #expect(self.nodes(cluster) == ["agent-1", "agent-2", "by-hand"])
        self.run(cluster, seconds: 25, alive: ["agent-2"])
        // A node that was registered over the API has no agent, so it never counts as silent.
        #expect(self.nodes(cluster) == ["agent-2", "by-hand"])
        #expect(cluster.leaderRegistry.instances(ofService: "web").value.map(\.node.name) == ["agent-2", "by-hand"])
        #expect(cluster.leaderRegistry.checks(onNode: "agent-1").value.isEmpty)
    }

    @Test(arguments: ["16s", "1h", "0s", "soon"])
    func anAgentCanOnlyShortenItsOwnLimit(limit: String) {
        let cluster = self.cluster(servers: 1, asking: limit)
        self.run(cluster, seconds: 5, alive: ["agent-1", "agent-2"])
        self.run(cluster, seconds: 22, alive: [])
        #expect(self.nodes(cluster).count == 3)
        self.run(cluster, seconds: 30, alive: [])
        #expect(self.nodes(cluster).contains("agent-1") == (limit != "16s"))
        #expect(self.nodes(cluster).contains("agent-2"))
        self.run(cluster, seconds: 75, alive: [])
        #expect(self.nodes(cluster) == ["by-hand"])
    }

    @Test func aDeadServerIsNotTakenForAnAgent() throws {
        let cluster = self.cluster(servers: 3)
        cluster.cut = [try #require(cluster.ids.first { $0 != cluster.leader })]
        self.run(cluster, seconds: 130, alive: ["agent-1", "agent-2"])
        #expect(cluster.leaderRegistry.instances(ofService: "consul").value.count == 3)
    }

    @Test func whoeverIsHeardOfBeginsAnew() {
        let cluster = self.cluster(servers: 1)
        self.run(cluster, seconds: 2, alive: ["agent-1", "agent-2"])
        for _ in 0..<3 {
            self.run(cluster, seconds: 70, alive: ["agent-2"])
            self.run(cluster, seconds: 1, alive: ["agent-1", "agent-2"])
        }
        #expect(self.nodes(cluster).contains("agent-1"))
    }

    @Test func aNewLeaderGoesOnCounting() throws {
        let cluster = self.cluster(servers: 3)
        self.run(cluster, seconds: 2, alive: ["agent-1", "agent-2"])
        self.run(cluster, seconds: 70, alive: ["agent-2"])
        cluster.cut = [try #require(cluster.leader)]
        self.run(cluster, seconds: 50, alive: ["agent-2"])
        #expect(self.nodes(cluster) == ["agent-2", "by-hand"])
    }

    @Test func timeInWhichNobodyCouldBeHeardOfDoesNotCount() throws {
        let cluster = self.cluster(servers: 3)
        self.run(cluster, seconds: 2, alive: ["agent-1", "agent-2"])
        self.run(cluster, seconds: 30, alive: ["agent-2"])
        // There is no quorum for a long time. Then all servers are suspended while the clocks continue.
        let others = cluster.ids.filter { $0 != cluster.ids[0] }
        cluster.cut = Set(others)
        cluster.run(milliseconds: 200_000)
        cluster.cut = []
        cluster.electLeader()
        cluster.now += 1_000_000
        cluster.run(milliseconds: 5000)
        self.run(cluster, seconds: 20, alive: ["agent-1", "agent-2"])
        #expect(self.nodes(cluster) == ["agent-1", "agent-2", "by-hand"])
        #expect(
            cluster.leaderRegistry.checks(onNode: "agent-1").value.first { $0.id == "serfHealth" }?.status == .passing)
    }
}
