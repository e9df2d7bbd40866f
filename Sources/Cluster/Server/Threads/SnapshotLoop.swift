import ClusterAPI
import Diagnosis
import Files
import Journal
import Logging
import Raft
import Registry
import Replica
import Storage
import Synchronization
import Threads
import Units

/// Requests from other threads to the snapshot thread.
enum SnapshotItem: Sendable {
    case write(SnapshotRequest, chain: [UInt8])
    case readChunk(peer: NodeID, meta: SnapshotMeta, offset: UInt64, maxBytes: Int)
    case storeChunk(Message.SnapshotChunk, from: NodeID)
    case install(SnapshotMeta, from: NodeID)
    /// Reads the newest snapshot again.
    case verify
    case stop
}

/// The thread that writes, reads and receives snapshot files, so that the log's thread does not have to wait.
final class SnapshotLoop: Sendable {
    let inbox = Inbox<SnapshotItem>(limit: 4096)
    let store: SnapshotStore
    let watch: SnapshotWatch
    /// When the last snapshot of this server's own began, and why it has failed.
    let lastWrite: Mutex<(began: Instant, failure: String?)?> = Mutex(nil)
    /// When the rest of a received snapshot last did not fit on the disk.
    private let lastWithoutRoom: Mutex<Instant?> = Mutex(nil)
    private let roomWarnings = LogThrottle()
    private let journal: Journal
    private let logger: Logger
    private let report: @Sendable (ReplicaInput) -> Void
    private let replaceLog: @Sendable (SnapshotMeta, @escaping @Sendable (Bool) -> Void) -> Void

    init(
        store: SnapshotStore, journal: Journal, logger: Logger, report: @escaping @Sendable (ReplicaInput) -> Void,
        replaceLog: @escaping @Sendable (SnapshotMeta, @escaping @Sendable (Bool) -> Void) -> Void
    ) {
        self.store = store
        self.watch = SnapshotWatch(store: store, logger: logger) { report(.rewriteSnapshot) }
        self.journal = journal
        self.logger = logger
        self.report = report
        self.replaceLog = replaceLog
    }

    /// - Parameter loaded: the snapshot from which the server starts.
    func start(from loaded: SnapshotMeta?) -> WorkerThread {
        WorkerThread(name: "serai-snapshot") {
            if let loaded { self.watch.follow(loaded) }
            while let items = self.inbox.take(timeout: SnapshotWatch.interval) {
                for item in items {
                    if case .stop = item { return }
                    self.handle(item)
                }
                self.watch.readIfDue()
            }
        }
    }

    private func handle(_ item: SnapshotItem) {
        switch item {
        case .write(let request, let chain): self.write(request, chain: chain)
        case .readChunk(let peer, let meta, let offset, let maxBytes):
            let maySend: Bool = self.watch.maySend(meta, from: offset)
            let chunk = maySend ? try? self.store.readChunk(meta, offset: offset, maxBytes: maxBytes) : nil
            if chunk?.isLast ?? maySend { self.watch.endTrust() }
            self.report(
                .snapshotChunkRead(
                    peer: peer, meta: meta, offset: offset, data: chunk?.data, checksum: chunk?.checksum ?? 0,
                    isLast: chunk?.isLast ?? false))
        case .storeChunk(let chunk, let from):
            do {
                let nextOffset = try self.store.storeChunk(chunk)
                // The leader verifies its whole file before it repeats the first chunk.
                guard self.hasRoom(for: chunk.meta.totalBytes - nextOffset) || chunk.offset == 0 else { return }
                self.report(.snapshotChunkStored(meta: chunk.meta, nextOffset: nextOffset, from: from))
            } catch {
                self.logger.warning("a snapshot chunk could not be stored", metadata: ["error": "\(error)"])
            }
        case .install(let meta, let from): self.install(meta, from: from)
        case .verify: self.watch.read()
        case .stop: break
        }
    }

    /// True while the leader offers a snapshot that does not fit. It repeats the offer every few seconds.
    var isWithoutRoom: Bool {
        self.lastWithoutRoom.withLock { $0 }.map { SystemClock.now().since($0) < .seconds(15) } ?? false
    }

    /// A snapshot that fills the disk would also keep this server from storing its vote.
    private func hasRoom(for bytes: UInt64) -> Bool {
        let free: UInt64 = DiskSpace(of: self.store.directory)?.free ?? .max
        self.lastWithoutRoom.withLock { $0 = free < bytes ? SystemClock.now() : nil }
        if free < bytes, self.roomWarnings.isDue() {
            self.logger.error(
                "this server can't catch up, because the leader's snapshot does not fit on its disk: free space there",
                metadata: ["needed": "\(Words.size(bytes))", "free": "\(Words.size(free))"])
        }
        return free >= bytes
    }

    private func write(_ request: SnapshotRequest, chain: [UInt8]) {
        let started = SystemClock.now()
        if let meta = self.watch.sound(at: request.index) {
            self.lastWrite.withLock { $0 = (started, nil) }
            return self.report(.snapshotWritten(meta))
        }
        do {
            self.journal.flush(through: request.index)
            let meta = try self.store.write(
                request.registry, index: request.index, term: request.term, configuration: request.configuration,
                configurationIndex: request.configurationIndex, chain: chain, journal: self.journal.path,
                replacing: self.watch.damaged(before: request.index))
            self.logger.info(
                "snapshot written",
                metadata: [
                    "index": "\(meta.index)", "bytes": "\(meta.totalBytes)",
                    "took": "\(SystemClock.now().since(started))",
                ])
            self.watch.follow(meta)
            self.lastWrite.withLock { $0 = (started, nil) }
            self.report(.snapshotWritten(meta))
        } catch {
            self.logger.error("a snapshot could not be written", metadata: ["error": "\(error)"])
            self.lastWrite.withLock { $0 = (started, "\(error)") }
            self.report(.snapshotWritten(nil))
        }
    }

    private func install(_ meta: SnapshotMeta, from: NodeID) {
        do {
            let registry = try self.store.finish(meta)
            self.watch.follow(meta)
            self.journal.replaced(by: self.store.path(of: meta), at: meta.index)
            self.replaceLog(meta) { [report] done in
                report(.snapshotLoaded(meta: meta, registry: done ? registry : nil, from: from))
            }
        } catch {
            self.logger.error(
                "a received snapshot can't be used, requesting it again",
                metadata: ["index": "\(meta.index)", "error": "\(error)"])
            self.report(.snapshotLoaded(meta: meta, registry: nil, from: from))
        }
    }
}
