import Certificates
import ClusterAPI
import Glibc
import Logging
import Registry
import Storage
import Synchronization
import Threads
import Units

/// The journal of what changed, when and by whom, on a thread of its own. Writes never wait for it. It is the same on every
/// server, and travels with snapshots.
///
/// Unchecked: only the journal's thread uses the variables.
public final class Journal: @unchecked Sendable {
    private enum Item: Sendable {
        case changes([LoggedChanges])
        case snapshot(path: String)
        case question(@Sendable (Journal) -> Void)
        case stop
    }

    private let inbox = Inbox<Item>(limit: 10_000)
    /// True while the queue is full. The log says it once.
    private let isFull = Atomic(false)
    public let path: String
    private let sealer: Sealer
    /// How long rows are kept.
    private let retention: Nanoseconds
    private let logger: Logger
    private var storage: JournalStorage?
    private var digest = JournalDigest()
    private var trimmedAt: UInt64 = 0
    /// When the newest change has arrived.
    private var changedAt: Instant = SystemClock.now()
    private var lastProblem = ""
    private var shrinkFailure: String?
    /// Set while another process locks the file: what the journal gets as soon as the file is free.
    private var waiting: (snapshot: String?, changes: [LoggedChanges])?

    /// Changes are collected for this time, in microseconds.
    private static let pause: UInt32 = 50_000
    /// How long a question waits for its answer.
    private static let timeLimit = Nanoseconds.seconds(10)
    /// The number of log entries whose changes wait for a locked file. The newest stay.
    private static let waitingMax = 10_000
    private static let rowsMax: Int64 = 100_000
    private static let valuesMax: UInt64 = 20_000
    private static let valueTime: UInt64 = 3600 * JournalDigest.secondNanoseconds

    public init(path: String, sealer: Sealer, retention: Nanoseconds, logger: Logger) {
        self.path = path
        self.sealer = sealer
        self.retention = retention
        self.logger = logger
    }

    // MARK: - Writing

    /// - Parameter snapshot: the path of the snapshot from which this server starts. It fills a journal that is behind.
    public func start(from snapshot: String?) -> WorkerThread {
        self.inbox.reopen()
        return WorkerThread(name: "serai-journal") {
            self.open(snapshot)
            while let items = self.inbox.take(timeout: .seconds(60)) {
                var changes: [LoggedChanges] = []
                for item in items {
                    if case .changes(let more) = item {
                        changes += more
                        continue
                    }
                    self.write(&changes)
                    switch item {
                    case .changes: break
                    case .snapshot(let path): self.adopt(path)
                    case .question(let answer): answer(self)
                    case .stop:
                        self.inbox.close()
                        self.storage = nil
                        return
                    }
                }
                if changes.isEmpty {
                    self.trimWithoutChanges()
                    continue
                }
                self.write(&changes)
                usleep(Self.pause)
            }
        }
    }

    public func stop(_ thread: WorkerThread) {
        self.inbox.post(.stop, always: true)
        thread.join(timeout: .seconds(20))
    }

    public func add(_ changes: [LoggedChanges]) {
        let isTaken = self.inbox.post(.changes(changes))
        if self.isFull.exchange(!isTaken, ordering: .relaxed) || isTaken { return }
        self.logger.warning("some changes are missing in the journal, because it could not be written fast enough")
    }

    /// Called when this server has received a snapshot in place of its log.
    public func replaced(by snapshot: String) { self.inbox.post(.snapshot(path: snapshot), always: true) }

    private func open(_ snapshot: String?) {
        for attempt in 0..<2 {
            do throws(StorageError) {
                let storage = try JournalStorage(path: self.path)
                self.storage = storage
                self.digest = try JournalDigest(try storage.state()) { ids throws(StorageError) in try storage.rows(ids)
                }
                break
            } catch {
                self.storage = nil
                self.digest = JournalDigest()
                self.note(error)
                if case .locked = error { self.waiting = (snapshot, []) }
                // Everything in a damaged journal is also in the snapshot and the log.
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
        changes = waiting.changes + changes
        self.open(waiting.snapshot)
        if self.waiting == nil { return }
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

    private func write(_ changes: inout [LoggedChanges]) {
        self.reopen(&changes)
        if changes.isEmpty { return }
        defer { changes.removeAll() }
        guard let storage else { return }
        self.changedAt = SystemClock.now()
        var rows = self.digest.add(changes)
        for position in rows.indices {
            guard let value = rows[position].value else { continue }
            rows[position].value = try? self.sealer.seal(value, context: Self.context(rows[position].id))
        }
        do throws(StorageError) {
            try storage.write(rows, self.digest.state)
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
        do throws(StorageError) { try self.trim(storage, at: self.digest.newest + silence.rawValue) } catch {
            self.note(error)
        }
    }

    /// Trims the journal once in a minute of the log's time.
    private func trim(_ storage: JournalStorage, at newest: UInt64) throws(StorageError) {
        let minute = newest / (60 * JournalDigest.secondNanoseconds)
        if minute == self.trimmedAt { return }
        self.trimmedAt = minute
        let next = self.digest.lastID + 1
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

    private static func context(_ id: UInt64) -> String { "journal/\(id)" }

    // MARK: - Reading

    /// The result contains every change that was added before. The newest rows come first.
    public func rows(_ query: JournalQuery) async throws(ClusterError) -> [JournalRow] {
        let reply = Reply()
        // The disk may be stuck, and a stopping thread answers no more.
        let timer = Task {
            try await Task.sleep(nanoseconds: Self.timeLimit.rawValue)
            reply.give(.failure(.overloaded(leaderOnly: false)))
        }
        defer { timer.cancel() }
        let result = await withCheckedContinuation { continuation in
            reply.expect(continuation)
            let isTaken = self.inbox.post(.question { if reply.isAwaited { reply.give($0.answer(query)) } })
            if !isTaken { reply.give(.failure(self.inbox.isClosed ? .shuttingDown : .overloaded(leaderOnly: false))) }
        }
        return try result.get()
    }

    /// Passes the first result on, and ignores all others.
    private final class Reply: Sendable {
        typealias Value = Result<[JournalRow], ClusterError>
        private let waiting = Mutex<CheckedContinuation<Value, Never>?>(nil)

        var isAwaited: Bool { self.waiting.withLock { $0 != nil } }
        func expect(_ continuation: CheckedContinuation<Value, Never>) { self.waiting.withLock { $0 = continuation } }

        func give(_ value: Value) {
            let continuation = self.waiting.withLock { waiting in
                defer { waiting = nil }
                return waiting
            }
            continuation?.resume(returning: value)
        }
    }

    private func answer(_ query: JournalQuery) -> Result<[JournalRow], ClusterError> {
        guard let storage else {
            return .failure(.refused(.failed, "the journal can't be read: \(self.lastProblem)"))
        }
        do throws(StorageError) {
            var rows = try storage.rows(query)
            for position in rows.indices {
                let row = rows[position]
                guard let value = row.value else { continue }
                rows[position].value =
                    query.withValues ? try? self.sealer.open(value, context: Self.context(row.id)) : nil
            }
            return .success(rows)
        } catch {
            return .failure(.refused(.failed, "the journal can't be read: \(error)"))
        }
    }

    /// Blocks until everything that was added before is in the file.
    public func flush() {
        let done = Inbox<Bool>(limit: 1)
        if self.inbox.post(.question { _ in done.post(true) }) { _ = done.take(timeout: .seconds(10)) }
    }
}
