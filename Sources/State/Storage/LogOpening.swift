import CSQLite
import Raft
import Units

/// Opens `raft.db` and the promise. The order makes a crash at any point harmless: promise, its directory entry,
/// database, its directory entry, schema.
struct LogOpening {
    let directory: String
    let settings: StorageSettings
    let fileSystem: any FileSystem
    let promiseFile: PromiseFile
    var promise = Promise()
    var findings: [String] = []
    var mustQuarantine = false
    /// True while `raft.db` is as it was found, and no earlier start has begun to heal it.
    var isAsFound: Bool = false

    struct Opened {
        var file: SQLiteFile
        var statements: LogStatements
    }

    init(directory: String, settings: StorageSettings, fileSystem: any FileSystem, promiseFile: PromiseFile) {
        self.directory = directory
        self.settings = settings
        self.fileSystem = fileSystem
        self.promiseFile = promiseFile
    }

    private var path: String { "\(self.directory)/raft.db" }
    static var sqliteVersion: String { String(cString: sqlite3_libversion()) }

    mutating func open() throws(StorageError) -> Opened {
        let hasDatabase = try self.fileSystem.size(self.path) != nil
        self.isAsFound = hasDatabase
        try self.makeDurable()
        try self.openPromise(hasDatabase: hasDatabase)
        if !hasDatabase && !self.promise.isBlank {
            self.suspect("raft.db is missing, but this server had confirmed entries up to \(self.promise.index)")
        }
        if hasDatabase, let damage = try WALCheck(self.path + "-wal", self.fileSystem).prepare() {
            self.suspect(damage)
        }
        do {
            return try self.openDatabase(isNew: !hasDatabase)
        } catch {
            switch error {
            case .refused(let error): throw error
            case .damaged(let text):
                self.suspect("raft.db can't be read: \(text)")
            }
        }
        return try self.openAnew()
    }

    /// Makes all files durable before they are read, because the server will confirm their content to others. Neither
    /// SQLite's recovery nor its pragmas do this.
    private func makeDurable() throws(StorageError) {
        try self.fileSystem.makeDurable(rewriting: self.promiseFile.path)
        try self.fileSystem.makeDurable(rewriting: self.path + "-wal")
        // After a failed sync, the database may contain pages that never reached the disk. The write-ahead log still
        // has them until a checkpoint has synced them.
        try self.fileSystem.makeDurable(self.path)
        try self.fileSystem.syncDirectory(self.directory)
    }

    /// Moves the old database aside and opens an empty one.
    mutating func openAnew() throws(StorageError) -> Opened {
        self.isAsFound = false
        try self.setAside()
        do { return try self.openDatabase(isNew: true) } catch {
            switch error {
            case .refused(let error): throw error
            case .damaged(let text): throw .fatal("a new raft.db can't be read: \(text)")
            }
        }
    }

    private mutating func suspect(_ finding: String) {
        self.findings.append(finding)
        self.mustQuarantine = true
    }

    private mutating func openPromise(hasDatabase: Bool) throws(StorageError) {
        switch try self.promiseFile.read() {
        case .promise(let promise):
            self.promise = promise
            if promise.quarantinedUntil != nil { self.isAsFound = false }
        case .absent:
            if hasDatabase { self.suspect("the file promise is missing, but raft.db exists") }
            self.promise = Promise()
            if self.mustQuarantine { self.promise.quarantinedUntil = LogIndex(1) }
            try self.promiseFile.create(self.promise)
        case .damaged:
            // Without a database, this is a first start that was interrupted: the promise becomes durable before
            // raft.db exists.
            if hasDatabase { self.suspect("both copies in the file promise are damaged") }
            self.promise = Promise()
            if self.mustQuarantine { self.promise.quarantinedUntil = LogIndex(1) }
            try self.promiseFile.create(self.promise)
        }
    }

    /// Renames the damaged database, so that operators can examine it. The quarantine is durable first.
    private mutating func setAside() throws(StorageError) {
        self.promise.sequence += 1
        self.promise.quarantinedUntil = max(
            self.promise.quarantinedUntil ?? .zero, max(self.promise.index, LogIndex(1)))
        try self.promiseFile.write(self.promise)
        for suffix in ["-wal", "-shm", "-journal", ""] where try self.exists(self.path + suffix) {
            try self.fileSystem.rename(self.path + suffix, to: self.path + ".damaged" + suffix)
        }
        try self.fileSystem.syncDirectory(self.directory)
    }

    private func exists(_ path: String) throws(StorageError) -> Bool { try self.fileSystem.size(path) != nil }

    private enum OpenError: Error {
        case damaged(String)
        case refused(StorageError)
    }

    private func openDatabase(isNew: Bool) throws(OpenError) -> Opened {
        do {
            return try self.openConnection(isNew: isNew)
        } catch let failure as SQLiteFailure {
            if failure.isDamage || failure.isForeignSchema && self.hasInvalidSchemaFormat {
                throw .damaged(failure.text)
            }
            if failure.isBusy { throw .refused(.locked(directory: self.directory, owner: "another SQLite connection")) }
            if failure.isFull { throw .refused(.diskFull) }
            throw .refused(.fatal("opening raft.db: \(failure.text)"))
        } catch let error as StorageError {
            throw .refused(error)
        } catch {
            throw .refused(.fatal("opening raft.db: \(error)"))
        }
    }

    /// SQLite knows the schema formats 1 to 4, and has no error code of its own for others.
    private var hasInvalidSchemaFormat: Bool {
        ((try? self.fileSystem.read(self.path, at: 47, count: 1))?.first ?? 0) > 4
    }

    private func openConnection(isNew: Bool) throws -> Opened {
        // Set EXCLUSIVE before anything reads the file. Then the index of the write-ahead log is kept on the heap,
        // there is no shared-memory file, and SQLite rejects a second connection. A single connection also avoids a bug
        // in SQLite before 3.51.3: two connections that checkpoint at the same time could lose transactions.
        let file = try SQLiteFile(
            path: self.path, vfs: self.fileSystem.vfsName,
            firstStatements: ["PRAGMA locking_mode=EXCLUSIVE", "PRAGMA page_size=4096"])
        let format = Int(try file.integer("PRAGMA user_version") ?? 0)
        if LogStorage.isNewer(format: format) {
            throw StorageError.newerFormat(file: self.path, found: format, supported: LogStorage.format)
        }
        // SQLite would open such a file, and refuse each write.
        if !isNew, let version = file.bytes(at: 18, count: 1)?.first, version > 2 {
            throw SQLiteFailure(code: SQLITE_CORRUPT, message: "the header has the write version \(version)")
        }
        try self.setPragmas(file)
        do {
            if isNew || format == 0 { try self.makeSchema(file, isNew: isNew) }
            file.watchWAL()
            return Opened(file: file, statements: try LogStatements(file))
        } catch let failure as SQLiteFailure where failure.isForeignSchema && !isNew {
            // The format is known, but the tables are wrong: a bit has flipped in the schema's text, which no checksum covers.
            throw SQLiteFailure(code: SQLITE_CORRUPT, message: failure.message)
        }
    }

    /// Reads every pragma back, because SQLite silently ignores unknown ones.
    private func setPragmas(_ file: SQLiteFile) throws {
        try file.pragma("locking_mode", "exclusive")
        try file.pragma("journal_mode", "wal")
        try file.pragma("synchronous", "FULL", expecting: "2")
        try file.pragma("wal_autocheckpoint", "0")
        try file.pragma("secure_delete", "OFF", expecting: "0")
        try file.pragma("page_size", "4096")
        try file.pragma("cache_size", "-\(self.settings.cacheBytes.rawValue / 1024)")
        try file.pragma("temp_store", "MEMORY", expecting: "2")
        // Memory mapping would turn an I/O error into a signal. A VFS without memory mapping returns nothing, which is
        // as good as 0.
        _ = try file.text("PRAGMA mmap_size=0")
        let mapped = try file.text("PRAGMA mmap_size") ?? "0"
        if mapped != "0" { throw SQLiteFailure(code: SQLITE_MISUSE, message: "pragma mmap_size is \(mapped), not 0") }
        try file.pragma("journal_size_limit", "\(self.settings.walBytesMax.rawValue)")
        file.keepEmptyWAL()
        try file.pragma("trusted_schema", "OFF", expecting: "0")
    }

    private func makeSchema(_ file: SQLiteFile, isNew: Bool) throws {
        // If the tables are missing, either a crash interrupted the first transaction, or all data was lost. `recover`
        // finds out which by comparing with the promise.
        try self.fileSystem.syncDirectory(self.directory)
        try file.execute("BEGIN IMMEDIATE")
        for sql in LogStatements.schema { try file.execute(sql) }
        try file.execute("PRAGMA user_version=\(LogStorage.format)")
        try file.execute("PRAGMA application_id=\(LogStorage.applicationID)")
        let base = try file.prepare(LogStatements.insertBase)
        base.bind(1, UInt64(1))
        base.bind(2, UInt64(0))
        base.bind(3, Chain.start.bytes)
        base.bind(4, LogStatements.baseSum(first: LogIndex(1), term: .zero, chain: .start))
        try base.run()
        let hard = try file.prepare(LogStatements.insertHard)
        hard.bind(1, UInt64(0))
        hard.bind(2, nil as UInt64?)
        hard.bind(3, UInt64(0))
        hard.bind(4, LogStatements.hardSum(HardState(), hint: .zero))
        try hard.run()
        try file.execute("COMMIT")
        // Make the name of the write-ahead log durable, too.
        try self.fileSystem.syncDirectory(self.directory)
    }
}
