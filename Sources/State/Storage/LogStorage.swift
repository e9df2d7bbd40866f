import Raft
import Units

/// The Raft log and the hard state in one SQLite file, `raft.db`. The file `promise` beside it records what this server
/// has acknowledged.
///
/// Use it from one thread. It has no threads, clock or randomness of its own: the same calls on the same disk have the
/// same effect.
///
/// Durability: when `commit` returns, its data is on disk (one transaction, one fdatasync). Reads see the data immediately.
///
/// Errors: every disk failure except a full disk makes this object unusable (`StorageError.fatal`). After a failed
/// sync, the content of the disk is unknown: the kernel drops the pages, and a transaction that SQLite reported as
/// rolled back may be there after a restart. The process must end, and the next start reads the disk again.
public final class LogStorage {
    public let directory: String
    public let settings: StorageSettings
    let fileSystem: any FileSystem
    let promiseFile: PromiseFile
    public let lock: any FileLock

    private(set) var file: SQLiteFile
    private(set) var statements: LogStatements
    var promise: Promise
    /// The problems that were found while opening. `recover` adds its own.
    var openingFindings: [String]
    var mustQuarantine: Bool
    /// See `LogOpening.isAsFound`.
    let isAsFound: Bool
    var isRecovered = false

    /// The committed state of the log; see `LogPosition`.
    var position = LogPosition()
    var hardState = HardState()
    var commitHint = LogIndex.zero
    /// The number of transactions that `commit` has written.
    public internal(set) var commits: UInt64 = 0
    var commitsAtCheckpoint: UInt64 = 0
    public internal(set) var identity: Identity?
    public internal(set) var bootstrapPromise: BootstrapPromise?
    /// The last entry that `scrub` has checked.
    var scrubbed = LogIndex.zero
    /// Since when three quarters of the file have been free without a break.
    var sparseSince: Instant?
    /// How long that must last. It doubles with each shrinking, so slow but steady writes soon keep their room, too.
    var shrinkDelaySeconds: UInt64 = 600
    /// Why this object has become unusable; nil while it works.
    private(set) var broken: String?

    /// Later formats must skip 3, 5, 9 and so on. These numbers count as a 1 with a flipped bit.
    public static let format = 1
    /// "SERA": SQLite's application id for Serai's files.
    static let applicationID = 0x5345_5241

    /// Opens the directory and creates it if necessary. Call `recover` next.
    /// - Parameter lock: the directory's lock, if an earlier storage has left it to the caller.
    public init(
        directory: String, settings: StorageSettings = StorageSettings(),
        fileSystem: any FileSystem = PosixFileSystem(), lock: (any FileLock)? = nil
    ) throws(StorageError) {
        if let complaint = settings.complaint { throw .invalid(complaint) }
        self.directory = directory
        self.settings = settings
        self.fileSystem = fileSystem
        try fileSystem.createDirectory(directory)
        self.lock = if let lock { lock } else { try fileSystem.lock("\(directory)/lock") }
        PrivateFiles.restrict(in: directory, fileSystem)
        self.promiseFile = PromiseFile(path: "\(directory)/promise", fileSystem: fileSystem)

        var opening = LogOpening(
            directory: directory, settings: settings, fileSystem: fileSystem, promiseFile: self.promiseFile)
        let opened = try opening.open()
        self.file = opened.file
        self.statements = opened.statements
        self.promise = opening.promise
        self.openingFindings = opening.findings
        self.mustQuarantine = opening.mustQuarantine
        self.isAsFound = opening.isAsFound
        try self.loadIdentity()
        if settings.reserveBytes > ByteCount(0) { _ = self.hasRoom() }
    }

    /// Moves a database with damaged pages aside and opens an empty one.
    func replaceDatabase() throws(StorageError) {
        var opening = LogOpening(
            directory: self.directory, settings: self.settings, fileSystem: self.fileSystem,
            promiseFile: self.promiseFile)
        opening.promise = self.promise
        // Do not close the old connection. Closing removes the write-ahead log by name, and the new database uses the
        // same name.
        self.file.abandon()
        let opened = try opening.openAnew()
        self.promise = opening.promise
        self.file = opened.file
        self.statements = opened.statements
    }

    deinit {
        // After a fatal error, a real process ends soon, and SQLite must not write a checkpoint until then. A simulated
        // disk is crashed by the simulator and rejects later writes itself.
        if self.broken != nil && self.fileSystem.vfsName == nil { self.file.abandon() }
    }

    // MARK: - State

    /// The first entry on disk; for an empty log, the index of the next entry.
    public var firstIndex: LogIndex { self.position.first }
    public var lastIndex: LogIndex { self.position.last }
    public var lastTerm: Term { self.position.lastTerm }
    /// Set while this server has less than it once acknowledged. It must neither vote nor count towards a quorum.
    public var quarantinedUntil: LogIndex? { self.promise.quarantinedUntil }
    /// The number of pages (4 KiB each) in the write-ahead log.
    public var walPages: Int { self.file.walPages }
    /// The version of the SQLite library in use, for example "3.40.1".
    public static var sqliteVersion: String { LogOpening.sqliteVersion }

    /// Call it after each change of `position`. A promise beyond the log's end would look like lost data at the next start.
    func assertPosition() {
        let (first, last) = (self.position.first, self.position.last)
        invariant(first > .zero && first <= last.next, "log from \(first) to \(last)")
        invariant(self.promise.index <= last, "promise of \(self.promise.index) for a log that ends at \(last)")
    }

    // MARK: - Errors

    func ensureUsable() throws(StorageError) {
        if let broken = self.broken { throw .fatal("the log is not used any more after this error: \(broken)") }
        if !self.isRecovered { throw .invalid("recover() must be called before the log is used") }
    }

    /// Converts SQLite's error. Every error except a full disk makes this object unusable.
    func fail(_ failure: SQLiteFailure, _ action: String) -> StorageError {
        if failure.isFull { return .diskFull }
        return self.end("\(action): \(failure.text)")
    }

    func end(_ reason: String) -> StorageError {
        if self.broken == nil { self.broken = reason }
        return .fatal(reason)
    }

    /// Runs a read or write outside of a transaction and converts its errors.
    func guarded<Result>(_ action: String, _ body: () throws(SQLiteFailure) -> Result) throws(StorageError) -> Result {
        do { return try body() } catch { throw self.fail(error, action) }
    }

    /// Runs `body` in one transaction: one fdatasync, all or nothing. On a full disk, the transaction is rolled back.
    /// `body` must not change this object, so that its state still matches the disk.
    func transaction(_ action: String, _ body: () throws(SQLiteFailure) -> Void) throws(StorageError) {
        do {
            try self.statements.begin.run()
            try body()
            try self.statements.commit.run()
        } catch {
            if self.file.isInTransaction {
                do { try self.statements.rollback.run() } catch {
                    throw self.end("\(action), rolling back: \(error.text)")
                }
            }
            if error.isFull { try self.makeRoom() }
            throw self.fail(error, action)
        }
    }

    /// After a full disk: deletes the reserve file and moves the write-ahead log into the database. The small writes
    /// that remain (a vote, a truncation, a compaction) then find room.
    private func makeRoom() throws(StorageError) {
        let reserve = "\(self.directory)/reserve"
        if self.settings.reserveBytes > ByteCount(0) {
            do { try self.fileSystem.remove(reserve) } catch  where error == .diskFull {}
        }
        do { try self.checkpoint() } catch  where error == .diskFull {}
    }

    /// True when the disk has enough room. If the reserve file was given up, there must be room for twice its size before it is
    /// created again, so that a server does not switch back and forth. Cheap while the reserve file exists.
    public func hasRoom() -> Bool {
        let reserve = "\(self.directory)/reserve"
        let probe = "\(self.directory)/reserve.tmp"
        let wanted = UInt64(self.settings.reserveBytes.rawValue)
        if wanted == 0 { return true }
        do throws(StorageError) {
            if try self.fileSystem.size(reserve) == wanted { return true }
            try self.fileSystem.reserve(reserve, bytes: wanted)
            try self.fileSystem.reserve(probe, bytes: wanted)
            try self.fileSystem.remove(probe)
            return true
        } catch {
            // Delete a partial reserve, because the log may need the space.
            for path in [probe, reserve] {
                do throws(StorageError) { try self.fileSystem.remove(path) } catch { continue }
            }
            return false
        }
    }
}

/// The beginning and the end of the log.
struct LogPosition: Equatable {
    /// The index of the first entry on disk; for an empty log, the index of the next entry.
    var first = LogIndex(1)
    /// The term and the link just before `first`.
    var termBefore = Term.zero
    var chainBefore = Chain.start
    /// Equals `first.previous` when the log is empty.
    var last = LogIndex.zero
    var lastTerm = Term.zero
    var lastChain = Chain.start

    var isEmpty: Bool { self.last < self.first }

    /// An empty log that continues after `index`.
    static func empty(after index: LogIndex, term: Term, chain: Chain) -> LogPosition {
        LogPosition(
            first: index.next, termBefore: term, chainBefore: chain, last: index, lastTerm: term, lastChain: chain)
    }
}

/// A server's identity. It is created once, with the data directory.
public struct Identity: Equatable, Sendable {
    /// The node's UUID with 36 characters. `NodeID` is its first eight bytes.
    public var node: String
    public var cluster: String

    public init(node: String, cluster: String) {
        self.node = node
        self.cluster = cluster
    }
}

/// This server's promise to the founder of the cluster, made before there is a log.
public struct BootstrapPromise: Equatable, Sendable {
    public var founder: NodeID
    public var ballot: UInt64
    public var configuration: Configuration

    public init(founder: NodeID, ballot: UInt64, configuration: Configuration) {
        self.founder = founder
        self.ballot = ballot
        self.configuration = configuration
    }
}
