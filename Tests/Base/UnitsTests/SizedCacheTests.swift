import Testing
import Units

struct SizedCacheTests {
    @Test func aFloodOfKeysThatComeOnceLeavesTheOnesInUse() {
        var cache = SizedCache<Int, Int>(limit: 1000)
        for key in 0..<50 { cache.store(key, for: key, bytes: 10) }
        for flood in 0..<10_000 {
            if flood.isMultiple(of: 20) { for key in 0..<50 { #expect(cache.value(for: key) == key) } }
            cache.store(0, for: 100 + flood, bytes: 10)
            #expect(cache.bytes <= 1000)
        }
    }

    @Test func amongEntriesInUseTheMinorOnesGiveWay() {
        var cache = SizedCache<Int, Int>(limit: 1000)
        for key in 0..<1000 {
            cache.store(key, for: key, bytes: 10, isMinor: key >= 50)
            for key in 0...key { _ = cache.value(for: key) }
        }
        #expect((0..<50).allSatisfy { cache.value(for: $0) == $0 } && cache.bytes <= 1000)
    }

    @Test func whatNobodyAsksForGoes() {
        var cache = SizedCache<String, Int>(limit: 1000)
        for key in ["used", "replaced", "replaced", "idle"] { cache.store(1, for: key, bytes: 10) }
        _ = cache.value(for: "used")
        cache.removeUnused()
        #expect(cache.bytes == 20)
        cache.removeUnused()
        #expect(cache.bytes == 0)
    }

    @Test func anEntryThatHasGrownTooLargeIsNotKeptInItsOldForm() {
        var cache = SizedCache<String, Int>(limit: 1000)
        cache.store(1, for: "a", bytes: 10)
        cache.store(2, for: "a", bytes: 501)
        #expect(cache.value(for: "a") == nil && cache.bytes == 0)
    }
}
