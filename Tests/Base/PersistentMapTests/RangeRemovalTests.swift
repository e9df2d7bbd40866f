import PersistentMap
import TestSupport
import Testing
import Units

struct RangeRemovalTests {
    @Test(arguments: scaled(seeds: 0..<40)) func aRangeGoesAndCopiesKeepIt(seed: Int) {
        var random = SeededGenerator(seed: UInt64(seed))
        let size: Int = [1, 33, 1025, 5000, 40_000][seed % 5]
        var map = PersistentMap<Int, Int>()
        for number in 0..<size {
            let key: Int = seed % 2 == 0 ? number : random.below(size)
            map.set(key, -key)
        }
        for round in 0..<12 {
            let (copy, keys) = (map, map.map(\.key))
            let low: Int = round == 11 ? 0 : random.below(size)
            let high: Int? = round >= 10 ? nil : low + random.below(round % 2 == 0 ? 70 : size / 3 + 1)
            map.removeAll(from: low, below: high)
            let end: Int = high ?? size
            let kept: [Int] = keys.filter { $0 < low || $0 >= end }
            #expect(map.isWellFormed && copy.isWellFormed)
            #expect(map.map(\.key) == kept)
            #expect(kept.allSatisfy { map.get($0) == -$0 })
            #expect(copy.map(\.key) == keys)
            map.set(low, -low)
        }
    }
}
