import Raft
import Testing
import Units

/// `caughtUpAt` is the moment from which the age of a stale answer counts.
struct CaughtUpTests {
    private let stage = Stage(voters: [1, 2, 3])

    @Test func aFollowerWithAFullDiskHearsItsLeaderAndStillFallsBehind() {
        self.stage.elect(1)
        self.stage.step(2, .diskFull(true))
        self.stage.wait([2], milliseconds: 100)
        self.stage.beat(1)
        let lastWhole = self.stage.instant(2)
        #expect(self.stage[2].caughtUpAt == lastWhole, "nothing is missing yet")
        self.stage.propose(1, "x")
        self.stage.settle()
        for _ in 0..<10 {
            self.stage.wait([2], milliseconds: 100)
            self.stage.beat(1)
        }
        #expect(self.stage[2].lastLeaderContact == self.stage.instant(2) && self.stage[2].caughtUpAt == lastWhole)
        self.stage.step(2, .diskFull(false))
        for _ in 0..<2 { self.stage.beat(1) }
        #expect(self.stage[2].caughtUpAt == self.stage.instant(2))
    }

    @Test func aFollowerThatIsAlwaysALittleBehindCountsByTheLastCommitThatItHasReached() {
        var heard = self.stage.instant(2)
        for last: UInt64 in 1...5 {
            self.stage.wait([2], milliseconds: 100)
            self.stage.receive(2, from: 1, term: 1, append(after: last, term: 1, [1], commit: last + 2))
            #expect(self.stage[2].caughtUpAt == heard)
            heard = self.stage.instant(2)
        }
    }

    @Test func theHeartbeatOfAFormerLeaderDoesNotCount() {
        self.stage.receive(2, from: 1, term: 3, append(after: 1, term: 1, commit: 1))
        let before = self.stage[2].caughtUpAt
        self.stage.wait([2], milliseconds: 100)
        self.stage.receive(2, from: 3, term: 2, append(after: 1, term: 1, commit: 1))
        #expect(self.stage[2].caughtUpAt == before)
    }

    @Test(arguments: [UInt64(3), 4, 5])
    func aDeposedLeaderCountsFromTheLastAnswerOfAMajority(voters: UInt64) {
        let stage = Stage(voters: Array(1...voters))
        stage.elect(1)
        stage.beat(1)
        // The smallest majority answers once more, and after that one server less.
        let majority = voters / 2 + 1
        stage.isolated = Set(majority + 1...voters)
        stage.beat(1)
        let lastMajority = stage.instant(1)
        stage.isolated.insert(majority)
        for _ in 0..<100 where stage[1].role == .leader { stage.beat(1) }
        #expect(stage[1].role == .follower && stage.instant(1) > lastMajority)
        #expect(stage[1].caughtUpAt == lastMajority)
    }

    @Test func aLeaderThatWakesUpDeposedKnowsHowLongItHasSlept() {
        self.stage.elect(1)
        let asleep = self.stage.instant(1)
        self.stage.wait([1], milliseconds: 60_000)
        let (last, term) = (self.stage[1].lastIndex.rawValue, self.stage[1].term.rawValue)
        self.stage.receive(1, from: 2, term: term + 1, append(after: last + 5, term: term + 1, commit: last + 5))
        #expect(self.stage[1].role == .follower && self.stage[1].caughtUpAt == asleep)
    }
}
