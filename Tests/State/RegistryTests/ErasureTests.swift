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
        #expect(world.registry.hasResults(erasedBy: order) == erased.isEmpty)
    }
}
