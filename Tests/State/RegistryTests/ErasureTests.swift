import FoundationEssentials
import Protocol
import Registry
import SwiftProtobuf
import Testing
import Units

struct ErasureTests {
    @Test(arguments: [Registry.linksLevel, Registry.erasingLevel], ["exact", "prefix"])
    func anErasureDropsOnlyTheResultsWithOldValuesOfItsKeys(level: UInt32, form: String) throws {
        var world = World()
        try world.run(.setFeatureLevel(.with { $0.level = level }))
        let keys = ["a", "ab", "ac", "b"]
        func read(_ number: Int) throws -> Applied {
            let txn = LogTxn.with { $0.ops = [Make.kv(.kvSet, "count", "1"), Make.kv(.kvGet, keys[number])] }
            return try world.apply(world.envelope(.txn(txn), client: 1, sequence: UInt64(number) + 1))
        }
        for key in keys { try world.put(key, String(repeating: "x", count: 5000)) }
        let first = try keys.indices.map(read)
        for key in keys where key != "ac" { try world.put(key, "new") }
        let lines = ["key \(form) \(Base64.encode(Array("a".utf8)))", "role exact \(Base64.encode(Array("b".utf8)))"]
        try world.document(ErasedName.documentKind, "order", body: lines.joined(separator: "\n"))

        let erased = level < Registry.erasingLevel ? [] : form == "exact" ? ["a"] : ["a", "ab"]
        for (number, key) in keys.enumerated() {
            let again = try read(number)
            #expect(again.wasDuplicate && again.touched.isEmpty)
            #expect(again.result == first[number].result || erased.contains(key))
            #expect((again.result.failure.kind == .failureResultForgotten) == erased.contains(key))
        }
        let order = try #require(world.registry.document(ErasedName.documentKind, "order").value)
        #expect(world.registry.hasRemains(erasedBy: order) == erased.isEmpty)
    }

    @Test(arguments: [Registry.linksLevel, Registry.erasingLevel])
    func anErasureAndABackupDropAnUnfinishedRestore(level: UInt32) throws {
        var world = World()
        try world.run(.setFeatureLevel(.with { $0.level = level }))
        try world.run(.restoreBegin(.with { ($0.id, $0.totalBytes, $0.sha256) = (1, 100, Data(count: 16)) }))
        try world.run(.restoreChunk(.with { ($0.id, $0.data) = (1, Data("secret".utf8)) }))
        func hasPiece(_ registry: Registry) -> Bool {
            var isFound = false
            registry.forEachRow { if case .restoreChunk = $0 { isFound = true } }
            return isFound
        }
        #expect(hasPiece(world.registry) && !hasPiece(world.registry.withoutRemains))
        try world.document(ErasedName.documentKind, "order", body: "role exact Yg==")
        let order = try #require(world.registry.document(ErasedName.documentKind, "order").value)
        #expect(hasPiece(world.registry) == (level < Registry.erasingLevel))
        #expect(world.registry.hasRemains(erasedBy: order) == hasPiece(world.registry))
    }
}
