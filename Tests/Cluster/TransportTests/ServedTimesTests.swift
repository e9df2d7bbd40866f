import Testing
import Transport
import Units

struct ServedTimesTests {
    private let second: UInt64 = 1_000_000_000

    /// Two members restart at random, and tell each other what they know. The cluster has a leader while either runs.
    @Test(arguments: 1...20 as ClosedRange<UInt64>)
    func membersTogetherKnowEachOutage(seed: UInt64) {
        var random = SplitMix64(seed: seed)
        var members = [ServedTimes(), ServedTimes()]
        var truth: [UInt64: Bool] = [:]
        for step: UInt64 in 1...14 {
            for index in members.indices {
                members[index] = ServedTimes(bounds: members[index].bounds)
                let runs = Bool.random(using: &random)
                for time in step * 20...step * 20 + 20 where runs { members[index].note(time * self.second) }
                truth[step * 20 + 10] = runs || truth[step * 20 + 10] == true
            }
        }
        var both = members[0]
        both.merge(members[1])
        for (time, served) in truth { #expect(both.outlast(time * self.second, isServing: false) == served) }
    }

    @Test func anElectionIsNoOutageButARestartIsOne() {
        var times = ServedTimes()
        for time: UInt64 in [10, 14] { times.note(time * self.second) }
        times = ServedTimes(bounds: times.bounds)
        times.note(16 * self.second)
        #expect(times.outlast(12 * self.second, isServing: true))
        #expect(!times.outlast(15 * self.second, isServing: true))
        #expect(times.outlast(99 * self.second, isServing: true))
        #expect(!times.outlast(99 * self.second, isServing: false))
    }

    @Test func serversThatHaveBeenBackForAnHourGoOn() {
        #expect(!ServedTimes(bounds: [100 * self.second, 3000 * self.second]).outlast(1, isServing: true))
        #expect(ServedTimes(bounds: [100 * self.second, 4000 * self.second]).outlast(1, isServing: false))
    }

    @Test func anyBoundsOfAPeerAreHarmless() {
        var random = SplitMix64(seed: 1)
        var times = ServedTimes()
        for count in 0..<200 {
            times.merge(ServedTimes(bounds: (0..<count).map { _ in random.next() >> (random.next() % 64) }))
            times.note(random.next())
            _ = times.outlast(random.next(), isServing: false)
            #expect(times.bounds == times.bounds.sorted() && times.bounds.count <= 2 * ServedTimes.periodsMax)
        }
    }
}
