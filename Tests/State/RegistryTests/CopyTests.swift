import FoundationEssentials
import Protocol
import Registry
import SwiftProtobuf
import Testing
import Units

struct CopyTests {
    private func world() throws -> World {
        var world = World()
        try world.run(.setFeatureLevel(.with { $0.level = Registry.copiesLevel }))
        return world
    }

    private func copy(floor: UInt64 = 0, keyIndex: UInt64 = 700) throws -> LogCopy {
        var rows = Registry()
        try rows.load(
            .kv(
                KVEntry(
                    key: "k", value: [1], flags: 0, lockIndex: 2, session: "", createIndex: 5, modifyIndex: keyIndex)))
        return .with { ($0.indexFloor, $0.rows) = (floor, .init(rows.encodedRows(.restorable))) }
    }

    @Test func aCopiedKeyKeepsItsIndexAndLaterOnesAreAboveTheFloor() throws {
        var world = try self.world()
        try world.run(.copy(try self.copy(floor: 1000)))
        #expect(world.get("k")?.modifyIndex == 700 && world.last.index == 1001)
        #expect(try !world.cas("k", "x", 699) && world.cas("k", "x", 700))
        #expect(world.get("k")?.modifyIndex == 1003 && world.registry.position(ofIndex: 1003) == LogIndex(world.index))
    }

    @Test func theOffsetNeverFallsAndNoRowIsFromTheFuture() throws {
        var world = try self.world()
        try world.run(.copy(try self.copy(floor: 1000)))
        try world.run(.copy(try self.copy(floor: 10, keyIndex: .max)))
        #expect(world.last.index == 1002 && world.get("k")?.modifyIndex == 1002)
        try world.run(.copy(try self.copy(floor: .max)))
        #expect(world.last.index == Registry.largestIndexFloor + 1)
    }

    @Test func aCopyWritesNothingIfItsConditionDoesNotHold() throws {
        var world = try self.world()
        try world.document("migration", "consul")
        var copy = try self.copy()
        copy.conditions = [.with { ($0.kind, $0.name, $0.index) = ("migration", "consul", world.index) }]
        try world.document("migration", "consul", body: "[]")
        #expect(try world.run(.copy(copy)).kind == .ok(false) && world.get("k") == nil)
    }

    @Test func theIndexOfAnAnswerAboutADocumentIsAboveThoseOfTheOtherSystem() throws {
        var world = try self.world()
        try world.document("entry", "web")
        try world.run(.copy(try self.copy(floor: 100_000)))
        #expect(world.registry.document("entry", "web").index > 99_000)
        #expect(world.registry.document("entry", namedExactly: "web").value?.modifyIndex == 2)
    }
}
