import ClusterAPI
import NodeParts
import Protocol
import Raft
import Registry
import Storage
import Synchronization
import Threads
import Units

extension LogSummary {
    init(_ log: LogStorage.Overview, isDetailed: Bool) {
        self.init()
        self.node = log.identity?.node ?? ""
        self.cluster = log.identity?.cluster ?? ""
        self.format = LogStorage.format
        self.term = log.hardState.term
        self.votedFor = log.hardState.vote
        self.firstIndex = log.firstIndex
        self.lastIndex = log.lastIndex
        self.promisedIndex = log.promisedIndex
        self.quarantinedUntil = log.quarantinedUntil
        self.entries = log.entries.map {
            Entry(
                index: $0.index, term: $0.term, bytes: $0.bytes, text: EntryText.of($0.payload, isDetailed: isDetailed))
        }
    }
}

extension SnapshotSummary {
    public init(_ summary: SnapshotInspector.Summary) {
        self.init(
            name: summary.name, index: summary.meta?.index, term: summary.meta?.term,
            servers: summary.meta.map { EntryText.of($0.configuration) } ?? "", bytes: summary.bytes,
            rows: summary.rows.map { ($0.table, $0.rows) }, flaw: summary.flaw)
    }
}

// Information about a running server's files for operators.
extension Server {
    /// The maximum number of bytes to read in one call, because the log's thread has other work to do.
    private static let lookBytesMax = 4 << 20

    /// Returns entries from `from` on, or the newest ones for nil. There may be fewer than `count` if they are large.
    public func logSummary(from: LogIndex?, count: Int, isDetailed: Bool = false) async throws(ClusterError)
        -> LogSummary
    {
        let isThere = self.life.withLock { $0.threads != nil }
        guard isThere else {
            throw .refused(.unavailable, "this server has no log yet, because it is looking for a cluster")
        }
        let storage = self.storageLoop.inbox
        let wanted = min(max(count, 1), LogSummary.entriesMax)
        let answer = await Self.answer(within: .seconds(10)) { reply in
            storage.post(.overview(from: from, count: wanted, maxBytes: Self.lookBytesMax, reply: reply))
        }
        guard let log = answer else { throw .refused(.unavailable, "reading this server's log took too long") }
        let status = await self.statusHere()
        var look = LogSummary(log, isDetailed: isDetailed)
        look.commitIndex = LogIndex(status.commit)
        look.appliedIndex = LogIndex(status.applied)
        return look
    }

    /// Returns this server's snapshots, newest first. Every byte of them is read and checked.
    public func snapshotSummaries() async throws(ClusterError) -> [SnapshotSummary] {
        let store = self.snapshotLoop.store
        do {
            return try await self.files.run {
                try SnapshotInspector.summaries(store, inUse: true).map { SnapshotSummary($0) }
            }
        } catch let error as ClusterError {
            throw error
        } catch {
            throw .refused(.failed, "the snapshots can't be read: \(error)")
        }
    }

    /// Asks a thread that may stop before it answers. Nil when the thread did not accept the request or did not answer in time.
    static func answer<Value: Sendable>(
        within time: Nanoseconds, _ ask: (@escaping @Sendable (Value) -> Void) -> Bool
    ) async -> Value? {
        await withCheckedContinuation { continuation in
            let once = Once(continuation)
            let deadline = Task {
                try? await Task.sleep(nanoseconds: time.rawValue)
                once.resume(nil)
            }
            let taken = ask { value in
                once.resume(value)
                deadline.cancel()
            }
            // The deadline's task then answers immediately.
            if !taken { deadline.cancel() }
        }
    }
}

/// A continuation that several callers may resume. Only the first call has an effect.
private final class Once<Value: Sendable>: Sendable {
    private let continuation: Mutex<CheckedContinuation<Value?, Never>?>
    init(_ continuation: CheckedContinuation<Value?, Never>) { self.continuation = Mutex(continuation) }

    func resume(_ value: Value?) {
        let waiting = self.continuation.withLock { waiting in
            defer { waiting = nil }
            return waiting
        }
        waiting?.resume(returning: value)
    }
}
