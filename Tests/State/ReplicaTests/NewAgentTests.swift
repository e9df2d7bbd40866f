import Protocol
import Registry
import Replica
import Testing
import Units

/// No server reports these agents to the leader: they die right after their registration.
@Suite struct NewAgentTests {
    private let cluster: ReplicaCluster

    init() {
        var settings = ReplicaSettings()
        settings.reconnectTimeout = .seconds(20)
        self.cluster = ReplicaCluster(servers: 3, settings: settings)
        self.cluster.electLeader()
        self.cluster.run(milliseconds: 1000)
    }

    private func registration(id: UInt64, service: String = "web") -> LogCommand {
        var command = LogCommand()
        command.register.node.name = "agent-1"
        command.register.node.id = NodeID(id).uuid
        command.register.node.address = "10.0.0.1"
        command.register.service.id = "web-1"
        command.register.service.name = service
        return command
    }

    private var node: Node? { self.cluster.leaderRegistry.node(named: "agent-1").value }
    private var status: CheckStatus? { self.cluster.leaderRegistry.check("serfHealth", onNode: "agent-1")?.status }

    @Test func anAgentThatDiesAtOnceBecomesCriticalAndLeaves() {
        self.cluster.propose(self.registration(id: 71), from: 71)
        #expect(self.status == .passing)
        self.cluster.run(milliseconds: 11_000)
        #expect(self.status == .critical)
        self.cluster.run(milliseconds: 26_000)
        #expect(self.node == nil)
    }

    @Test func theNextLeaderKnowsThatTheNodeHasAnAgent() throws {
        self.cluster.propose(self.registration(id: 71), from: 71)
        self.cluster.cut = [try #require(self.cluster.leader)]
        self.cluster.run(milliseconds: 16_000)
        #expect(self.status == .critical)
    }

    @Test func theCheckArrivesAlthoughTheFirstPartOfABatchFails() {
        var command = LogCommand()
        command.batch.commands = [self.registration(id: 71, service: ""), self.registration(id: 71)]
        self.cluster.propose(command, from: 71)
        #expect(self.status == .passing)
    }

    @Test func aNodeThatSomebodyElseRegistersGetsNoCheck() {
        self.cluster.propose(self.registration(id: 71), from: 72)
        #expect(self.node != nil)
        #expect(self.status == nil)
    }

    @Test func aLateWriteDoesNotReviveACriticalNode() {
        self.cluster.propose(self.registration(id: 71), from: 71)
        self.cluster.run(milliseconds: 11_000)
        self.cluster.propose(self.registration(id: 71, service: "shop"), from: 71)
        #expect(self.status == .critical)
    }

    @Test func aCheckThatWasRemovedReturnsWithALease() {
        self.cluster.propose(self.registration(id: 71), from: 71)
        var removal = LogCommand()
        (removal.deregister.node, removal.deregister.checkID) = ("agent-1", "serfHealth")
        self.cluster.propose(removal)
        self.cluster.run(milliseconds: 11_000)
        self.cluster.propose(self.registration(id: 71), from: 71)
        #expect(self.status == .passing)
        self.cluster.run(milliseconds: 11_000)
        #expect(self.status == .critical)
    }

    @Test func aReinstalledMachineGetsAFullLeaseOfItsOwn() {
        self.cluster.propose(self.registration(id: 71), from: 71)
        self.cluster.run(milliseconds: 15_000)
        self.cluster.propose(self.registration(id: 72), from: 72)
        #expect(self.node?.id == NodeID(72).uuid)
        self.cluster.run(milliseconds: 9000)
        #expect(self.status == .passing)
        self.cluster.run(milliseconds: 2000)
        #expect(self.status == .critical)
    }

    @Test func aRefusedClaimDoesNotKeepTheOldNodeAlive() {
        self.cluster.propose(self.registration(id: 71), from: 71)
        self.cluster.run(milliseconds: 4000)
        self.cluster.propose(self.registration(id: 72), from: 72)
        #expect(self.node?.id == NodeID(71).uuid)
        self.cluster.run(milliseconds: 500)
        #expect(self.status == .critical)
    }
}
