import Cryptography
import FaultDisk
import Foundation
import Raft
import Registry
import Storage
import Testing
import Units

@Suite struct InvariantTests {
    /// Writes a snapshot of entry 5 in term 2, changes it, and gives it the right checksum.
    private func forged(_ sql: String, in directory: TemporaryDirectory) throws -> (path: String, meta: SnapshotMeta) {
        let store = try SnapshotStore(directory: "\(directory.path)/leader")
        var registry = Registry()
        registry.applyEmpty(at: LogIndex(5), term: Term(2))
        var meta = try store.write(
            registry, index: LogIndex(5), term: Term(2), configuration: configuration(1),
            configurationIndex: LogIndex(1), chain: [UInt8](1...16))
        let path = store.path(of: meta)
        try SQLiteFile(path: path).execute(sql)
        let bytes = try PosixFileSystem().read(path, at: 0, count: 1 << 20)
        var hash = SHA256()
        hash.update(bytes)
        (meta.totalBytes, meta.sha256) = (UInt64(bytes.count), hash.finalize().bytes)
        return (path, meta)
    }

    private func receive(_ path: String, _ meta: SnapshotMeta, by store: SnapshotStore) throws -> Registry {
        let bytes = try PosixFileSystem().read(path, at: 0, count: 1 << 20)
        _ = try store.storeChunk(
            Message.SnapshotChunk(meta: meta, offset: 0, data: bytes, checksum: CRC32C.checksum(bytes), isLast: true))
        return try store.finish(meta)
    }

    @Test(arguments: [
        (
            "UPDATE registry_meta SET value=x'0000000000000009' WHERE key='applied-term'",
            "it holds a state of term 9, not 2"
        ),
        (
            "DELETE FROM table_indexes WHERE name='kv'; INSERT INTO table_indexes VALUES('kv',6)",
            "the state after entry 5 names the later entry 6"
        ),
    ])
    func aSnapshotThatContradictsItselfIsRefusedFromALeaderAndReadAsABackup(sql: String, text: String) throws {
        let directory = try TemporaryDirectory()
        let (path, meta) = try self.forged(sql, in: directory)
        let store = try SnapshotStore(directory: "\(directory.path)/follower")
        #expect(throws: StorageError.corrupt(text)) { try self.receive(path, meta, by: store) }
        #expect(try store.newest().meta == nil)
        #expect(try store.readArchive(path).appliedIndex == LogIndex(5))
        withExtendedLifetime(directory) {}
    }

    @Test func aSnapshotWithoutAChainIsNotKept() throws {
        let directory = try TemporaryDirectory()
        var (path, meta) = try self.forged("SELECT 1", in: directory)
        meta.chain = []
        let store = try SnapshotStore(directory: "\(directory.path)/follower")
        #expect(throws: StorageError.corrupt("its chain has 0 bytes")) { try self.receive(path, meta, by: store) }
        #expect(try store.newest().meta == nil)
        withExtendedLifetime(directory) {}
    }

    @Test func aTruncationAfterADamagedEntryIsAnError() throws {
        let disk = freshDisk()
        let (log, _) = try open(disk)
        // More than SQLite's cache holds.
        try log.commit([batch(entries(1...2000, term: 1, bytes: 1000), hard: vote(1))])
        #expect(try log.checkpointIfDue())
        let file = Data(try disk.read("/n1/raft.db", at: 0, count: 4 << 20))
        let place = try #require(file.range(of: Data("entry 50 of 1 ".utf8))).lowerBound
        #expect(disk.flipBit("/n1/raft.db", at: .init(place), bit: 0))
        let error = #expect(throws: StorageError.self) {
            try log.commit([batch(entries(51...51, term: 2), truncateFrom: 51, hard: vote(2))])
        }
        #expect(error?.description.contains("the checksum of entry 50 is wrong") == true)
    }

    @Test func aGapInTheLogEndsTheProcess() async {
        let end = await #expect(processExitsWith: .failure, observing: [\.standardErrorContent]) {
            let (log, _) = try open(freshDisk())
            try log.commit([batch(entries(2...2, term: 1), hard: vote(1))])
        }
        let text = String(decoding: end?.standardErrorContent ?? [], as: UTF8.self)
        #expect(text.contains("entry 2 of term 1 after 0"))
    }

    @Test func aSnapshotOfAnotherStateEndsTheProcess() async {
        let end = await #expect(processExitsWith: .failure, observing: [\.standardErrorContent]) {
            _ = try SnapshotStore(directory: "/s", fileSystem: freshDisk()).write(
                Registry(), index: LogIndex(5), term: Term(1), configuration: configuration(1),
                configurationIndex: LogIndex(1), chain: [UInt8](1...16))
        }
        let text = String(decoding: end?.standardErrorContent ?? [], as: UTF8.self)
        #expect(text.contains("with a state of 0 in 0"))
    }
}
