import Testing
import Units

@Suite struct SplitMix64Tests {
    /// The first numbers that the authors' own program prints for this seed.
    @Test func theNumbersAreThoseOfTheReference() {
        var generator = SplitMix64(seed: 1_234_567)
        let numbers = (0..<5).map { _ in generator.next() }
        #expect(
            numbers == [
                6_457_827_717_110_365_317, 3_203_168_211_198_807_973, 9_817_491_932_198_370_423,
                4_593_380_528_125_082_431, 16_408_922_859_458_223_821,
            ])
        #expect(SplitMix64.scrambled(1_234_567) == numbers[0])
    }

    @Test func everyNumberBelowALimitComesAndNoOther() {
        var generator = SplitMix64(seed: 1)
        #expect(Set((0..<200).map { _ in generator.below(7) }) == Set(0..<7))
        let durations = (0..<200).map { _ in generator.duration(from: .seconds(2), to: .seconds(3)) }
        #expect(durations.allSatisfy { $0 >= .seconds(2) && $0 < .seconds(3) })
    }

    @Test func aLimitOfZeroTakesNoNumber() {
        var (generator, other) = (SplitMix64(seed: 5), SplitMix64(seed: 5))
        #expect(generator.below(0) == 0 && generator.below(-1) == 0 && generator.below(Nanoseconds.zero) == .zero)
        #expect(generator.duration(from: .seconds(1), to: .seconds(1)) == .seconds(1))
        #expect(generator.next() == other.next())
    }

    @Test func shufflingKeepsTheElements() {
        var generator = SplitMix64(seed: 3)
        let shuffled = generator.shuffle(Array(0..<50))
        #expect(shuffled != Array(0..<50) && shuffled.sorted() == Array(0..<50))
        #expect(generator.shuffle([Int]()).isEmpty)
    }

    /// DNS counts its seeds up.
    @Test func everyChoiceIsAsLikelyAsAnyOtherWithConsecutiveSeeds() {
        var counts: [[Int]: Int] = [:]
        for seed: UInt64 in 0..<20_000 {
            var generator = SplitMix64(seed: seed)
            counts[Array(generator.choose(2, of: [1, 2, 3, 4, 5])), default: 0] += 1
        }
        #expect(counts.count == 20 && counts.values.allSatisfy { (880...1120).contains($0) })
        var generator = SplitMix64(seed: 3)
        #expect(generator.choose(.max, of: [1, 2, 3]).sorted() == [1, 2, 3])
        #expect(generator.choose(3, of: [Int]()).isEmpty)
    }
}
