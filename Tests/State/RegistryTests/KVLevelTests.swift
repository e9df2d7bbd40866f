import Registry
import Testing
import Units

struct KVLevelTests {
    @Test func aLargeFolderIsNotReadToItsEnd() throws {
        var world = World()
        for number in 0..<Registry.mostCountedKeys + 5 { try world.put("a/\(number)", "") }
        try world.put("b", "")
        var seen = 0
        let level = world.registry.kvLevel(prefix: "", after: "", limit: 10) { _ in
            seen += 1
            return true
        }.value
        #expect(level.rows.map(\.key) == ["a/", "b"])
        #expect(level.rows.first?.kind == .folder(keys: Registry.mostCountedKeys))
        #expect(seen == Registry.mostCountedKeys + 1)
        #expect(!level.hasMore && !level.isFiltered)
    }

    /// Some programs write an empty key for each folder.
    @Test func aKeyWithTheNameOfAFolderIsARowOfThatFolder() throws {
        var world = World()
        for key in ["a/", "a/1"] { try world.put(key, "") }
        let rows = world.registry.kvLevel(prefix: "a/", after: "", limit: 10) { _ in true }.value.rows
        #expect(rows.map(\.key) == ["a/", "a/1"])
        let rest = world.registry.kvLevel(prefix: "a/", after: "a/", limit: 10) { _ in true }.value.rows
        #expect(rest.map(\.key) == ["a/1"])
    }
}
