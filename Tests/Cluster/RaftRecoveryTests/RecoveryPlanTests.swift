import Raft
import RaftRecovery
import Testing
import Units

struct RecoveryPlanTests {
    private func server(
        _ id: UInt64, of voters: ClosedRange<UInt64>, outgoing: ClosedRange<UInt64>? = nil, last: UInt64 = 10,
        damage: String? = nil
    ) -> Survivor {
        func members(_ ids: ClosedRange<UInt64>) -> [Member] { ids.map { Member(id: NodeID($0), name: "s\($0)") } }
        return Survivor(
            id: NodeID(id), place: "d\(id)", cluster: "c",
            configuration: Configuration(voters: members(voters), outgoing: outgoing.map(members)), lastTerm: Term(2),
            lastIndex: LogIndex(last), damage: damage)
    }

    @Test func twoOfThreeThatAnswerAreAMajority() {
        let plan = RecoveryPlan(chosen: self.server(1, of: 1...3), answering: [self.server(2, of: 1...3)], named: [])
        #expect(plan.majority == ["s1", "s2"] && plan.lost == ["s3"])
    }

    @Test func aServerWithoutALogThatHasHeardTheOldLeaderIsNoOtherCluster() {
        var (empty, stranger) = (self.server(2, of: 1...3, damage: "lost"), self.server(4, of: 4...6))
        (empty.members, empty.leader, stranger.leader) = ([], 1, 5)
        let chosen = self.server(1, of: 1...3)
        #expect(!RecoveryPlan(chosen: chosen, answering: [empty], named: []).meetsAnotherCluster)
        #expect(RecoveryPlan(chosen: chosen, answering: [empty, stranger], named: []).meetsAnotherCluster)
    }

    @Test func aStoppedServerLowersTheRiskButIsNoMajority() {
        let plan = RecoveryPlan(chosen: self.server(1, of: 1...3), answering: [], named: [self.server(2, of: 1...3)])
        #expect(plan.majority == nil && plan.risks.isEmpty)
    }

    @Test func aDamagedLogNeitherVotesNorLowersTheRisk() {
        let other = self.server(2, of: 1...3, damage: "short")
        let plan = RecoveryPlan(chosen: self.server(1, of: 1...3), answering: [other], named: [])
        #expect(plan.majority == nil && plan.risks.count == 1)
    }

    @Test func twoOfFourHoldAllWritesAndTwoOfFiveMayNot() {
        for (voters, isSafe) in [(UInt64(1)...4, true), (1...5, false)] {
            let plan = RecoveryPlan(
                chosen: self.server(1, of: voters), answering: [self.server(2, of: voters)], named: [])
            #expect(plan.majority == nil && plan.risks.isEmpty == isSafe)
        }
    }

    @Test func duringAChangeBothHalvesCount() {
        let (one, two) = (self.server(1, of: 1...3, outgoing: 1...5), self.server(2, of: 1...3, outgoing: 1...5))
        let plan = RecoveryPlan(chosen: one, answering: [two], named: [])
        #expect(plan.majority == nil && !plan.risks.isEmpty)
    }

    @Test func theOnlyServerCanBeRecovered() {
        #expect(RecoveryPlan(chosen: self.server(1, of: 1...1), answering: [], named: []).majority == nil)
    }

    @Test func theLongestLogIsNamed() {
        let others = [self.server(2, of: 1...7, last: 11), self.server(3, of: 1...7, last: 12)]
        #expect(RecoveryPlan(chosen: self.server(1, of: 1...7), answering: others, named: []).better?.name == "s3")
    }
}
