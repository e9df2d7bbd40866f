import Testing
import Units

@Suite struct BackoffTests {
    @Test func thePauseDoublesUpToItsLimit() {
        let backoff = Backoff(from: .seconds(1), to: .seconds(10))
        #expect((0...6).map { backoff.shortest(after: $0) } == [1, 1, 2, 4, 8, 10, 10].map(Nanoseconds.seconds))
        #expect(backoff.pause(after: 3) { $0 } == .seconds(5))
    }

    @Test(arguments: UInt64(1)...20) func eachPauseIsWithinItsBoundsAndNoneOverflows(seed: UInt64) {
        var random = SplitMix64(seed: seed)
        for _ in 0..<200 {
            let first = Nanoseconds(random.next() >> random.below(64))
            let limit = Nanoseconds(random.next() >> random.below(64))
            let backoff = Backoff(from: first, to: limit, jitter: 0.5)
            var before = first
            for failures in [Int.min] + Array(0...70) + [Int.max] {
                let shortest = backoff.shortest(after: failures)
                let pause = backoff.pause(after: failures) { random.below($0) }
                #expect(before <= shortest && shortest <= max(first, limit))
                #expect(
                    shortest <= pause && Double(pause.rawValue - shortest.rawValue) <= Double(shortest.rawValue) / 2)
                before = shortest
            }
            #expect(before == max(first, limit))
        }
    }
}
