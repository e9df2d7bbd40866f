import Units

/// The state that an agent keeps on its own disk: the services and checks that were registered with it, and the latest
/// results of the checks. One SQLite file, `local.db`. Changes are durable when a call returns.
///
/// Not thread-safe: use it from one thread.
public final class AgentStorage {
    let file: SQLiteFile
    private let lock: any FileLock
    private let putRow: [Table: SQLiteStatement]
    private let removeRow: [Table: SQLiteStatement]
    private let putState: SQLiteStatement
    private let removeState: SQLiteStatement
    /// True if the last process has not closed the file, and `local.db-wal` is missing or cut short. Changes may be lost then.
    public let hasLostChanges: Bool
    /// True if the whole write-ahead log is gone. A power cut can tear its end, but never does that.
    public let hasLostLog: Bool

    private enum Table: String, CaseIterable {
        case services
        case checks
    }

    /// A registration as JSON, in the form in which the agent wrote it.
    public struct Registration: Equatable, Sendable {
        public var id: String
        public var json: [UInt8]

        public init(id: String, json: [UInt8]) {
            self.id = id
            self.json = json
        }
    }

    /// The latest result of a check.
    public struct CheckState: Equatable, Sendable {
        public var id: String
        public var status: String
        public var output: String
        /// When the result of a TTL check expires, in nanoseconds since 1970; 0 for never.
        public var expires: UInt64

        public init(id: String, status: String, output: String, expires: UInt64) {
            self.id = id
            self.status = status
            self.output = output
            self.expires = expires
        }
    }

    public static let format = 1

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
            let changes: WALCheck = WALCheck(path + "-wal", fileSystem)
            let hasAllChanges: Bool = try changes.isComplete()
            let hasLog: Bool = try fileSystem.size(path + "-wal") != nil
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
            if let verdict = try file.text("PRAGMA quick_check(1)"), verdict != "ok" {
                throw StorageError.corrupt(verdict)
            }
            self.hasLostChanges = try file.integer("PRAGMA application_id") == Self.openMark && !hasAllChanges
            self.hasLostLog = self.hasLostChanges && !hasLog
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
            var puts: [Table: SQLiteStatement] = [:]
            var removals: [Table: SQLiteStatement] = [:]
            for table in Table.allCases {
                puts[table] = try file.prepare("INSERT OR REPLACE INTO \(table.rawValue)(id,json) VALUES(?1,?2)")
                removals[table] = try file.prepare("DELETE FROM \(table.rawValue) WHERE id=?1")
            }
            self.putRow = puts
            self.removeRow = removals
            self.putState = try file.prepare(
                "INSERT OR REPLACE INTO check_state(id,status,output,expires) VALUES(?1,?2,?3,?4)")
            self.removeState = try file.prepare("DELETE FROM check_state WHERE id=?1")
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

    // MARK: - Services and checks

    public func putService(_ service: Registration) throws(StorageError) { try self.put(.services, service) }
    public func putCheck(_ check: Registration) throws(StorageError) { try self.put(.checks, check) }
    /// Does nothing when there is no such service.
    public func removeService(_ id: String) throws(StorageError) { try self.remove(.services, id) }
    /// Removes a check and its latest result. Does nothing when there is no such check.
    public func removeCheck(_ id: String) throws(StorageError) {
        try self.remove(.checks, id)
        try self.removeCheckState(id)
    }
    /// The services, in bytewise order of the ids.
    public func services() throws(StorageError) -> [Registration] { try self.all(.services) }
    public func checks() throws(StorageError) -> [Registration] { try self.all(.checks) }

    private func put(_ table: Table, _ row: Registration) throws(StorageError) {
        guard let statement = self.putRow[table] else { return }
        statement.bind(1, row.id)
        if let text = String(validating: row.json, as: UTF8.self) {
            statement.bind(2, text)
        } else {
            statement.bind(2, row.json)
        }
        try self.run(statement, "storing a registration")
    }

    private func remove(_ table: Table, _ id: String) throws(StorageError) {
        guard let statement = self.removeRow[table] else { return }
        statement.bind(1, id)
        try self.run(statement, "removing a registration")
    }

    private func all(_ table: Table) throws(StorageError) -> [Registration] {
        do {
            let statement = try self.file.prepare("SELECT id,json FROM \(table.rawValue) ORDER BY id")
            var rows: [Registration] = []
            while try statement.step() { rows.append(Registration(id: statement.text(0), json: statement.bytes(1))) }
            return rows
        } catch {
            throw Self.error(error, "reading \(table.rawValue)")
        }
    }

    // MARK: - Results

    public func putCheckState(_ state: CheckState) throws(StorageError) {
        self.putState.bind(1, state.id)
        self.putState.bind(2, state.status)
        self.putState.bind(3, state.output)
        self.putState.bind(4, state.expires)
        try self.run(self.putState, "storing a check's result")
    }

    public func removeCheckState(_ id: String) throws(StorageError) {
        self.removeState.bind(1, id)
        try self.run(self.removeState, "removing a check's result")
    }

    /// The states of the checks, in bytewise order of the check ids.
    public func checkStates() throws(StorageError) -> [CheckState] {
        do {
            let statement = try self.file.prepare("SELECT id,status,output,expires FROM check_state ORDER BY id")
            var states: [CheckState] = []
            while try statement.step() {
                states.append(
                    CheckState(
                        id: statement.text(0), status: statement.text(1), output: statement.text(2),
                        expires: statement.unsigned(3)))
            }
            return states
        } catch {
            throw Self.error(error, "reading check_state")
        }
    }

    private func run(_ statement: SQLiteStatement, _ action: String) throws(StorageError) {
        do { try statement.run() } catch { throw Self.error(error, action) }
    }

    static func error(_ failure: SQLiteFailure, _ action: String) -> StorageError {
        if failure.isFull { return .diskFull }
        if failure.isDamage || failure.isForeignSchema { return .corrupt("local.db, \(action): \(failure.text)") }
        return .fatal("\(action): \(failure.text)")
    }
}
