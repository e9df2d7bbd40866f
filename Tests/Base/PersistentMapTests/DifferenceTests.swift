import PersistentMap
import TestSupport
import Testing
import Units

struct DifferenceTests {
    /// Checks the visits against all keys of both maps.
    /// - Returns: the number of compared values.
    @discardableResult
    private func compare(_ old: PersistentMap<Int, Int>, _ new: PersistentMap<Int, Int>) -> Int {
        var (visited, compared): ([[Int?]], Int) = ([], 0)
        new.forEachDifference(
            from: old,
            isSame: {
                compared += 1
                return $0 == $1
            }, { visited.append([$0, $1, $2]) })
        let keys = Set(old.map(\.key) + new.map(\.key)).filter { old.get($0) != new.get($0) }.sorted()
        #expect(visited == keys.map { [$0, old.get($0), new.get($0)] })
        return compared
    }

    @Test(arguments: [UInt64(21), 22, 23, 24])
    func theWorkFollowsTheChanges(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        var map = PersistentMap<Int, Int>()
        for key in 0..<5000 { map.set(key, 0) }
        for step in 1...40 {
            let before = map
            let changes = Int.random(in: 0...5, using: &random)
            // Neighbours grow and shrink nodes, so that some are split or joined.
            let start = Int.random(in: 0..<7000, using: &random)
            for key in start..<(start + 10 * changes) {
                if Bool.random(using: &random) { map.set(key, step) } else { map.remove(key) }
            }
            #expect(self.compare(before, map) <= 32 * (changes + 2))
            #expect(self.compare(map, before) <= 32 * (changes + 2))
        }
    }

    @Test func treesOfDifferentHeightsShareTheirNodes() {
        var maps = [PersistentMap<Int, Int>()]
        var map = maps[0]
        for key in 0..<3000 {
            map.set(key, key)
            if [0, 31, 32, 1000, 1100, 2999].contains(key) { maps.append(map) }
        }
        for old in maps {
            for new in maps { #expect(self.compare(old, new) <= 64) }
        }
    }

    @Test func mapsThatShareNothingAreComparedByTheirValues() {
        var (one, other) = (PersistentMap<Int, Int>(), PersistentMap<Int, Int>())
        for key in 0..<500 { one.set(2 * key, key % 2) }
        for key in (0..<400).reversed() { other.set(3 * key, 0) }
        self.compare(one, other)
    }
}
