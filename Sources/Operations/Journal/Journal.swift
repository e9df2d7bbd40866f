import Certificates
import ClusterAPI
import Glibc
import Logging
import Registry
import Storage
import Synchronization
import Threads
import Units

/// The journal of what changed, when and by whom, on a thread of its own. Writes never wait for it. Its rows are the same on
/// every server, and travel with snapshots. Its old values don't: see `VersionKeeper`.
///
/// Unchecked: only the journal's thread uses the variables.
public final class Journal: @unchecked Sendable {
    enum Item: Sendable {
        case changes([LoggedChanges], bytes: Int)
        case snapshot(path: String, index: LogIndex)
        case flush(through: LogIndex, Inbox<Bool>)
        case question(@Sendable (Journal) -> Void)
        case stop
    }

    /// Questions and changes have bounds of their own, so that no reader pushes them out.
    let inbox = Inbox<Item>(limit: .max)
    let questions = WaitingQuestions()
    /// The log entries in the queue, and the bytes of their values.
    private let queuedEntries = Atomic(0)
    private let queuedBytes = Atomic(0)
    /// True while the queue is full. The log says it once.
    private let isFull = Atomic(false)
    /// The last log entry that the queue had no room for.
    private let dropped = Atomic<UInt64>(0)
    public let path: String
    let sealer: Sealer
    /// How long rows are kept.
    private let retention: Nanoseconds
    /// The bytes of old values that are kept.
    private let budget: Int
    private let logger: Logger
    private(set) var storage: JournalStorage?
    private(set) var keeper: VersionKeeper?
    /// The last log entry whose changes will never arrive.
    private var missed: LogIndex = .zero
    private var digest = JournalDigest()
    private var trimmedAt: UInt64 = 0
    /// When the newest change has arrived.
    private var changedAt: Instant = SystemClock.now()
    private(set) var lastProblem = ""
    private var shrinkFailure: String?
    /// Set while another process locks the file: what the journal gets as soon as the file is free.
    private var waiting: (snapshot: String?, changes: [LoggedChanges])?

    /// Changes are collected for this time, in microseconds.
    private static let pause: UInt32 = 50_000
    private static let queuedEntriesMax: Int = 200_000
    /// Beyond these bytes and the budget, changes wait without their values.
    private static let queuedBytesMax: Int = 64 << 20
    /// The number of log entries whose changes wait for a locked file. The newest stay.
    private static let waitingMax = 10_000
    private static let rowsMax: Int64 = 100_000
    /// These two are for the values in rows of 0.5.0 and older.
    private static let valuesMax: UInt64 = 20_000
    private static let valueTime: UInt64 = 3600 * JournalDigest.secondNanoseconds

    public init(
        path: String, sealer: Sealer, retention: Nanoseconds, budget: ByteCount = .mebibytes(64), logger: Logger
    ) {
        self.budget = budget.rawValue
        self.path = path
        self.sealer = sealer
        self.retention = retention
        self.logger = logger
    }

    // MARK: - Writing

    /// - Parameters:
    ///   - snapshot: the path of the snapshot from which this server starts. It fills a journal that is behind.
    ///   - index: its last entry.
    public func start(from snapshot: String?, at index: LogIndex = .zero) -> WorkerThread {
        self.inbox.reopen()
        return WorkerThread(name: "serai-journal") {
            self.missed = index
            self.open(snapshot)
            self.run()
        }
    }

    /// Changes are written between any two questions, so slow questions can't fill the queue.
    private func run() {
        var questions: ArraySlice<@Sendable (Journal) -> Void> = []
        while let items = self.inbox.take(timeout: questions.isEmpty ? .seconds(60) : .zero) {
            var changes: [LoggedChanges] = []
            for item in items {
                switch item {
                case .changes(let more, let bytes):
                    changes += more
                    self.queuedEntries.subtract(more.count, ordering: .relaxed)
                    self.queuedBytes.subtract(bytes, ordering: .relaxed)
                case .snapshot(let path, let index):
                    self.write(&changes)
                    self.missed = max(self.missed, index)
                    self.adopt(path)
                case .flush(let index, let done):
                    self.write(&changes, mark: index)
                    done.post(true)
                case .question(let answer): questions.append(answer)
                case .stop:
                    self.inbox.close()
                    self.write(&changes)
                    for answer in questions { answer(self) }
                    (self.keeper, self.storage) = (nil, nil)
                    return
                }
            }
            let hasChanges: Bool = !changes.isEmpty
            self.write(&changes)
            if let answer = questions.popFirst() {
                answer(self)
                if questions.isEmpty { questions = [] }
            } else if hasChanges {
                usleep(Self.pause)
            } else {
                self.trimWithoutChanges()
            }
        }
    }

    public func stop(_ thread: WorkerThread) {
        self.inbox.post(.stop)
        thread.join(timeout: .seconds(20))
    }

    public func add(_ changes: [LoggedChanges]) {
        let isTaken: Bool = self.queuedEntries.load(ordering: .relaxed) < Self.queuedEntriesMax
        if isTaken {
            let hasRoom: Bool = self.queuedBytes.load(ordering: .relaxed) < Self.queuedBytesMax + self.budget
            let bytes: Int = hasRoom ? changes.reduce(0) { $0 + $1.valueBytes } : 0
            self.queuedEntries.add(changes.count, ordering: .relaxed)
            self.queuedBytes.add(bytes, ordering: .relaxed)
            self.inbox.post(.changes(hasRoom ? changes : changes.map(\.withoutValues), bytes: bytes))
        } else if let last = changes.last {
            self.dropped.store(last.index.rawValue, ordering: .releasing)
        }
        if self.isFull.exchange(!isTaken, ordering: .relaxed) || isTaken { return }
        self.logger.warning("some changes are missing in the journal, because it could not be written fast enough")
    }

    /// Called when this server has received a snapshot in place of its log.
    public func replaced(by snapshot: String, at index: LogIndex) {
        self.inbox.post(.snapshot(path: snapshot, index: index))
    }

    private func open(_ snapshot: String?) {
        for attempt in 0..<2 {
            do throws(StorageError) {
                let storage = try JournalStorage(path: self.path)
                self.storage = storage
                self.digest = try JournalDigest(try storage.state()) { ids throws(StorageError) in try storage.rows(ids)
                }
                self.keeper = try VersionKeeper(in: storage, sealer: self.sealer, budget: self.budget)
                break
            } catch {
                (self.keeper, self.storage) = (nil, nil)
                self.digest = JournalDigest()
                self.note(error)
                if case .locked = error { self.waiting = (snapshot, []) }
                // The rows of a damaged journal are also in the snapshot and the log.
                guard case .corrupt = error, attempt == 0 else { return }
                for suffix in ["", "-wal", "-shm"] { unlink(self.path + suffix) }
            }
        }
        if let snapshot { self.adopt(snapshot) }
    }

    /// Tries again to open a file that was locked. Takes the changes if it still is; otherwise adds those that have waited.
    private func reopen(_ changes: inout [LoggedChanges]) {
        guard let waiting = self.waiting else { return }
        self.waiting = nil
        changes = waiting.changes + changes.map(\.withoutValues)
        self.open(waiting.snapshot)
        if self.waiting == nil { return }
        if let last = changes.dropLast(Self.waitingMax).last { self.missed = max(self.missed, last.index) }
        self.waiting?.changes = changes.suffix(Self.waitingMax)
        changes = []
    }

    private func adopt(_ snapshot: String) {
        self.waiting?.snapshot = snapshot
        guard let storage else { return }
        do throws(StorageError) {
            let through = self.digest.through
            guard try storage.adopt(snapshot, if: { JournalDigest.through($0) > through }) else { return }
            self.digest = try JournalDigest(try storage.state()) { ids throws(StorageError) in try storage.rows(ids) }
        } catch {
            self.note(error)
        }
    }

    /// - Parameter mark: all changes up to this entry have arrived.
    private func write(_ changes: inout [LoggedChanges], mark: LogIndex? = nil) {
        self.reopen(&changes)
        defer { changes.removeAll() }
        guard let storage, let keeper else { return }
        keeper.miss(through: max(self.missed, LogIndex(self.dropped.load(ordering: .acquiring))))
        if changes.isEmpty, mark == nil, keeper.missed == nil { return }
        if !changes.isEmpty { self.changedAt = SystemClock.now() }
        let rows: [JournalRow] = self.digest.add(changes)
        do throws(StorageError) {
            try storage.together {
                try storage.write(rows, self.digest.state)
                try keeper.add(changes, mark: mark)
            }
        } catch {
            keeper.fail(through: changes.last?.index ?? .zero)
            return self.note(error)
        }
        do throws(StorageError) {
            try keeper.removeTraces()
            try self.trim(storage, at: self.digest.newest)
            self.lastProblem = ""
        } catch {
            self.note(error)
        }
    }

    /// Rows become old without changes, too.
    private func trimWithoutChanges() {
        guard let storage else { return }
        let silence: Nanoseconds = SystemClock.now().since(self.changedAt)
        guard silence >= .seconds(30) else { return }
        do throws(StorageError) {
            try self.keeper?.removeTraces()
            try self.trim(storage, at: self.digest.newest + silence.rawValue)
        } catch {
            self.note(error)
        }
    }

    /// Trims the journal once in a minute of the log's time.
    private func trim(_ storage: JournalStorage, at newest: UInt64) throws(StorageError) {
        let minute = newest / (60 * JournalDigest.secondNanoseconds)
        if minute == self.trimmedAt { return }
        self.trimmedAt = minute
        let next = self.digest.lastID + 1
        do throws(StorageError) {
            try storage.together { try self.keeper?.trim(before: newest - min(newest, self.retention.rawValue)) }
        } catch {
            self.keeper?.fail(through: .zero)
            throw error
        }
        let failure: String? = try storage.trim(
            mostRows: Self.rowsMax, rowsBeforeTime: newest - min(newest, self.retention.rawValue),
            valuesBefore: next - min(next, Self.valuesMax), valuesBeforeTime: newest - min(newest, Self.valueTime))
        if let failure, failure != self.shrinkFailure {
            self.logger.warning(
                "the file of the journal can't shrink: it keeps its size until the next attempt",
                metadata: ["file": "\(self.path)", "reason": "\(failure)"])
        }
        self.shrinkFailure = failure
    }

    private func note(_ error: StorageError) {
        if "\(error)" == self.lastProblem { return }
        self.lastProblem = "\(error)"
        self.logger.warning(
            "can't write the journal of changes: changes are missing in it",
            metadata: ["file": "\(self.path)", "reason": "\(error)"])
    }

    /// Blocks until everything that was added before is in the file.
    /// - Parameter index: all changes up to this entry were added.
    public func flush(through index: LogIndex) {
        let done = Inbox<Bool>(limit: 1)
        self.inbox.post(.flush(through: index, done))
        if !self.inbox.isClosed { _ = done.take(timeout: .seconds(10)) }
    }
}
