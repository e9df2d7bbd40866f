import Leases
import Testing
import Units

struct LeaseReportsTests {
    private let leader = NodeID(1)
    private let next = NodeID(2)

    private func at(_ seconds: UInt64) -> Instant { .start + .seconds(seconds) }

    @Test func aFollowerIsCutOffAfterThreeSecondsAndUntilAnAnswerArrives() {
        var reports = LeaseReports()
        for second: UInt64 in 10...12 { reports.sent(to: self.leader, in: Term(2), at: self.at(second)) }
        #expect(!reports.isCutOff(from: self.leader, in: Term(2), at: self.at(12)))
        #expect(reports.isCutOff(from: self.leader, in: Term(2), at: self.at(13)))
        let news = [13, 14].map { reports.takeNews(at: self.at($0)) }
        #expect(news == [true, false])
        reports.answered(by: self.leader)
        #expect(!reports.isCutOff(from: self.leader, in: Term(2), at: self.at(20)))
    }

    @Test func aFollowerThatStoodStillIsNotCutOff() {
        var reports = LeaseReports()
        for second: UInt64 in [10, 30] { reports.sent(to: self.leader, in: Term(2), at: self.at(second)) }
        #expect(!reports.isCutOff(from: self.leader, in: Term(2), at: self.at(30)))
    }

    @Test func reportsToAnEarlierLeaderDoNotCount() {
        var reports = LeaseReports()
        for second: UInt64 in 10...15 { reports.sent(to: self.leader, in: Term(2), at: self.at(second)) }
        #expect(!reports.isCutOff(from: self.next, in: Term(2), at: self.at(20)))
        reports.sent(to: self.next, in: Term(2), at: self.at(20))
        #expect(!reports.isCutOff(from: self.next, in: Term(2), at: self.at(23)))
    }

    @Test(arguments: 0...3)
    func aTimeWithoutALeaderCountsIfTheSameTermGoesOn(unanswered: UInt64) {
        var reports = LeaseReports()
        reports.sent(to: self.leader, in: Term(2), at: self.at(9))
        reports.answered(by: self.leader)
        for second in 10..<10 + unanswered { reports.sent(to: self.leader, in: Term(2), at: self.at(second)) }
        for second in 10 + unanswered..<15 { reports.skipped(at: self.at(second)) }
        #expect(reports.isCutOff(from: self.leader, in: Term(2), at: self.at(15)))
        #expect(!reports.isCutOff(from: self.leader, in: Term(3), at: self.at(15)))
        reports.sent(to: self.leader, in: Term(2), at: self.at(15))
        let isNews = reports.takeNews(at: self.at(15))
        #expect(isNews == (unanswered == 3))
        reports.answered(by: self.leader)
        #expect(!reports.isCutOff(from: self.leader, in: Term(2), at: self.at(15)))
    }
}
