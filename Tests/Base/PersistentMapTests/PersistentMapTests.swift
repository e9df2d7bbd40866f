import PersistentMap
import TestSupport
import Testing
import Units

/// A sorted array as the reference for the map.
struct SortedArray: Equatable {
    var entries: [Entry] = []
    struct Entry: Equatable {
        var key: Int
        var value: Int
    }

    /// Returns the first position whose key is not smaller.
    func slot(_ key: Int) -> Int {
        var low = 0
        var high = self.entries.count
        while low < high {
            let middle = (low + high) / 2
            if self.entries[middle].key < key { low = middle + 1 } else { high = middle }
        }
        return low
    }

    mutating func set(_ key: Int, _ value: Int) -> Int? {
        let slot = self.slot(key)
        if slot < self.entries.count, self.entries[slot].key == key {
            defer { self.entries[slot].value = value }
            return self.entries[slot].value
        }
        self.entries.insert(Entry(key: key, value: value), at: slot)
        return nil
    }

    mutating func remove(_ key: Int) -> Int? {
        let slot = self.slot(key)
        guard slot < self.entries.count, self.entries[slot].key == key else { return nil }
        return self.entries.remove(at: slot).value
    }

    init() {}

    init(_ map: PersistentMap<Int, Int>) {
        for (key, value) in map { self.entries.append(Entry(key: key, value: value)) }
    }
}

struct PersistentMapModelTests {
    /// Alternates between phases that mostly insert and phases that mostly remove, so that the tree gains and loses levels.
    @Test(arguments: [UInt64(1), 2, 3, 4, 5, 6])
    func agreesWithASortedArrayOverRandomChanges(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        var map = PersistentMap<Int, Int>()
        var model = SortedArray()
        var copies: [(map: PersistentMap<Int, Int>, model: SortedArray)] = []
        let span = [40, 300, 3000][Int(seed % 3)]
        for step in 0..<6000 {
            let isGrowing = (step / 1500) % 2 == 0
            let key = Int.random(in: 0..<span, using: &random)
            let agrees =
                Int.random(in: 0..<10, using: &random) < (isGrowing ? 8 : 2)
                ? map.set(key, step) == model.set(key, step)
                : map.remove(key) == model.remove(key)
            let probe = Int.random(in: -1...span, using: &random)
            if !agrees || !self.agree(map, model, at: probe) {
                Issue.record("step \(step), key \(key), probe \(probe)")
                return
            }
            if step % 97 == 0 {
                #expect(map.isWellFormed)
                copies.append((map, model))
            }
        }
        #expect(SortedArray(map) == model)
        for (copy, then) in copies {
            #expect(SortedArray(copy) == then)
            #expect(copy.isWellFormed)
        }
    }

    private func agree(_ map: PersistentMap<Int, Int>, _ model: SortedArray, at probe: Int) -> Bool {
        let lower = model.slot(probe)
        let isThere = lower < model.entries.count && model.entries[lower].key == probe
        let upper = isThere ? lower + 1 : lower
        func key(_ slot: Int) -> Int? { slot < model.entries.count ? model.entries[slot].key : nil }
        return map.count == model.entries.count
            && map.get(probe) == (isThere ? model.entries[lower].value : nil) && map.contains(probe) == isThere
            && map.lowerBound(probe)?.key == key(lower) && map.upperBound(probe)?.key == key(upper)
            && map.first?.key == model.entries.first?.key && map.last?.key == model.entries.last?.key
    }

    @Test(arguments: [UInt64(11), 12, 13])
    func scansVisitWhatLiesBetweenTheirBounds(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        var map = PersistentMap<Int, Int>()
        var model = SortedArray()
        for _ in 0..<800 {
            let key = Int.random(in: 0..<2000, using: &random)
            map.set(key, key * 2)
            _ = model.set(key, key * 2)
        }
        for _ in 0..<300 {
            let low = Int.random(in: -5..<2005, using: &random)
            let high = Int.random(in: low...2010, using: &random)
            var seen: [Int] = []
            map.forEach(from: low, below: high) { key, _ in
                seen.append(key)
                return true
            }
            #expect(seen == model.entries.map(\.key).filter { $0 >= low && $0 < high })
            var three: [Int] = []
            map.forEach(from: low) { key, _ in
                three.append(key)
                return three.count < 3
            }
            #expect(three == Array(model.entries.map(\.key).filter { $0 >= low }.prefix(3)))
        }
    }
}
