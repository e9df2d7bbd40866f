import CSQLite
import Units

/// Rows that the agent defines itself, identified by kind and id. The storage does not interpret their bytes.
extension AgentStorage {
    public struct StoredRow: Equatable, Sendable {
        public var kind: String
        public var id: String
        public var bytes: [UInt8]

        public init(kind: String, id: String, bytes: [UInt8]) {
            self.kind = kind
            self.id = id
            self.bytes = bytes
        }

        fileprivate var sum: Int64 { Int64(CRC32C.checksum(Array("\(self.kind)\0\(self.id)\0".utf8) + self.bytes)) }
    }

    public enum RowChange: Equatable, Sendable {
        case put(StoredRow)
        case remove(kind: String, id: String)
    }

    private static let rowsTable =
        "CREATE TABLE IF NOT EXISTS rows(kind TEXT NOT NULL, id BLOB NOT NULL, json BLOB NOT NULL, PRIMARY KEY(kind,id)) WITHOUT ROWID"

    /// The rows, ordered by kind, then by id (bytewise).
    /// - Throws: `.corrupt` if a row does not fit its checksum. Rows of older versions have none.
    public func rows() throws(StorageError) -> [StoredRow] {
        do throws(SQLiteFailure) {
            try self.file.execute(Self.rowsTable)
            let sum: String = try self.hasSums() ? "sum" : "NULL"
            let statement = try self.file.prepare("SELECT kind,id,json,\(sum) FROM rows ORDER BY kind,id")
            var rows: [StoredRow] = []
            while try statement.step() {
                let row: StoredRow = .init(
                    kind: statement.text(0), id: String(decoding: statement.bytes(1), as: UTF8.self),
                    bytes: statement.bytes(2))
                guard statement.isNull(3) || statement.integer(3) == row.sum else {
                    throw SQLiteFailure(code: SQLITE_CORRUPT, message: "the checksum of a row is wrong")
                }
                rows.append(row)
            }
            return rows
        } catch {
            throw Self.error(error, "reading rows")
        }
    }

    /// Older versions don't know the column, and leave it empty in each row that they write.
    private func hasSums() throws(SQLiteFailure) -> Bool { try self.file.prepare("SELECT * FROM rows").columnCount > 3 }

    /// Applies the changes in order: all of them or none.
    public func apply(_ changes: [RowChange]) throws(StorageError) {
        do {
            try self.file.execute("BEGIN IMMEDIATE")
            try self.file.execute(Self.rowsTable)
            if try !self.hasSums() { try self.file.execute("ALTER TABLE rows ADD COLUMN sum INTEGER") }
            let put = try self.file.prepare("INSERT OR REPLACE INTO rows(kind,id,json,sum) VALUES(?1,?2,?3,?4)")
            let remove = try self.file.prepare("DELETE FROM rows WHERE kind=?1 AND id=?2")
            for change in changes {
                switch change {
                case .put(let row):
                    put.bind(1, row.kind)
                    put.bind(2, Array(row.id.utf8))
                    put.bind(3, row.bytes)
                    put.bind(4, row.sum)
                    try put.run()
                case .remove(let kind, let id):
                    remove.bind(1, kind)
                    remove.bind(2, Array(id.utf8))
                    try remove.run()
                }
            }
            try self.file.execute("COMMIT")
        } catch {
            if self.file.isInTransaction {
                do { try self.file.execute("ROLLBACK") } catch { throw Self.error(error, "rolling back") }
            }
            throw Self.error(error, "storing rows")
        }
    }
}
