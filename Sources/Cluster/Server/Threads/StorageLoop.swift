import ClusterAPI
import Logging
import Raft
import Registry
import Replica
import Storage
import Synchronization
import Threads
import Units

/// Requests from other threads to the storage thread, which handles them in order.
enum StorageItem: Sendable {
    case persist([PersistBatch])
    case fetch(peer: NodeID, from: LogIndex, to: LogIndex, maxBytes: Int)
    case compact(through: LogIndex)
    /// Erases what is left in the file of entries up to this index. The reply is false while the log contains some of them.
    case erase(through: LogIndex, reply: @Sendable (Result<Bool, StorageError>) -> Void)
    /// The hash chain at an index, for a snapshot at that index.
    case chain(at: LogIndex, reply: @Sendable ([UInt8]?) -> Void)
    /// Replaces the log by a received snapshot.
    case replaceLog(by: SnapshotMeta, reply: @Sendable (_ done: Bool) -> Void)
    /// The log again contains everything that this server once acknowledged.
    case liftQuarantine
    /// The contents of the log, for operators.
    case overview(from: LogIndex?, count: Int, maxBytes: Int, reply: @Sendable (LogStorage.Overview) -> Void)
    case stop
}

/// The thread that owns the log. It writes everything in its queue in one transaction. So writes that arrive during a
/// sync share the next one.
/// Unchecked: only this loop's thread uses the properties, except for the inbox and the atomics.
final class StorageLoop: @unchecked Sendable {
    let inbox = Inbox<StorageItem>(limit: 100_000)
    /// The transactions written since the log was opened. Each needs one fdatasync.
    let commits = Atomic<UInt64>(0)
    /// How long the transactions took until they were on disk.
    let syncTimes = TimeSamples()
    /// True if the disk is full. Writes wait then.
    let isWithoutRoom = Atomic(false)
    /// True while a recovery saves the state. The log may be damaged, so nothing reads more of it than it must.
    let isSparing: Atomic<Bool> = Atomic(false)
    let watch: LogWatch
    /// Runs on the storage thread before a failure ends the process.
    let beforeExit: Mutex<@Sendable () -> Void> = Mutex({})
    private let directory: String
    private let logger: Logger
    private let report: @Sendable (ReplicaInput) -> Void
    private let exit: @Sendable (String) -> Void
    private let lastApplied: @Sendable () -> (LogIndex, Term)
    private var waiting: [PersistBatch] = []
    private var isFull = false {
        didSet { self.isWithoutRoom.store(self.isFull, ordering: .relaxed) }
    }
    private var compactThrough = LogIndex.zero
    private var promiseWrittenAt = Instant.start

    init(
        directory: String, logger: Logger, report: @escaping @Sendable (ReplicaInput) -> Void,
        fatal: @escaping @Sendable (String) -> Void, hasLeader: @escaping @Sendable () -> Bool,
        lastApplied: @escaping @Sendable () -> (LogIndex, Term)
    ) {
        self.watch = LogWatch(logger: logger, report: report, hasLeader: hasLeader)
        self.directory = directory
        self.lastApplied = lastApplied
        self.logger = logger
        self.report = report
        self.exit = fatal
    }

    private func fatal(_ reason: String) {
        let step: @Sendable () -> Void = self.beforeExit.withLock { $0 }
        step()
        self.exit(reason)
    }

    /// Gives the storage to the loop's thread, which closes it when the loop has stopped.
    func start(_ log: OpenedLog) -> WorkerThread {
        WorkerThread(name: "serai-storage") {
            if let storage = log.take() { self.run(storage) }
        }
    }

    private func run(_ storage: LogStorage) {
        self.waiting = []
        self.isFull = false
        self.compactThrough = .zero
        while let items = self.inbox.take(timeout: self.pause) {
            if items.isEmpty, self.mayScrub, self.watch.readSlice(of: storage) { self.shrink(storage) }
            for item in items {
                switch item {
                case .persist(let batches): self.waiting += batches
                case .stop:
                    self.commit(storage)
                    self.writePromise(storage, always: true)
                    return
                default:
                    // For these items the order matters: everything requested earlier must be on disk first.
                    self.commit(storage)
                    self.handle(item, storage)
                }
            }
            self.commit(storage)
            if !self.isSparing.load(ordering: .relaxed) { self.afterAcknowledging(storage) }
            self.writePromise(storage, always: false)
        }
    }

    /// How long to sleep while there are no requests.
    private var pause: Nanoseconds {
        if self.compactThrough > .zero, !self.isSparing.load(ordering: .relaxed) { return .zero }
        if self.mayScrub, let pause = self.watch.pause { return pause }
        return self.isFull ? .milliseconds(250) : .milliseconds(500)
    }

    private var mayScrub: Bool {
        !self.isFull && self.compactThrough == .zero && !self.isSparing.load(ordering: .relaxed)
    }

    private func commit(_ storage: LogStorage) {
        guard !self.waiting.isEmpty else { return }
        if self.isFull, !storage.hasRoom() { return }
        do {
            let began = SystemClock.now()
            try storage.commit(self.waiting)
            self.syncTimes.add(since: began, until: SystemClock.now())
            self.commits.store(storage.commits, ordering: .relaxed)
            let newest = self.waiting.last?.id
            self.waiting.removeAll()
            if self.isFull {
                self.isFull = false
                self.logger.notice("the disk has free space again")
                self.report(.diskFull(false))
            }
            if let newest { self.report(.persisted(batch: newest)) }
        } catch StorageError.diskFull {
            guard !self.isFull else { return }
            self.isFull = true
            self.logger.error(
                "no space left on the disk of \(self.directory): this server can't lead or accept writes until there is free space"
            )
            self.report(.diskFull(true))
        } catch {
            self.fatal("the log could not be written: \(error)")
        }
    }

    private func handle(_ item: StorageItem, _ storage: LogStorage) {
        do {
            switch item {
            case .fetch(let peer, let from, let to, let maxBytes):
                let entries = try storage.entries(from: from, to: to, maxBytes: maxBytes)
                self.report(.entriesFetched(peer: peer, from: from, entries: entries))
            case .compact(let through):
                self.compactThrough = max(self.compactThrough, through)
            case .erase(let through, let reply):
                do throws(StorageError) {
                    reply(
                        self.isFull
                            ? .failure(.diskFull) : .success(try storage.erase(through: through, sparingRoom: true)))
                } catch .diskFull {
                    reply(.failure(.diskFull))
                }
            case .chain(let index, let reply):
                let isSparing: Bool = self.isSparing.load(ordering: .relaxed)
                reply(try isSparing ? storage.chainDespiteDamage(at: index) : storage.chain(at: index))
            case .replaceLog(let meta, let reply):
                // Writes that wait for free disk space would end up in the new log.
                guard self.waiting.isEmpty else { return reply(false) }
                self.compactThrough = .zero
                do throws(StorageError) {
                    try storage.replaceLog(by: meta)
                } catch .diskFull {
                    return reply(false)
                }
                reply(true)
            case .liftQuarantine:
                // If there is no space, the quarantine remains on disk, and the server heals again after a restart.
                do throws(StorageError) { try storage.liftQuarantine() } catch .diskFull {}
            case .overview(let from, let count, let maxBytes, let reply):
                reply(try storage.overview(from: from, count: count, maxBytes: maxBytes))
            case .persist, .stop: break
            }
        } catch {
            self.fatal("the log could not be read or changed: \(error)")
        }
    }

    /// Work that may take time runs after the acknowledgements were sent.
    private func afterAcknowledging(_ storage: LogStorage) {
        do {
            _ = try storage.checkpointIfDue()
            if self.compactThrough > .zero {
                let more = try storage.compact(through: self.compactThrough, limitRows: 512)
                if !more { self.compactThrough = .zero }
                if !more, !self.isFull { _ = try storage.shrinkIfSparse() }
            }
        } catch StorageError.diskFull {
            self.logger.warning("the log could not be compacted yet: no space left on the disk of \(self.directory)")
            self.compactThrough = .zero
        } catch {
            self.fatal("the log could not be compacted: \(error)")
        }
    }

    private func shrink(_ storage: LogStorage) {
        do throws(StorageError) {
            _ = try storage.shrinkAfterPeak(at: SystemClock.now())
        } catch {
            if case .fatal = error { return self.fatal("the file of the log could not shrink: \(error)") }
            self.logger.warning(
                "the file of the log can't shrink: it keeps its size until the next attempt",
                metadata: ["file": "\(self.directory)/raft.db", "reason": "\(error)"])
        }
    }

    private func writePromise(_ storage: LogStorage, always: Bool) {
        let now = SystemClock.now()
        guard always || now.since(self.promiseWrittenAt) >= .seconds(1) else { return }
        self.promiseWrittenAt = now
        let (index, term): (LogIndex, Term) = self.lastApplied()
        storage.noteCommitted(index, term: term)
        do {
            try storage.writePromise()
        } catch {
            self.logger.warning(
                "can't write the file with the last confirmed log entry", metadata: ["error": "\(error)"])
        }
    }
}
