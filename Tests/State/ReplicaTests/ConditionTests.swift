import FoundationEssentials
import Protocol
import Raft
import Registry
import Replica
import Testing
import Units

/// No message is delivered between the proposals, so the earlier ones are still under way.
@Suite struct ConditionTests {
    /// The id must be free, or belong to this service.
    private final class Owner: ProposalCondition {
        func refusal(of envelope: LogEnvelope, in registry: Registry) -> String? {
            let service = envelope.command.register.service
            let name = registry.instance(service.id, onNode: "n1")?.name ?? service.name
            return name == service.name ? nil : "taken by \(name)"
        }
    }

    private let cluster = ReplicaCluster(servers: 3)

    init() { self.cluster.electLeader() }

    private func register(_ name: String, id: String = "x", sequence: UInt64 = 0) throws -> UInt64 {
        var envelope = LogEnvelope()
        (envelope.client, envelope.sequence) = (7, sequence)
        (envelope.command.register.node.name, envelope.command.register.node.address) = ("n1", "10.0.0.1")
        (envelope.command.register.service.id, envelope.command.register.service.name) = (id, name)
        let token = self.cluster.token()
        self.cluster.step(try #require(self.cluster.leader), .proposeIf(Owner(), token: token, envelope: envelope))
        return token
    }

    private func send(_ fill: (inout LogCommand) -> Void) throws {
        var envelope = LogEnvelope()
        fill(&envelope.command)
        self.cluster.step(try #require(self.cluster.leader), .propose(token: self.cluster.token(), envelope: envelope))
    }

    private var owner: String? { self.cluster.leaderRegistry.instance("x", onNode: "n1")?.name }

    @Test func aConditionSeesTheWritesThatAreUnderWay() throws {
        let (first, second, third) = (try self.register("web"), try self.register("db"), try self.register("web"))
        #expect(self.owner == nil)
        #expect(self.cluster.refusals[second]?.reason == .forbidden("taken by web"))
        #expect(self.cluster.refusals[second]?.mayApply == false)
        self.cluster.settle()
        #expect(self.cluster.results[first]?.ok == true && self.cluster.results[third]?.ok == true)
        #expect(self.owner == "web")
    }

    @Test func aRepeatedRequestGetsItsFirstResultWhoeverHasTheRowNow() throws {
        let first = try self.register("web", sequence: 1)
        try self.send { $0.deregister.node = "n1" }
        _ = try self.register("db")
        let again = try self.register("web", sequence: 1)
        self.cluster.settle()
        #expect(self.cluster.refusals.isEmpty && self.owner == "db")
        #expect(self.cluster.results[first] != nil && self.cluster.results[first] == self.cluster.results[again])
    }

    @Test func writesThatWereLostWithTheLeadershipDoNotCount() throws {
        let old = try #require(self.cluster.leader)
        self.cluster.asleep = Set(self.cluster.ids).subtracting([old])
        for _ in 0..<20 { _ = try self.register("web") }
        self.cluster.settle()
        (self.cluster.asleep, self.cluster.cut) = ([], [old])
        self.cluster.electLeader()
        self.cluster.cut = []
        self.cluster.run(milliseconds: 1000)
        self.cluster.step(try #require(self.cluster.leader), .transferLeadership(token: self.cluster.token(), to: old))
        self.cluster.run(milliseconds: 1000)
        #expect(self.cluster.leader == old)
        try self.send { $0.kvPut.key = .init("k".utf8) }
        _ = try self.register("db")
        self.cluster.settle()
        #expect(self.owner == "db")
    }

    @Test func aWriteIsRepeatedWhileARestoreIsUnderWay() throws {
        try self.send { $0.restoreCommit.id = 1 }
        #expect(self.cluster.refusals[try self.register("web")]?.reason == .notLeader(nil))
        self.cluster.settle()
        _ = try self.register("web")
        self.cluster.settle()
        #expect(self.owner == "web")
    }

    /// The leader's copy of the state is made anew on the way.
    @Test func aLogThatNeverRestsRefusesOnlyTheSecondOfEachPair() throws {
        for number in 0..<1100 {
            _ = try self.register("web", id: "id-\(number)")
            #expect(self.cluster.refusals[try self.register("db", id: "id-\(number)")] != nil)
            if number % 20 == 0 { self.cluster.settleOnce() }
        }
        self.cluster.settle()
        #expect(self.cluster.results.count == 1100 && self.cluster.refusals.count == 1100)
    }
}
