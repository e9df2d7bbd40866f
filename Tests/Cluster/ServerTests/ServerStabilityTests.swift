import Protocol
import Server
import Testing
import Units

/// Tests since when servers are healthy or unhealthy.
@Suite struct ServerStabilityTests {
    private func at(_ second: UInt64) -> Instant { Instant(nanoseconds: second * 1_000_000_000) }

    @Test func theTimeBeginsAnewWithEachChangeOfHealth() {
        var stability = ServerStability()
        stability.note([(2, true), (1, true)], at: self.at(10), wallTime: 1_000_000_000)
        stability.note([(2, false), (1, true)], at: self.at(13), wallTime: 4_000_000_000)
        #expect(stability.healthyTime(of: 1, at: self.at(15)) == .seconds(5))
        #expect(stability.healthyTime(of: 2, at: self.at(15)) == nil)
        #expect(stability.message.map(\.sinceMs) == [1000, 4000])
        stability.note([(2, true), (1, true)], at: self.at(16), wallTime: 7_000_000_000)
        #expect(stability.healthyTime(of: 2, at: self.at(17)) == .seconds(1))
        // A server that was absent counts as new.
        stability.note([(1, true)], at: self.at(18), wallTime: 9_000_000_000)
        #expect(stability.message.map(\.id) == [1])
        #expect(stability.healthyTime(of: 2, at: self.at(19)) == nil)
    }
}
