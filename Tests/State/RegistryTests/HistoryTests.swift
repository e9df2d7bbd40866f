import FoundationEssentials
import Protocol
import Registry
import Testing
import Units

struct HistoryTests {
    private func newCluster() throws -> World {
        var (world, level) = (World(), LogSetFeatureLevel())
        level.level = Registry.documentsLevel
        try world.run(.setFeatureLevel(level))
        return world
    }

    /// The command with which a leader gives the history an id.
    private func naming(_ id: UInt64, of cluster: String = "c", in world: World) throws -> LogCommand.OneOf_Kind {
        let history = try #require(HistoryID(id))
        let document = try #require(world.registry.naming(history, ofCluster: cluster))
        var put = Make.document(document.kind, document.name, ifModifiedAt: document.modifyIndex, newestKept: 1)
        put.body = .init(document.body)
        return .documentPut(put)
    }

    private func restore(_ backup: Registry, into world: inout World) throws {
        let bytes = backup.encodedRows(.restorable)
        var (begin, chunk, commit) = (LogRestoreBegin(), LogRestoreChunk(), LogRestoreCommit())
        (begin.id, chunk.id, commit.id) = (1, 1, 1)
        (begin.totalBytes, begin.sha256) = (UInt64(bytes.count), .init(backup.hashes.restorable))
        chunk.data = .init(bytes)
        try world.run(.restoreBegin(begin))
        try world.run(.restoreChunk(chunk))
        #expect(try world.run(.restoreCommit(commit)).ok)
    }

    @Test func aNewClusterGetsItsIDOnceEvenIfTwoLeadersTry() throws {
        var world = try self.newCluster()
        #expect(world.registry.history(ofCluster: "c") == nil)
        let (first, second) = try (self.naming(0xF102_0304_0506_0708, in: world), self.naming(2, in: world))
        #expect(try world.run(first).ok)
        #expect(try !world.run(second).ok)
        let id = try #require(world.registry.history(ofCluster: "c"))
        #expect(id.rawValue == 0xF102_0304_0506_0708 && world.registry.naming(id, ofCluster: "c") == nil)
    }

    @Test func aClusterWithoutDocumentsGetsNoID() throws {
        let id = try #require(HistoryID(1))
        #expect(Registry().naming(id, ofCluster: "c") == nil)
    }

    /// The backup's indexes are lower or higher than those of the log.
    @Test(arguments: [UInt64(10), 5000])
    func aRestoreBeginsAnotherHistoryAlthoughTheBackupHasAnID(backupIndex: UInt64) throws {
        var (source, world) = try (self.newCluster(), self.newCluster())
        source.skip(to: backupIndex)
        try source.run(self.naming(1, in: source))
        try world.run(self.naming(1, in: world))
        world.skip(to: 100)
        for id: UInt64 in [2, 3] {
            try self.restore(source.registry, into: &world)
            #expect(world.registry.history(ofCluster: "c") == nil)
            #expect(try world.run(self.naming(id, in: world)).ok)
            #expect(world.registry.history(ofCluster: "c") == HistoryID(id))
        }
    }

    @Test func anotherClusterIDBeginsAnotherHistoryAndTheOldIDGoes() throws {
        var world = try self.newCluster()
        try world.run(self.naming(1, in: world))
        #expect(world.registry.history(ofCluster: "recovered") == nil)
        try world.run(self.naming(2, of: "recovered", in: world))
        #expect(world.registry.history(ofCluster: "recovered") == HistoryID(2))
        #expect(world.registry.history(ofCluster: "c") == nil)
    }

    @Test func anIDIsNoNewsForTheJournal() throws {
        var world = try self.newCluster()
        let before = world.registry.journalIndex.value
        let applied = try world.apply(world.envelope(self.naming(1, in: world)))
        #expect(applied.result.ok && applied.changes.isEmpty && world.registry.journalIndex.value == before)
    }
}
