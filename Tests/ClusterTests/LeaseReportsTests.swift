import Cluster
import Testing
import Units

struct LeaseReportsTests {
    private let leader = NodeID(1)
    private let next = NodeID(2)

    private func at(_ seconds: UInt64) -> Instant { .start + .seconds(seconds) }

    @Test func aFollowerIsCutOffAfterThreeSecondsAndUntilAReportArrives() {
        var reports = LeaseReports()
        for second: UInt64 in 10...12 { reports.sent(to: self.leader, at: self.at(second), isAnswered: false) }
        #expect(!reports.isCutOff(from: self.leader, at: self.at(12)))
        #expect(reports.isCutOff(from: self.leader, at: self.at(13)))
        reports.sent(to: self.leader, at: self.at(14), isAnswered: true)
        #expect(!reports.isCutOff(from: self.leader, at: self.at(20)))
    }

    @Test func failuresWithAnEarlierLeaderDoNotCount() {
        var reports = LeaseReports()
        reports.sent(to: self.leader, at: self.at(10), isAnswered: false)
        #expect(!reports.isCutOff(from: self.next, at: self.at(20)))
        reports.sent(to: self.next, at: self.at(20), isAnswered: false)
        #expect(!reports.isCutOff(from: self.next, at: self.at(22)))
    }
}
