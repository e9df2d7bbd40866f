import Units

/// The state that an agent keeps on its own disk: the services and checks that were registered with it, and the latest
/// results of the checks. One SQLite file, `local.db`. Changes are durable when a call returns.
///
/// Not thread-safe: use it from one thread.
public final class AgentStorage {
    let file: SQLiteFile
    private let lock: any FileLock
    /// True if the last process has not closed the file, and `local.db-wal` is missing or cut short. Changes may be lost then.
    public let hasLostChanges: Bool

    public static let format = 1
    /// Twice the size at which SQLite makes a checkpoint. It ends with a whole frame, or the log would look cut short.
    private static let walBytesMax: Int = WALCheck.headerBytes + 2000 * (WALCheck.frameHeaderBytes + 4096)

    /// - Throws: `.locked` when another agent uses the directory; `.newerFormat`; `.corrupt` when the file is damaged.
    ///   A damaged file may be deleted, because clients register their services again.
    public init(directory: String, fileSystem: any FileSystem = PosixFileSystem()) throws(StorageError) {
        try fileSystem.createDirectory(directory)
        self.lock = try fileSystem.lock("\(directory)/local.lock")
        PrivateFiles.restrict(in: directory, prefix: "local.db", fileSystem)
        let path = "\(directory)/local.db"
        do {
            let isNew = try fileSystem.size(path) == nil
            // The agent reports what it reads here to the catalog and to clients, so the data must be durable first.
            try fileSystem.makeDurable(rewriting: path + "-wal")
            try fileSystem.makeDurable(path)
            try fileSystem.syncDirectory(directory)
            let changes: WALCheck = .init(path + "-wal", fileSystem)
            let hasAllChanges: Bool = try changes.isComplete()
            if try fileSystem.size(path) ?? 0 > 0 {
                if let damage = try changes.prepare() { throw StorageError.corrupt(damage) }
            } else if try fileSystem.size(path + "-wal") ?? 0 > 0 {
                // SQLite would delete it.
                try fileSystem.rename(path + "-wal", to: path + "-wal.damaged")
            }
            let file = try SQLiteFile(
                path: path, vfs: fileSystem.vfsName,
                firstStatements: ["PRAGMA locking_mode=EXCLUSIVE", "PRAGMA page_size=4096"])
            let format = Int(try file.integer("PRAGMA user_version") ?? 0)
            if format > Self.format {
                throw StorageError.newerFormat(file: path, found: format, supported: Self.format)
            }
            try file.pragma("journal_mode", "wal")
            try file.pragma("synchronous", "FULL", expecting: "2")
            try file.pragma("trusted_schema", "OFF", expecting: "0")
            try file.pragma("journal_size_limit", "\(Self.walBytesMax)")
            file.keepEmptyWAL()
            if let verdict = try file.text("PRAGMA quick_check(1)"), verdict != "ok" {
                throw StorageError.corrupt(verdict)
            }
            self.hasLostChanges = try file.integer("PRAGMA application_id") == Self.openMark && !hasAllChanges
            if format == 0 {
                try file.execute("BEGIN IMMEDIATE")
                try file.execute("CREATE TABLE services(id TEXT PRIMARY KEY, json NOT NULL)")
                try file.execute("CREATE TABLE checks(id TEXT PRIMARY KEY, json NOT NULL)")
                try file.execute(
                    """
                    CREATE TABLE check_state(id TEXT PRIMARY KEY, status TEXT NOT NULL, output TEXT NOT NULL,
                      expires INTEGER NOT NULL)
                    """)
                try file.execute("PRAGMA user_version=\(Self.format)")
                try file.execute("COMMIT")
            }
            if isNew { try fileSystem.syncDirectory(directory) }
            // Format 1 has these tables, although they stay empty. A file without them is not an agent's.
            _ = try file.prepare("SELECT 1 FROM services, checks, check_state")
            try Self.markAsOpen(file)
            self.file = file
        } catch let failure as SQLiteFailure {
            throw Self.error(failure, "opening local.db")
        } catch let error as StorageError {
            throw error
        } catch {
            throw .fatal("opening local.db: \(error)")
        }
    }

    // A failure leaves the mark, and the write-ahead log with it.
    deinit { try? self.file.execute("PRAGMA application_id=0") }

    /// The header of `local.db` has this application id while a process uses the file.
    private static let openMark: Int64 = 1

    /// The checkpoint puts the mark into the database itself. The write-ahead log then keeps its frames until the file is closed.
    private static func markAsOpen(_ file: SQLiteFile) throws(SQLiteFailure) {
        do throws(SQLiteFailure) {
            try file.execute("PRAGMA application_id=\(Self.openMark)")
            try file.execute("PRAGMA wal_checkpoint(PASSIVE)")
        } catch {
            if !error.isFull { throw error }
        }
    }

    static func error(_ failure: SQLiteFailure, _ action: String) -> StorageError {
        if failure.isFull { return .diskFull }
        if failure.isDamage || failure.isForeignSchema { return .corrupt("local.db, \(action): \(failure.text)") }
        return .fatal("\(action): \(failure.text)")
    }
}
