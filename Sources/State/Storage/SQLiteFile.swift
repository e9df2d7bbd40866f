import CSQLite

/// An error code of SQLite with its message. The code is an extended one, such as SQLITE_IOERR_FSYNC.
public struct SQLiteFailure: Error {
    public var code: CInt
    public var message: String

    private var primary: CInt { self.code & 0xFF }
    var isFull: Bool { self.primary == SQLITE_FULL }
    /// The pages are damaged, or the file is not a database.
    var isDamage: Bool { self.primary == SQLITE_CORRUPT || self.primary == SQLITE_NOTADB }
    /// A statement uses a table or column that does not exist, or creates one that already exists.
    var isForeignSchema: Bool { self.primary == SQLITE_ERROR }
    var isBusy: Bool { self.primary == SQLITE_BUSY || self.primary == SQLITE_LOCKED }
    var isIO: Bool { self.primary == SQLITE_IOERR || self.primary == SQLITE_CANTOPEN }
    var text: String { "SQLite error \(self.code): \(self.message)" }
}

/// One connection to one database file.
///
/// Only one thread at a time may use it, because it is opened with SQLITE_OPEN_NOMUTEX.
public final class SQLiteFile {
    let path: String
    let connection: OpaquePointer
    private var isAbandoned = false
    /// The number of pages in the write-ahead log after the last commit.
    private let walPagesBox = WALPages()
    var walPages: Int {
        get { self.walPagesBox.pages }
        set { self.walPagesBox.pages = newValue }
    }

    private final class WALPages { var pages = 0 }

    /// Opens a file, and creates it with mode 600 unless `readOnly` is set. Throws when the file is not a database.
    /// - Parameters:
    ///   - vfs: the name of the SQLite VFS; nil for the system's own file system.
    ///   - firstStatements: statements that run before anything reads the file (locking mode, page size).
    public init(
        path: String, vfs: String? = nil, readOnly: Bool = false, firstStatements: [String] = []
    ) throws(SQLiteFailure) {
        self.path = path
        let access = readOnly ? SQLITE_OPEN_READONLY : SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE
        if vfs == nil, !readOnly { PrivateFiles.prepare(database: path) }
        var handle: OpaquePointer?
        let code = sqlite3_open_v2(path, &handle, access | SQLITE_OPEN_NOMUTEX | SQLITE_OPEN_EXRESCODE, vfs)
        guard code == SQLITE_OK, let handle else {
            let message = handle.map { String(cString: sqlite3_errmsg($0)) } ?? "cannot open \(path)"
            // SQLite usually returns a connection even when opening fails; it must be closed. Only without memory there
            // is none.
            sqlite3_close_v2(handle)
            throw SQLiteFailure(code: code, message: message)
        }
        self.connection = handle
        let quoting = csqlite_demand_quotes(handle)
        if quoting != SQLITE_OK { throw self.failure(quoting) }
        for sql in firstStatements { try self.execute(sql) }
        // Opening reads nothing, so read the schema to check the file.
        _ = try self.integer("SELECT count(*) FROM sqlite_master")
    }

    /// Does not wait for open statements: the last of them closes the file.
    deinit { if !self.isAbandoned { sqlite3_close_v2(self.connection) } }

    func failure(_ code: CInt) -> SQLiteFailure {
        SQLiteFailure(
            code: self.lacksRoom(code) ? SQLITE_FULL : code, message: String(cString: sqlite3_errmsg(self.connection)))
    }

    /// SQLITE_IOERR_WRITE, _FSYNC, _DIR_FSYNC, _TRUNCATE.
    private static let writeFailures = [3, 4, 5, 6].map { SQLITE_IOERR | $0 << 8 }

    /// True when a failed write means that there is no space. SQLite reports SQLITE_FULL only for ENOSPC in a write (unixWrite
    /// in its os_unix.c). It does not do so for an exceeded quota, or for a sync that had to allocate the space.
    ///
    /// After such a failed sync, the files can still be trusted. The sync covered a single transaction or checkpoint,
    /// and this will be written again from its beginning.
    private func lacksRoom(_ code: CInt) -> Bool {
        guard Self.writeFailures.contains(code) else { return false }
        var (database, journal): (CInt, CInt) = (0, 0)
        csqlite_last_errnos(self.connection, &database, &journal)
        // Each file keeps its last error. If either error is not a lack of space, this failure counts as a real one.
        let errors = [database, journal].filter { $0 != 0 }
        return !errors.isEmpty && errors.allSatisfy(NoRoom.says)
    }

    public func execute(_ sql: String) throws(SQLiteFailure) {
        let code = sqlite3_exec(self.connection, sql, nil, nil, nil)
        if code != SQLITE_OK { throw self.failure(code) }
    }

    func prepare(_ sql: String) throws(SQLiteFailure) -> SQLiteStatement {
        var handle: OpaquePointer?
        // Most statements live as long as the connection. With this flag, SQLite does not take their memory from its
        // small lookaside buffer.
        let code = sqlite3_prepare_v3(self.connection, sql, -1, UInt32(SQLITE_PREPARE_PERSISTENT), &handle, nil)
        guard code == SQLITE_OK, let handle else { throw self.failure(code) }
        return SQLiteStatement(handle: handle, file: self)
    }

    /// The first column of the first row as text; nil when there is no row.
    public func text(_ sql: String) throws(SQLiteFailure) -> String? {
        let statement = try self.prepare(sql)
        return try statement.step() ? statement.text(0) : nil
    }

    /// The first column of the first row; nil when there is no row.
    public func integer(_ sql: String) throws(SQLiteFailure) -> Int64? {
        let statement = try self.prepare(sql)
        return try statement.step() ? statement.integer(0) : nil
    }

    /// Sets a pragma and reads it back, because SQLite silently ignores unknown and refused pragmas.
    func pragma(_ name: String, _ value: String, expecting expected: String? = nil) throws(SQLiteFailure) {
        _ = try self.text("PRAGMA \(name)=\(value)")
        let got = try self.text("PRAGMA \(name)") ?? ""
        if got.lowercased() != (expected ?? value).lowercased() {
            throw SQLiteFailure(code: SQLITE_MISUSE, message: "pragma \(name) is \(got) after it was set to \(value)")
        }
    }

    /// Makes closing empty the write-ahead log instead of deleting it. It needs a `journal_size_limit`.
    ///
    /// A copy of the directory then overwrites the log of an earlier copy. SQLite would apply that old log to the newer database.
    func keepEmptyWAL() {
        var isKept: CInt = 1
        // Only a simulated disk lacks this control.
        _ = sqlite3_file_control(self.connection, "main", SQLITE_FCNTL_PERSIST_WAL, &isKept)
    }

    var isInTransaction: Bool { sqlite3_get_autocommit(self.connection) == 0 }

    /// Updates `walPages` after each commit. Call it after `wal_autocheckpoint=0`, because that pragma removes the hook.
    func watchWAL() {
        let box = Unmanaged.passUnretained(self.walPagesBox).toOpaque()
        sqlite3_wal_hook(
            self.connection,
            { context, _, _, pages in
                if let context { Unmanaged<WALPages>.fromOpaque(context).takeUnretainedValue().pages = Int(pages) }
                return SQLITE_OK
            }, box)
    }

    /// Calls a method of SQLite's own file object for the write-ahead log. No transaction may be open.
    /// - Parameter body: returns SQLite's result code.
    func onWAL(_ action: String, _ body: (UnsafeMutablePointer<sqlite3_file>) -> CInt) throws(SQLiteFailure) {
        let code = csqlite_wal(self.connection).map(body) ?? SQLITE_MISUSE
        if code == SQLITE_OK { return }
        throw SQLiteFailure(
            code: self.failure(code).code, message: "\(action): \(String(cString: sqlite3_errstr(code)))")
    }

    /// Reads the database file through SQLite's own descriptor. Closing another one would end the connection's locks.
    /// - Returns: nil if the bytes can't be read.
    func bytes(at offset: UInt64, count: Int) -> [UInt8]? {
        var bytes: [UInt8] = [UInt8](repeating: 0, count: count)
        return csqlite_read(self.connection, &bytes, CInt(count), Int64(offset)) == SQLITE_OK ? bytes : nil
    }

    /// Prevents the connection from being closed. Closing writes a checkpoint, but after a failed sync nothing more may
    /// be written. The process is about to end.
    func abandon() {
        self.isAbandoned = true
        _ = Unmanaged.passRetained(self.walPagesBox)
    }
}

/// A prepared statement that is used many times. Call `step`, read the columns, then call `reset`. `run` does all of
/// this when there are no rows to read.
final class SQLiteStatement {
    private let handle: OpaquePointer
    private let file: SQLiteFile

    init(handle: OpaquePointer, file: SQLiteFile) {
        self.handle = handle
        self.file = file
    }

    deinit { sqlite3_finalize(self.handle) }

    /// Returns true when there is a row to read.
    func step() throws(SQLiteFailure) -> Bool {
        let code = sqlite3_step(self.handle)
        if code == SQLITE_ROW { return true }
        if code == SQLITE_DONE { return false }
        let failure = self.file.failure(code)
        self.reset()
        throw failure
    }

    func run() throws(SQLiteFailure) {
        while try self.step() {}
        self.reset()
    }

    func reset() {
        sqlite3_reset(self.handle)
        sqlite3_clear_bindings(self.handle)
    }

    // MARK: - Parameters, counted from 1

    var parameterCount: Int { Int(sqlite3_bind_parameter_count(self.handle)) }

    func bind(_ position: CInt, _ value: Int64) { sqlite3_bind_int64(self.handle, position, value) }
    func bind(_ position: CInt, _ value: UInt64) { sqlite3_bind_int64(self.handle, position, Int64(bitPattern: value)) }
    func bind(_ position: CInt, _ value: UInt64?) {
        if let value { self.bind(position, value) } else { sqlite3_bind_null(self.handle, position) }
    }
    func bind(_ position: CInt, _ value: Bool) { self.bind(position, Int64(value ? 1 : 0)) }

    /// Does not copy the bytes: they must stay in place until the statement is reset.
    /// - Parameter asText: the bytes must be valid UTF-8 then.
    func bindPinned(_ position: CInt, _ bytes: UnsafeRawBufferPointer, asText: Bool = false) {
        guard let base = bytes.baseAddress, bytes.count > 0 else {
            if asText { self.bindEmptyText(position) } else { sqlite3_bind_zeroblob(self.handle, position, 0) }
            return
        }
        if asText {
            let text = base.assumingMemoryBound(to: CChar.self)
            sqlite3_bind_text64(self.handle, position, text, UInt64(bytes.count), nil, UInt8(SQLITE_UTF8))
        } else {
            sqlite3_bind_blob64(self.handle, position, base, UInt64(bytes.count), nil)
        }
    }

    func bindEmptyText(_ position: CInt) { csqlite_bind_empty_text(self.handle, position) }

    func bind(_ position: CInt, _ bytes: [UInt8]) {
        if bytes.isEmpty {
            sqlite3_bind_zeroblob(self.handle, position, 0)
        } else {
            _ = bytes.withUnsafeBytes {
                sqlite3_bind_blob64(self.handle, position, $0.baseAddress, UInt64($0.count), Self.transient)
            }
        }
    }

    func bind(_ position: CInt, _ text: String) {
        var text = text
        text.withUTF8 { self.bind(position, utf8: UnsafeRawBufferPointer($0)) }
    }

    /// Binds text whose bytes are known to be valid UTF-8.
    func bind(_ position: CInt, utf8 bytes: [UInt8]) {
        bytes.withUnsafeBytes { self.bind(position, utf8: $0) }
    }

    private func bind(_ position: CInt, utf8 bytes: UnsafeRawBufferPointer) {
        bytes.withMemoryRebound(to: CChar.self) {
            // A null pointer would bind NULL, and SQLite allocates even for the copy of an empty text.
            if let base = $0.baseAddress, !$0.isEmpty {
                _ = sqlite3_bind_text64(
                    self.handle, position, base, UInt64($0.count), Self.transient, UInt8(SQLITE_UTF8))
            } else {
                self.bindEmptyText(position)
            }
        }
    }

    /// Tells SQLite to copy the bound value.
    private static var transient: sqlite3_destructor_type { unsafeBitCast(-1, to: sqlite3_destructor_type.self) }

    // MARK: - Columns, counted from 0

    var columnCount: Int { Int(sqlite3_column_count(self.handle)) }

    func isNull(_ column: CInt) -> Bool { sqlite3_column_type(self.handle, column) == SQLITE_NULL }
    func integer(_ column: CInt) -> Int64 { sqlite3_column_int64(self.handle, column) }
    func unsigned(_ column: CInt) -> UInt64 { UInt64(bitPattern: sqlite3_column_int64(self.handle, column)) }
    func bool(_ column: CInt) -> Bool { self.integer(column) != 0 }

    /// The bytes of a text or blob.
    func size(_ column: CInt) -> Int { Int(sqlite3_column_bytes(self.handle, column)) }

    func bytes(_ column: CInt) -> [UInt8] {
        // Get the pointer before the size. In the other order, a conversion could move the bytes.
        guard let base = sqlite3_column_blob(self.handle, column) else { return [] }
        return Array(UnsafeRawBufferPointer(start: base, count: Int(sqlite3_column_bytes(self.handle, column))))
    }

    func text(_ column: CInt) -> String {
        guard let base = sqlite3_column_text(self.handle, column) else { return "" }
        let count = Int(sqlite3_column_bytes(self.handle, column))
        return String(decoding: UnsafeRawBufferPointer(start: base, count: count), as: UTF8.self)
    }
}
