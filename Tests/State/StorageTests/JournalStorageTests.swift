import Foundation
import Registry
import Storage
import Testing
import Units

@Suite struct JournalStorageTests {
    @Test func aJournalWithoutInstancesIsReadAndContinued() throws {
        let path = "\(NSTemporaryDirectory())journal-\(UUID().uuidString).db"
        defer { for suffix in ["", "-wal", "-shm"] { try? FileManager.default.removeItem(atPath: path + suffix) } }
        let older = try SQLiteFile(path: path)
        try older.execute(
            """
            CREATE TABLE journal(id INTEGER PRIMARY KEY, log_index INTEGER NOT NULL, wall_time_ns INTEGER NOT NULL,
              author TEXT NOT NULL, kind TEXT NOT NULL, action TEXT NOT NULL, name NOT NULL, service TEXT NOT NULL,
              node TEXT NOT NULL, was TEXT NOT NULL, became TEXT NOT NULL, fields TEXT NOT NULL, text TEXT NOT NULL,
              count INTEGER NOT NULL, value BLOB)
            """)
        try older.execute(
            "INSERT INTO journal VALUES(1,5,9,'','check','changed','http','web','n1','passing','critical','','',1,NULL)"
        )
        let journal = try JournalStorage(path: path)
        var row = JournalRow(
            id: 2, index: LogIndex(6), wallTime: 10, by: "", kind: .check, action: .changed, name: ByteKey("http"))
        (row.service, row.instance, row.node) = ("web", "web-1", "n1")
        try journal.write([row], [:])
        #expect(try journal.rows([1, 2]).map(\.instance) == ["web-1", ""])
        #expect(try journal.rows([2]) == [row])
    }

    /// SQLite would map `journal.db-shm`. A write to a mapped file ends the process if the disk is full.
    @Test func theJournalMapsNoFile() throws {
        let directory = try TemporaryDirectory()
        let journal = try JournalStorage(path: "\(directory.path)/journal.db")
        try journal.write([], ["through": 1])
        let names = try withExtendedLifetime(journal) { try PosixFileSystem().list(directory.path) }
        #expect(names.sorted() == ["journal.db", "journal.db-wal"])
    }

    @Test func rowsShareLongNames() throws {
        let directory = try TemporaryDirectory()
        let journal = try JournalStorage(path: "\(directory.path)/journal.db")
        var row = JournalRow(
            id: 1, index: LogIndex(6), wallTime: 10, by: "", kind: .check, action: .changed, name: ByteKey("http"))
        (row.service, row.node) = (String(repeating: "s", count: 1000), String(repeating: "n", count: 1000))
        var next = row
        next.id = 2
        try journal.write([row, next], [:])
        let rows = try withExtendedLifetime(directory) { try journal.rows([1, 2]) }
        #expect(rows == [next, row])
        let names = rows.flatMap { [$0.service, $0.node] }
        #expect(
            Set(names.map { $0.utf8.withContiguousStorageIfAvailable { Int(bitPattern: $0.baseAddress) } }).count == 2)
    }
}
