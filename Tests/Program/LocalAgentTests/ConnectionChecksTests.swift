import LocalAgent
import Protocol
import Testing
import Units

@Suite struct ConnectionChecksTests {
    /// The seconds at which a report is sent, with its result.
    private func reports(from status: String, isConnected: (UInt64) -> Bool) -> [String] {
        var all = ConnectionChecks()
        var check = LogCheck()
        (check.id, check.serviceID, check.status) = ("service:front", "front", status)
        return (UInt64(0)..<50).compactMap { second in
            let connected: Set<String> = isConnected(second) ? ["front", "other"] : ["other"]
            let due = all.reports(for: [check], connected: connected, at: Instant.start + .seconds(second))
            guard let report = due.first else { return nil }
            check.status = report.isConnected ? "passing" : "critical"
            return "\(second) \(check.status)"
        }
    }

    @Test func aConnectedGatewayPassesAtOnceAndIsReportedBeforeItsTTLEnds() {
        #expect(self.reports(from: "critical") { $0 >= 2 } == ["2 passing", "22 passing", "42 passing"])
    }

    @Test func aGatewayThatConnectsAgainInTimeNeverFails() {
        #expect(
            self.reports(from: "passing") { $0 >= 3 && !(10..<14).contains($0) }.allSatisfy { $0.hasSuffix("passing") })
    }

    @Test func aGatewayThatIsGoneFailsAfterFiveSeconds() {
        #expect(self.reports(from: "passing") { $0 <= 10 } == ["0 passing", "15 critical", "35 critical"])
    }
}
