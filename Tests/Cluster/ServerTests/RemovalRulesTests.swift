import Server
import Testing
import Units

@Suite struct RemovalRulesTests {
    @Test func aServerThatHasAppliedNothingOfItsLeaderOutlivesNobody() {
        let woken = LeaderStanding(hasLeader: true, isHalted: false, term: Term(90), appliedTerm: Term(4))
        #expect(!woken.outlivesRemoved)
    }

    @Test(arguments: [false, true], [false, true])
    func onlyARunningServerWithALeaderOutlivesARemovedOne(hasLeader: Bool, isHalted: Bool) {
        let standing = LeaderStanding(hasLeader: hasLeader, isHalted: isHalted, term: Term(4), appliedTerm: Term(4))
        let expected: Bool = hasLeader && !isHalted
        #expect(standing.isLed == expected)
        #expect(standing.outlivesRemoved == expected)
    }

    @Test func aLeaderHaltsOnlyAfterThreeRefusalsInARow() {
        var rounds = OutlivedRounds()
        let halts: [Bool] = [true, true, false, true, true, true].map { rounds.note(isOutlived: $0) }
        #expect(halts == [false, false, false, false, false, true])
    }
}
