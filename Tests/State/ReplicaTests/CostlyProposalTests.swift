import FoundationEssentials
import Protocol
import Raft
import Registry
import Replica
import Testing
import Units

struct CostlyProposalTests {
    private let cluster = ReplicaCluster(servers: 3)
    private let leader: NodeID

    init() throws {
        self.cluster.electLeader()
        self.cluster.run(milliseconds: 500)
        self.leader = try #require(self.cluster.leader)
        self.cluster.propose(self.cluster.put("a", String(repeating: "x", count: 1 << 20)))
    }

    /// Each of these transactions fills a round. No message is delivered.
    private func send(_ count: Int, as identity: String = "flood") -> [UInt64] {
        var operation = LogTxnOp()
        (operation.kv.verb, operation.kv.key) = (.kvGetTree, Data("a".utf8))
        var envelope = LogEnvelope()
        (envelope.identity, envelope.command.txn.ops) = (identity, Array(repeating: operation, count: 8))
        return (0..<count).map { _ in
            let token = self.cluster.token()
            self.cluster.step(self.leader, .propose(token: token, envelope: envelope))
            return token
        }
    }

    @Test func otherWritesPassAFloodOfCostlyOnes() throws {
        let (flood, other) = (self.send(5), self.send(1, as: "other"))
        let plain = try #require(self.cluster.propose(self.cluster.put("b", "1")))
        self.cluster.run(milliseconds: 500)
        let positions = (flood + other).compactMap { self.cluster.results[$0] }.map { Int($0.index) - Int(plain.index) }
        #expect(positions == [-1, 1, 3, 4, 5, 2])
    }

    @Test func theQueueIsBoundedAndEndsWithTheLeadership() {
        self.cluster.cut = [self.leader]
        let (flood, other) = (self.send(1100), self.send(1, as: "other"))
        #expect(self.cluster.refusals.keys.sorted() == Array(flood[1025...]))
        #expect(self.cluster.refusals.values.allSatisfy { $0.reason == .overloaded })
        self.cluster.run(milliseconds: 4000)
        #expect((flood.dropFirst() + other).allSatisfy { self.cluster.refusals[$0]?.mayApply == false })
    }
}
