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

    @Test(arguments: 1...2 as ClosedRange<UInt64>)
    func zerosReplaceRemovedValuesWithoutMoreRoom(seed: UInt64) throws {
        let directory = try TemporaryDirectory()
        let path: String = "\(directory.path)/journal.db"
        let journal = try JournalStorage(path: path)
        let versions = try VersionStorage(in: journal)
        var random = SplitMix64(seed: seed)
        try journal.together {
            for owner in 0..<Int64(200) {
                let word: [UInt8] = Array((owner % 2 == 0 ? "secret" : "public").utf8)
                let count: Int = [10, 300, 1000, 4000][Int(random.next() % 4)] + Int(random.next() % 100)
                let span = VersionSpan(owner: owner, author: nil, first: .zero, last: .zero)
                try versions.put(span, body: Array(repeatElement(word, count: count).joined()))
            }
        }
        func pages() throws -> [VersionStorage.Page] { try versions.pages(before: 1) }
        func content() -> Data {
            ["", "-wal"].reduce(Data()) { $0 + (NSData(contentsOfFile: path + $1) as Data? ?? Data()) }
        }
        for page in try pages() where page.span.owner % 2 == 0 { try versions.remove(page) }
        let before: Data = content()
        #expect(before.range(of: Data("secret".utf8)) != nil)
        #expect(try versions.zeroFreePages())
        #expect(content().range(of: Data("secret".utf8)) == nil && content().count <= before.count)
        #expect(try pages().count { try versions.body(of: $0).starts(with: "public".utf8) } == 100)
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
