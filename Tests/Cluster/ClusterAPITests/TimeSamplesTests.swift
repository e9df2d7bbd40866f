import ClusterAPI
import Protocol
import Testing
import Units

struct TimeSamplesTests {
    private let start = Instant.start + .seconds(100)

    @Test func quantilesAreASixteenthOffAtMost() {
        for unit: UInt64 in [1100, 10_000, 1_000_000, 300_000_000] {
            let samples = TimeSamples()
            for number in 1...UInt64(1000) { samples.add(Nanoseconds(number * unit), at: self.start) }
            let summary = samples.summary(at: self.start)
            for share in [0.5, 0.9, 0.99] {
                let exact = share * 1000 * Double(unit) / 1_000_000
                #expect(abs(summary.quantile(share) - exact) <= exact / 16, "\(share) of \(unit)")
            }
        }
    }

    @Test func timesOutOfRangeAreTakenAsTheyCome() {
        let samples = TimeSamples()
        for time in [0, 1, UInt64.max] { samples.add(Nanoseconds(time), at: self.start) }
        let summary = samples.summary(at: self.start)
        #expect(summary.count == 3)
        #expect(summary.quantile(0.5) < 0.002)
        #expect(summary.quantile(0.99) > 1_000_000)
    }

    @Test func quantilesForgetAfterAMinuteWhatTotalsKeep() {
        let samples = TimeSamples()
        #expect(samples.summary(at: self.start).quantile(0.5).isNaN)
        samples.add(.milliseconds(8), at: self.start)
        samples.add(.milliseconds(2), at: self.start + .seconds(29))
        #expect(samples.summary(at: self.start + .seconds(59)).quantile(0.99) == 8)
        samples.add(.milliseconds(2), at: self.start + .seconds(59))
        let later = samples.summary(at: self.start + .seconds(61))
        #expect(later.quantile(0.99) < 2.2)
        #expect(later.count == 3)
        #expect(later.most == 8)
        #expect(samples.summary(at: self.start + .seconds(200)).quantile(0.5).isNaN)
    }

    @Test func writesCountByWhatTheyWriteAndTogether() {
        let times = WriteTimes()
        var (put, register, batch) = (LogCommand(), LogCommand(), LogCommand())
        put.kvPut = LogKVPut()
        register.register.node.name = "n1"
        batch.batch.commands = [register, put]
        let now = SystemClock.now()
        for command in [put, register, batch, LogCommand()] {
            times.add(WriteTimes.Kind(command), since: now, until: now + .milliseconds(3))
        }
        #expect(WriteTimes.Kind.allCases.map { times[$0].count } == [1, 0, 0, 2, 0, 1])
        #expect(times.all.count == 4)
        #expect(times.all.sum == 12)
        #expect(times.all.quantile(0.5) == 3)
    }
}
