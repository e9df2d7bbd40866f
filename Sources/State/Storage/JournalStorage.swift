import CSQLite
import Files
import Registry
import Units

/// The journal of changes: one SQLite file. Its rows can be made again from the newest snapshot and the log, and other servers
/// have its old values. So it is never synced before something else happens, and a damaged file may be deleted.
///
/// Not thread-safe: use it from one thread.
public final class JournalStorage {
    /// What a server needs to continue the journal. The keys belong to the caller.
    public typealias State = [String: UInt64]

    let file: SQLiteFile
    private let putRow: SQLiteStatement
    private let putState: SQLiteStatement

    public static let format = 1
    /// The file may keep so many free bytes. Its write-ahead log reaches four times as many between checkpoints.
    private static let spareBytes: Int64 = 1 << 20

    static let tables = [
        """
        CREATE TABLE IF NOT EXISTS journal(id INTEGER PRIMARY KEY, log_index INTEGER NOT NULL, wall_time_ns INTEGER NOT NULL,
          author TEXT NOT NULL, kind TEXT NOT NULL, action TEXT NOT NULL, name NOT NULL, service TEXT NOT NULL,
          node TEXT NOT NULL, was TEXT NOT NULL, became TEXT NOT NULL, fields TEXT NOT NULL, text TEXT NOT NULL,
          count INTEGER NOT NULL, value BLOB, instance TEXT NOT NULL DEFAULT '',
          time_of_day_ns INTEGER NOT NULL DEFAULT 0)
        """,
        "CREATE TABLE IF NOT EXISTS journal_state(key TEXT PRIMARY KEY, value INTEGER NOT NULL)",
    ]
    private static let firstColumns: String =
        "id,log_index,wall_time_ns,author,kind,action,name,service,node,was,became,fields,text,count,value"
    /// Files of earlier versions lack these.
    private static let laterColumns: [(name: String, type: String, absent: String)] = [
        ("instance", "TEXT", "''"), ("time_of_day_ns", "INTEGER", "0"),
    ]
    private static let columns: String = firstColumns + laterColumns.map { "," + $0.name }.joined()
    private static let shownTime: String = "coalesce(nullif(time_of_day_ns,0),wall_time_ns)"

    private static func has(_ column: String, in file: SQLiteFile) throws(SQLiteFailure) -> Bool {
        try file.integer("SELECT count(*) FROM pragma_table_info('journal') WHERE name='\(column)'") == 1
    }

    /// The columns in a file, with constants for those that it lacks.
    private static func present(in file: SQLiteFile) throws(SQLiteFailure) -> String {
        var names: [String] = [self.firstColumns]
        for column in self.laterColumns {
            names.append(try self.has(column.name, in: file) ? column.name : column.absent)
        }
        return names.joined(separator: ",")
    }

    /// - Throws: `.newerFormat`; `.locked` when another process has the file open; `.corrupt` when the file is damaged.
    public init(path: String) throws(StorageError) {
        do {
            let file = try Self.connect(to: path)
            let format = Int(try file.integer("PRAGMA user_version") ?? 0)
            if format > Self.format {
                throw StorageError.newerFormat(file: path, found: format, supported: Self.format)
            }
            // Readers have connections of their own, so that a snapshot can copy the journal while it goes on.
            _ = try file.text("PRAGMA journal_mode=wal")
            try file.pragma("synchronous", "NORMAL", expecting: "1")
            try file.pragma("trusted_schema", "OFF", expecting: "0")
            try file.pragma("journal_size_limit", "\(4 * Self.spareBytes)")
            // Some systems zero each freed page. Deleting would then need as much room in the write-ahead log as it frees.
            try file.pragma("secure_delete", "FAST", expecting: "2")
            file.keepEmptyWAL()
            // `VACUUM` needs no folder for temporary files then.
            try file.pragma("temp_store", "MEMORY", expecting: "2")
            for table in Self.tables { try file.execute(table) }
            for (name, type, absent) in Self.laterColumns where try !Self.has(name, in: file) {
                try file.execute("ALTER TABLE journal ADD COLUMN \(name) \(type) NOT NULL DEFAULT \(absent)")
            }
            try file.execute("PRAGMA user_version=\(Self.format)")
            self.putRow = try file.prepare(Self.insertion)
            self.putState = try file.prepare(Self.stateInsertion)
            self.file = file
        } catch let error as StorageError {
            throw error
        } catch {
            throw Self.error(error)
        }
    }

    /// With `unix-excl`, the connections of this process share the index of the write-ahead log on the heap. The default is a
    /// mapped file with holes, and a write to one of them ends the process with SIGBUS if the disk is full. Readers open
    /// the file for writing, too, because SQLite ignores `unix-excl` otherwise.
    private static func connect(to path: String) throws(SQLiteFailure) -> SQLiteFile {
        PrivateFiles.prepare(database: path)
        return try SQLiteFile(path: path, vfs: "unix-excl", firstStatements: ["PRAGMA page_size=4096"])
    }

    private static let insertion =
        "INSERT OR REPLACE INTO journal(\(columns)) VALUES(?1,?2,?3,?4,?5,?6,?7,?8,?9,?10,?11,?12,?13,?14,?15,?16,?17)"
    private static let stateInsertion = "INSERT OR REPLACE INTO journal_state(key,value) VALUES(?1,?2)"

    static func error(_ error: any Error) -> StorageError {
        if let known = error as? StorageError { return known }
        guard let failure = error as? SQLiteFailure else { return .corrupt("the journal: \(error)") }
        if failure.isFull { return .diskFull }
        if failure.isBusy { return .locked(directory: "the journal's file", owner: "another process") }
        return failure.isIO ? .fatal("the journal: \(failure.text)") : .corrupt("the journal: \(failure.text)")
    }

    /// Runs `body` in one transaction, or as a part of the open one.
    public func together(_ body: () throws -> Void) throws(StorageError) {
        do {
            if self.file.isInTransaction { return try body() }
            try self.file.execute("BEGIN IMMEDIATE")
            try body()
            try self.file.execute("COMMIT")
        } catch {
            if self.file.isInTransaction { try? self.file.execute("ROLLBACK") }
            // The unfinished transaction must not keep the room that the Raft log needs.
            if Self.error(error) == .diskFull { _ = try? self.emptyWAL() }
            throw Self.error(error)
        }
    }

    // MARK: - Writing

    /// Adds rows together with the state after them. A row with the id of an existing one replaces it.
    public func write(_ rows: [JournalRow], _ state: State) throws(StorageError) {
        try self.together {
            for row in rows { try Self.put(row, self.putRow) }
            // Without the keys that the state has no more.
            try self.file.execute("DELETE FROM journal_state")
            for (key, value) in state {
                self.putState.bind(1, key)
                self.putState.bind(2, value)
                try self.putState.run()
            }
        }
    }

    /// Removes old rows, and the values of others. Beyond `mostRows`, the most numerous kinds lose their oldest rows.
    /// - Returns: why the file has not shrunk. That loses nothing, and the next call tries again.
    @discardableResult
    public func trim(
        mostRows: Int64, rowsBeforeTime time: UInt64, valuesBefore valueID: UInt64, valuesBeforeTime valueTime: UInt64
    ) throws(StorageError) -> String? {
        // Trimming fills the page cache with rows that no write needs.
        defer { sqlite3_db_release_memory(self.file.connection) }
        try self.together {
            let removal = try self.file.prepare("DELETE FROM journal WHERE wall_time_ns<?1")
            removal.bind(1, time)
            try removal.run()
            try self.cut(to: mostRows)
            let emptying = try self.file.prepare(
                "UPDATE journal SET value=NULL WHERE value IS NOT NULL AND (id<?1 OR wall_time_ns<?2)")
            emptying.bind(1, valueID)
            emptying.bind(2, valueTime)
            try emptying.run()
        }
        do {
            try self.shrink()
            return nil
        } catch {
            return error.text
        }
    }

    /// Each kind gets an equal share of the rows. The others get the part that rare kinds don't need.
    private func cut(to most: Int64) throws(SQLiteFailure) {
        guard try self.file.integer("SELECT count(*) FROM journal") ?? 0 > most else { return }
        let counting: SQLiteStatement = try self.file.prepare(
            "SELECT kind,count(*) FROM journal GROUP BY kind ORDER BY 2,1")
        var kinds: [(name: String, count: Int64)] = []
        while try counting.step() { kinds.append((counting.text(0), counting.integer(1))) }
        let removal: SQLiteStatement = try self.file.prepare(
            "DELETE FROM journal WHERE id IN (SELECT id FROM journal WHERE kind=?1 ORDER BY id LIMIT ?2)")
        var left: Int64 = most
        for (place, kind) in kinds.enumerated() {
            let kept: Int64 = min(kind.count, left / Int64(kinds.count - place))
            left -= kept
            if kept == kind.count { continue }
            removal.bind(1, kind.name)
            removal.bind(2, kind.count - kept)
            try removal.run()
        }
    }

    /// Gives space back when three quarters of the file are free. Steady changes free less, and use it again.
    private func shrink() throws(SQLiteFailure) {
        let free: Int64 = try self.file.integer("PRAGMA freelist_count") ?? 0
        let all: Int64 = try self.file.integer("PRAGMA page_count") ?? 0
        guard free * 4096 > Self.spareBytes, free * 4 > all * 3 else { return }
        guard try self.rewrite() else { throw SQLiteFailure(code: SQLITE_FULL, message: "the disk has no room") }
        _ = try self.emptyWAL()
    }

    /// - Returns: false if a reader is in the way.
    func emptyWAL() throws(SQLiteFailure) -> Bool { try self.file.integer("PRAGMA wal_checkpoint(TRUNCATE)") == 0 }

    /// Writes the file anew. The copy passes through the write-ahead log.
    /// - Returns: false if that would take the room that the Raft log needs. Nothing has changed then.
    func rewrite() throws(SQLiteFailure) -> Bool {
        guard try self.file.hasRoomForCopy() else { return false }
        do throws(SQLiteFailure) {
            try self.file.execute("VACUUM")
            return true
        } catch {
            guard error.isFull else { throw error }
            _ = try self.emptyWAL()
            return false
        }
    }

    private static func put(_ row: JournalRow, _ statement: SQLiteStatement) throws(SQLiteFailure) {
        statement.bind(1, row.id)
        statement.bind(2, row.index.rawValue)
        statement.bind(3, row.wallTime)
        statement.bind(4, row.by)
        statement.bind(5, row.kind.rawValue)
        statement.bind(6, row.action.rawValue)
        if (try? UTF8Span(validating: row.name.bytes.span)) != nil {
            statement.bind(7, utf8: row.name.bytes)
        } else {
            statement.bind(7, row.name.bytes)
        }
        statement.bind(8, row.service)
        statement.bind(9, row.node)
        statement.bind(10, row.before)
        statement.bind(11, row.after)
        statement.bind(12, row.fields.joined(separator: ","))
        statement.bind(13, row.text)
        statement.bind(14, row.count)
        if let value = row.value { statement.bind(15, value) }
        statement.bind(16, row.instance)
        statement.bind(17, row.timeOfDay)
        try statement.run()
    }

    // MARK: - Reading

    public func state() throws(StorageError) -> State {
        do {
            return try Self.state(of: self.file)
        } catch {
            throw Self.error(error)
        }
    }

    private static func state(of file: SQLiteFile) throws(SQLiteFailure) -> State {
        let statement = try file.prepare("SELECT key,value FROM journal_state")
        var state: State = [:]
        while try statement.step() { state[statement.text(0)] = statement.unsigned(1) }
        return state
    }

    /// The rows with these ids.
    public func rows(_ ids: [UInt64]) throws(StorageError) -> [JournalRow] {
        if ids.isEmpty { return [] }
        return try self.select("id IN (\(ids.map(String.init).joined(separator: ",")))", limit: ids.count) { _ in }
    }

    /// The newest rows first.
    public func rows(_ query: JournalQuery) throws(StorageError) -> [JournalRow] {
        var terms = ["id>?1", "\(Self.shownTime)>=?2"]
        if query.before != nil { terms.append("id<?3") }
        if let index = query.index { terms.append("log_index=\(Int64(bitPattern: index.rawValue))") }
        if query.until != nil { terms.append("\(Self.shownTime)<?4") }
        if query.service != nil {
            terms.append("(service=?5 COLLATE NOCASE OR (kind='intention' AND name=?5 COLLATE NOCASE))")
        }
        if query.node != nil { terms.append("node=?6 COLLATE NOCASE") }
        if query.keyPrefix != nil { terms.append("kind='key' AND substr(CAST(name AS BLOB),1,length(?7))=?7") }
        if !query.kinds.isEmpty {
            // These are names of our own.
            terms.append("kind IN (\(query.kinds.map { "'\($0.rawValue)'" }.sorted().joined(separator: ",")))")
        }
        let authors = query.by?.sorted() ?? []
        if query.by != nil {
            terms.append("author IN (\(authors.indices.map { "?\($0 + 8)" }.joined(separator: ",")))")
        }
        return try self.select(terms.joined(separator: " AND "), limit: query.limit) { statement in
            statement.bind(1, query.after)
            statement.bind(2, query.since)
            if let before = query.before { statement.bind(3, before) }
            if let until = query.until { statement.bind(4, until) }
            if let service = query.service { statement.bind(5, service) }
            if let node = query.node { statement.bind(6, node) }
            if let prefix = query.keyPrefix { statement.bind(7, prefix.bytes) }
            for (position, author) in authors.enumerated() { statement.bind(CInt(position + 8), author) }
        }
    }

    private func select(
        _ condition: String, limit: Int, _ bind: (SQLiteStatement) -> Void
    ) throws(StorageError) -> [JournalRow] {
        do {
            let statement = try self.file.prepare(
                "SELECT \(Self.columns) FROM journal WHERE \(condition) ORDER BY id DESC LIMIT \(limit)")
            bind(statement)
            var rows: [JournalRow] = []
            var copies = RepeatedColumns()
            while try statement.step() {
                if let row = Self.row(statement, name: { copies.text(statement, $0) }) { rows.append(row) }
            }
            return rows
        } catch {
            throw Self.error(error)
        }
    }

    /// Nil for a row of a kind that only newer versions know.
    /// - Parameter name: reads the column with the name of the service or of the node.
    private static func row(_ at: SQLiteStatement, name: (CInt) -> String) -> JournalRow? {
        guard let kind = JournalRow.Kind(rawValue: at.text(4)), let action = JournalRow.Action(rawValue: at.text(5))
        else { return nil }
        var row = JournalRow(
            id: at.unsigned(0), index: LogIndex(at.unsigned(1)), wallTime: at.unsigned(2), by: at.text(3), kind: kind,
            action: action, name: ByteKey(at.bytes(6)))
        (row.service, row.node, row.before, row.after) = (name(7), name(8), at.text(9), at.text(10))
        row.fields = at.text(11).split(separator: ",").map(String.init)
        (row.text, row.count) = (at.text(12), at.unsigned(13))
        row.value = at.isNull(14) ? nil : at.bytes(14)
        (row.instance, row.timeOfDay) = (at.text(15), at.unsigned(16))
        return row
    }

    // MARK: - In snapshots

    /// Copies the journal at `path` into a snapshot that is being written. The journal may go on meanwhile: the copy is
    /// from one moment. A journal that can't be read does not spoil the snapshot.
    static func copy(from path: String, into snapshot: SQLiteFile) throws(SQLiteFailure) {
        guard let journal = try? self.connect(to: path), (try? journal.execute("BEGIN")) != nil else { return }
        try self.copy(from: journal, into: snapshot)
    }

    /// Without the state at the end, nobody uses the copied rows.
    private static func copy(from source: SQLiteFile, into target: SQLiteFile) throws(SQLiteFailure) {
        for table in self.tables { try target.execute(table) }
        guard let state = try? self.state(of: source),
            let present = try? self.present(in: source),
            let rows = try? source.prepare("SELECT \(present) FROM journal ORDER BY id")
        else { return }
        let insertion = try target.prepare(self.insertion)
        while true {
            guard let isRow = try? rows.step() else { return }
            if !isRow { break }
            if let row = self.row(rows, name: rows.text) { try self.put(row, insertion) }
        }
        let stateInsertion = try target.prepare(self.stateInsertion)
        for (key, value) in state.sorted(by: { $0.key < $1.key }) {
            stateInsertion.bind(1, key)
            stateInsertion.bind(2, value)
            try stateInsertion.run()
        }
    }

    /// Replaces the journal by that of a snapshot, if `isNewer` says so of its state. Older versions write snapshots
    /// without a journal.
    /// - Returns: whether it was replaced.
    public func adopt(_ snapshotPath: String, if isNewer: (State) -> Bool) throws(StorageError) -> Bool {
        do {
            let snapshot = try SQLiteFile(
                path: snapshotPath, readOnly: true, firstStatements: ["PRAGMA trusted_schema=OFF"])
            guard try snapshot.integer("SELECT count(*) FROM sqlite_master WHERE name='journal_state'") == 1,
                isNewer(try Self.state(of: snapshot))
            else { return false }
            try self.together {
                try self.file.execute("DELETE FROM journal")
                try self.file.execute("DELETE FROM journal_state")
                try Self.copy(from: snapshot, into: self.file)
            }
            return true
        } catch let error as StorageError {
            throw error
        } catch {
            throw Self.error(error)
        }
    }
}

extension DiskSpace {
    /// True if a server can write so many bytes, and its log still has room for the writes between two checkpoints.
    public func canSpare(_ bytes: UInt64) -> Bool { self.free >= bytes + (8 << 20) }
}

extension SQLiteFile {
    /// True if `VACUUM` leaves the room that the Raft log needs. Its copy passes through the write-ahead log.
    func hasRoomForCopy() throws(SQLiteFailure) -> Bool {
        let all: Int64 = try self.integer("PRAGMA page_count") ?? 0
        let free: Int64 = try self.integer("PRAGMA freelist_count") ?? 0
        let size: Int64 = try self.integer("PRAGMA page_size") ?? 0
        let needed = UInt64(clamping: (all - free) * (size + Int64(WALCheck.frameHeaderBytes)))
        return DiskSpace(of: self.path)?.canSpare(needed) != false
    }
}
