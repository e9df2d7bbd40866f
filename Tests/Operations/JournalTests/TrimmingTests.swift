import Foundation
import Registry
import Storage
import Testing
import Units

@Suite final class TrimmingTests {
    private let path = "\(NSTemporaryDirectory())journal-\(UUID().uuidString).db"

    deinit { for suffix in ["", "-wal", "-shm"] { try? FileManager.default.removeItem(atPath: self.path + suffix) } }

    /// A journal with so many rows of each kind, one kind after the other. The time of a row is its id.
    private func journal(_ kinds: [(JournalRow.Kind, Int)]) throws -> JournalStorage {
        let rows = zip(UInt64(1)..., kinds.flatMap { repeatElement($0.0, count: $0.1) }).map { id, kind in
            JournalRow(
                id: id, index: LogIndex(id), wallTime: id, by: String(repeating: "x", count: 200), kind: kind,
                action: .created, name: ByteKey("n"))
        }
        let storage = try JournalStorage(path: self.path)
        try storage.write(rows, [:])
        return storage
    }

    @Test("The most numerous kinds lose their oldest rows, and rare rows stay")
    func rareRows() throws {
        let storage = try self.journal([(.policy, 10), (.service, 60), (.token, 500)])
        try storage.trim(mostRows: 100, rowsBeforeTime: 0, valuesBefore: 0, valuesBeforeTime: 0)
        #expect(
            try storage.rows(JournalQuery()).map(\.id).sorted() == Array(1...10) + Array(26...70) + Array(526...570))
    }

    @Test("The file becomes small again when its rows have become old")
    func smallFile() throws {
        let storage = try self.journal([(.token, 20_000)])
        func size() -> Int {
            ["", "-wal"].reduce(0) { $0 + (FileManager.default.contents(atPath: self.path + $1)?.count ?? 0) }
        }
        #expect(size() > 4 << 20)
        try storage.trim(mostRows: 100_000, rowsBeforeTime: 19_991, valuesBefore: 0, valuesBeforeTime: 0)
        #expect(size() < 100_000)
        #expect(try storage.rows(JournalQuery()).count == 10)
    }
}
