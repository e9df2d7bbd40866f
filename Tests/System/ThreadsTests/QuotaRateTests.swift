import Testing
import Threads
import Units

struct QuotaRateTests {
    /// Each owner asks so often in a second, for 100 s, at a rate of 100. Returns how many of its requests pass.
    private func passed(_ demands: [Int], burst: Double) -> [Int] {
        var quota = Quota.Rate()
        var counts = demands.map { _ in 0 }
        for step in 0..<100_000 {
            let now = Instant.start + .milliseconds(UInt64(step))
            for (place, demand) in demands.enumerated() where step % (1000 / demand) == 0 {
                let owner = Owner(address: "\(place)")
                if quota.take(for: owner, perSecond: 100, burst: burst, at: now) { counts[place] += 1 }
            }
        }
        return counts
    }

    @Test(arguments: [1, 10, 1000]) func aSingleOwnerGetsTheWholeRate(_ burst: Int) {
        let count: Int = self.passed([1000], burst: Double(burst))[0]
        #expect(count > 9000 + burst && count <= 10_000 + burst)
    }

    @Test(arguments: [20, 100, 1000]) func modestOwnersLoseNothingToAGreedyOne(_ burst: Int) {
        let counts = self.passed([1000, 25, 10, 1], burst: Double(burst))
        let total: Int = counts.reduce(0, +)
        #expect(Array(counts.dropFirst()) == [2500, 1000, 100])
        #expect(total >= 10_000 && total <= 10_000 + 2 * burst)
    }

    @Test func greedyOwnersGetEqualParts() {
        let counts = self.passed([1000, 200], burst: 100)
        #expect(abs(counts[0] - counts[1]) < 500)
    }

    @Test func everNewOwnersGetOneMoreBurstAndNoHigherRate() {
        var quota = Quota.Rate()
        var count = 0
        for step in 0..<10_000 {
            let now = Instant.start + .milliseconds(UInt64(step))
            if quota.take(for: Owner(address: "\(step)"), perSecond: 100, burst: 50, at: now) { count += 1 }
        }
        #expect(count > 1090 && count <= 1100)
    }

    @Test func zeroStopsAllAndAHugeRateNobody() {
        var quota = Quota.Rate()
        let verdicts = [0, 1e300].map { (rate: Double) in
            quota.take(for: Owner(address: "a"), perSecond: rate, burst: 10 * rate, at: .start)
        }
        #expect(verdicts == [false, true])
    }
}
