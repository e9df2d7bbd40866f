import Leases
import Testing
import Units

struct LeaseReportsTests {
    private let leader = NodeID(1)
    private let next = NodeID(2)

    private func at(_ seconds: UInt64) -> Instant { .start + .seconds(seconds) }

    @Test func aFollowerIsCutOffAfterThreeSecondsAndUntilAnAnswerArrives() {
        var reports = LeaseReports()
        for second: UInt64 in 10...12 { reports.sent(to: self.leader, at: self.at(second)) }
        #expect(!reports.isCutOff(from: self.leader, at: self.at(12)))
        #expect(reports.isCutOff(from: self.leader, at: self.at(13)))
        let news = [13, 14].map { reports.takeNews(of: self.leader, at: self.at($0)) }
        #expect(news == [true, false])
        reports.answered(by: self.leader)
        #expect(!reports.isCutOff(from: self.leader, at: self.at(20)))
    }

    @Test func aFollowerThatStoodStillIsNotCutOff() {
        var reports = LeaseReports()
        for second: UInt64 in [10, 30] { reports.sent(to: self.leader, at: self.at(second)) }
        #expect(!reports.isCutOff(from: self.leader, at: self.at(30)))
    }

    @Test func reportsToAnEarlierLeaderDoNotCount() {
        var reports = LeaseReports()
        for second: UInt64 in 10...15 { reports.sent(to: self.leader, at: self.at(second)) }
        #expect(!reports.isCutOff(from: self.next, at: self.at(20)))
        reports.sent(to: self.next, at: self.at(20))
        #expect(!reports.isCutOff(from: self.next, at: self.at(23)))
    }

    @Test(arguments: [(2, false), (3, true)])
    func onlyALongSilenceOutlastsATimeWithoutALeader(unanswered: Int, isCutOff: Bool) {
        var reports = LeaseReports()
        for second in 0..<unanswered { reports.sent(to: NodeID(1), at: .start + .seconds(UInt64(second))) }
        reports.leaderLost()
        reports.sent(to: NodeID(1), at: .start + .seconds(7))
        #expect(reports.isCutOff(from: NodeID(1), at: .start + .seconds(7)) == isCutOff)
    }
}
