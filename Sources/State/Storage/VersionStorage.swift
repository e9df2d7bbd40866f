import Units

/// Describes changes of one writer without their content: those in a page of old values, or those that are lost.
public struct VersionSpan: Sendable, Equatable {
    /// The holder of a share of the budget.
    public var owner: Int64
    /// Nil for any writer.
    public var author: String?
    public var first: LogIndex
    public var last: LogIndex
    /// The latest time of day in nanoseconds since 1970.
    public var time: UInt64 = 0
    /// The log's time, by which it ages.
    public var wallTime: UInt64 = 0
    /// The common beginning of the keys; nil without keys.
    public var prefix: ByteKey?
    public var hasDocuments: Bool = false

    public init(owner: Int64, author: String?, first: LogIndex, last: LogIndex) {
        (self.owner, self.author, self.first, self.last) = (owner, author, first, last)
    }
}

/// The old values of records, in the journal's file. Earlier versions ignore these tables, and snapshots leave them out.
///
/// Not thread-safe: use it from one thread. Write within `JournalStorage.together`.
public final class VersionStorage {
    public struct Page: Sendable {
        /// It rises with `span.last`.
        public var id: Int64
        public var span: VersionSpan
        public var size: Int
    }

    private let journal: JournalStorage
    private let putPage: SQLiteStatement
    private let getBody: SQLiteStatement
    private let dropPage: SQLiteStatement
    private let putLoss: SQLiteStatement

    private static let spanColumns: String = "owner,author,first_index,last_index,time_ns,wall_time_ns,prefix,documents"
    private static let spanTypes: String = """
        author TEXT, first_index INTEGER NOT NULL, last_index INTEGER NOT NULL, time_ns INTEGER NOT NULL,
        wall_time_ns INTEGER NOT NULL, prefix BLOB, documents INTEGER NOT NULL
        """

    public init(in journal: JournalStorage) throws(StorageError) {
        self.journal = journal
        let file: SQLiteFile = journal.file
        do {
            // The body comes last, so a scan does not read it.
            try file.execute(
                """
                CREATE TABLE IF NOT EXISTS version_pages(id INTEGER PRIMARY KEY, owner INTEGER NOT NULL, \(Self.spanTypes),
                  body BLOB NOT NULL);
                CREATE TABLE IF NOT EXISTS version_losses(owner INTEGER PRIMARY KEY, \(Self.spanTypes));
                CREATE TABLE IF NOT EXISTS version_state(key TEXT PRIMARY KEY, value INTEGER NOT NULL)
                """)
            self.putPage = try file.prepare(
                "INSERT OR REPLACE INTO version_pages(\(Self.spanColumns),body,id) VALUES(?1,?2,?3,?4,?5,?6,?7,?8,?9,?10)"
            )
            self.getBody = try file.prepare("SELECT body FROM version_pages WHERE id=?1")
            self.dropPage = try file.prepare("DELETE FROM version_pages WHERE id=?1")
            self.putLoss = try file.prepare(
                "INSERT OR REPLACE INTO version_losses(\(Self.spanColumns)) VALUES(?1,?2,?3,?4,?5,?6,?7,?8)")
        } catch {
            throw JournalStorage.error(error)
        }
    }

    private func converting<Value>(_ body: (SQLiteFile) throws -> Value) throws(StorageError) -> Value {
        do { return try body(self.journal.file) } catch { throw JournalStorage.error(error) }
    }

    // MARK: - Pages

    /// - Parameter id: of the page to replace; nil adds one.
    public func put(_ span: VersionSpan, body: [UInt8], replacing id: Int64? = nil) throws(StorageError) {
        Self.bind(span, to: self.putPage)
        if let id { self.putPage.bind(10, id) }
        try self.converting { _ in
            try body.withUnsafeBytes { bytes in
                self.putPage.bindPinned(9, bytes)
                try self.putPage.run()
            }
        }
    }

    public func body(of page: Page) throws(StorageError) -> [UInt8] {
        self.getBody.bind(1, page.id)
        defer { self.getBody.reset() }
        return try self.converting { _ in try self.getBody.step() ? self.getBody.bytes(0) : [] }
    }

    public func remove(_ page: Page) throws(StorageError) {
        self.dropPage.bind(1, page.id)
        try self.converting { _ in try self.dropPage.run() }
    }

    /// Visits pages from the newest one on, until `body` returns false. It must not change pages.
    public func forEach(
        through last: LogIndex = LogIndex(UInt64(Int64.max)), _ body: (Page) throws(StorageError) -> Bool
    ) throws(StorageError) {
        try self.visit("WHERE first_index<=\(min(last.rawValue, UInt64(Int64.max))) ORDER BY id DESC", body)
    }

    /// The pages whose log time is before this one.
    public func pages(before time: UInt64) throws(StorageError) -> [Page] {
        var pages: [Page] = []
        try self.visit("ORDER BY id") { page in
            if page.span.wallTime < time { pages.append(page) }
            return page.span.wallTime < time
        }
        return pages
    }

    private func visit(_ clauses: String, _ body: (Page) throws(StorageError) -> Bool) throws(StorageError) {
        try self.converting { file in
            let rows: SQLiteStatement = try file.prepare(
                "SELECT \(Self.spanColumns),id,length(body) FROM version_pages \(clauses)")
            while try rows.step(),
                try body(Page(id: rows.integer(8), span: Self.span(rows), size: Int(rows.integer(9))))
            {}
        }
    }

    // MARK: - Losses

    public func losses() throws(StorageError) -> [VersionSpan] {
        try self.converting { file in
            let rows: SQLiteStatement = try file.prepare("SELECT \(Self.spanColumns) FROM version_losses")
            var spans: [VersionSpan] = []
            while try rows.step() { spans.append(Self.span(rows)) }
            return spans
        }
    }

    /// It replaces the loss of the same owner.
    public func put(loss: VersionSpan) throws(StorageError) {
        Self.bind(loss, to: self.putLoss)
        try self.converting { _ in try self.putLoss.run() }
    }

    public func removeLoss(of owner: Int64) throws(StorageError) {
        try self.converting { try $0.execute("DELETE FROM version_losses WHERE owner=\(owner)") }
    }

    // MARK: - The whole

    /// Pages and losses account for each change up to the marked entry, and up to their own last one.
    public func mark() throws(StorageError) -> LogIndex {
        try self.converting {
            LogIndex(UInt64(clamping: try $0.integer("SELECT value FROM version_state WHERE key='through'") ?? 0))
        }
    }

    public func mark(_ index: LogIndex) throws(StorageError) {
        try self.converting {
            try $0.execute("INSERT OR REPLACE INTO version_state VALUES('through',\(index.rawValue))")
        }
    }

    public func removeAll() throws(StorageError) {
        try self.converting {
            try $0.execute("DELETE FROM version_pages; DELETE FROM version_losses")
            try self.mark(.zero)
        }
    }

    // MARK: - Traces of removed values

    public var hasTraces: Bool {
        get throws(StorageError) {
            try self.converting { try $0.integer("SELECT value FROM version_state WHERE key='traces'") == 1 }
        }
    }

    /// Notes that free pages may have secrets. It also removes the values that 0.5.0 and older keep in rows.
    public func noteTraces() throws(StorageError) {
        try self.converting { file in
            try file.execute("UPDATE journal SET value=NULL WHERE value IS NOT NULL")
            try file.execute("INSERT OR REPLACE INTO version_state VALUES('traces',1)")
        }
    }

    /// Rewrites the file, or its free pages if the disk has no room for that. Empties its write-ahead log. No transaction may
    /// be open.
    /// - Returns: false while a snapshot reads the file. The traces stay then.
    public func removeTraces() throws(StorageError) -> Bool {
        try self.converting { file in
            try file.execute("DROP TABLE IF EXISTS version_zeros")
            guard try self.journal.emptyWAL(), try self.journal.rewrite() || self.zeroFreePages(),
                try self.journal.emptyWAL()
            else { return false }
            try file.execute("DELETE FROM version_state WHERE key='traces'")
            return true
        }
    }

    /// Lets rows of zeros take all free pages, a mebibyte at a time. SQLite itself clears the pages that stay in use
    /// (`secure_delete=FAST`).
    /// - Returns: false if a reader is in the way.
    public func zeroFreePages() throws(StorageError) -> Bool {
        try self.converting { file in
            defer {
                try? file.execute("DROP TABLE IF EXISTS version_zeros")
                _ = try? self.journal.emptyWAL()
            }
            try file.execute("CREATE TABLE IF NOT EXISTS version_zeros(zeros BLOB)")
            while let free = try file.integer("PRAGMA freelist_count"), free > 0 {
                // An overflow page holds 4,092 bytes. The rest stays in the table's own page, so that each one is filled.
                try file.execute("INSERT INTO version_zeros VALUES(zeroblob(\(min(free, 256) * 4092 + 1000)))")
                guard try self.journal.emptyWAL() else { return false }
            }
            return true
        }
    }

    private static func bind(_ span: VersionSpan, to statement: SQLiteStatement) {
        statement.bind(1, span.owner)
        if let author = span.author { statement.bind(2, author) }
        statement.bind(3, span.first.rawValue)
        statement.bind(4, span.last.rawValue)
        statement.bind(5, span.time)
        statement.bind(6, span.wallTime)
        if let prefix = span.prefix { statement.bind(7, prefix.bytes) }
        statement.bind(8, span.hasDocuments)
    }

    private static func span(_ row: SQLiteStatement) -> VersionSpan {
        var span = VersionSpan(
            owner: row.integer(0), author: row.isNull(1) ? nil : row.text(1), first: LogIndex(row.unsigned(2)),
            last: LogIndex(row.unsigned(3)))
        (span.time, span.wallTime, span.hasDocuments) = (row.unsigned(4), row.unsigned(5), row.bool(7))
        span.prefix = row.isNull(6) ? nil : ByteKey(row.bytes(6))
        return span
    }
}
