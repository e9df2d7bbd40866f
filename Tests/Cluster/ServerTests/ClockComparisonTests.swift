import ClusterAPI
import Server
import Testing

struct ClockComparisonTests {
    private static let day: Int64 = 86_400_000

    @Test func someMinutesAreNoDifference() {
        #expect(ClockComparison(own: "s1", others: ["s2": 300_000, "s3": -5]) == ClockComparison())
        #expect(ClockComparison(own: "s1", others: [:]) == ClockComparison())
    }

    @Test func theClockThatStandsAloneIsNamed() {
        let own = ClockComparison(own: "s1", others: ["s2": -2 * Self.day, "s3": -2 * Self.day])
        #expect(own == ClockComparison(difference: "s1 is 2 days ahead", doubtsOwn: true))
        let other = ClockComparison(own: "s1", others: ["s2": 0, "s3": -3 * Self.day])
        #expect(other == ClockComparison(difference: "s3 is 3 days behind", doubtsOwn: false))
        #expect(throws: ClusterError.self) { try other.demandAgreement() }
        #expect(throws: Never.self) { try other.demandOwn() }
    }

    @Test func ofTwoClocksNeitherIsTrusted() {
        #expect(ClockComparison(own: "s1", others: ["s2": 2 * Self.day]).doubtsOwn)
    }
}
