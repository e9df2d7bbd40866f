import Certificates
import ClusterAPI
import Registry
import Storage
import Synchronization
import Threads
import Undo
import Units

extension Journal {
    /// How long a question waits for its answer.
    private static let timeLimit: Nanoseconds = .seconds(10)

    /// The result contains every change that was added before. The newest rows come first.
    public func rows(_ query: JournalQuery) async throws(ClusterError) -> [JournalRow] {
        try await self.ask(as: nil) { journal, storage, _ throws(StorageError) in
            try storage.rows(query).map { stored in
                var row: JournalRow = stored
                let sealed: [UInt8]? = query.withValues ? stored.value : nil
                row.value = sealed.flatMap { try? journal.sealer.open($0, context: "journal/\(stored.id)") }
                return row
            }
        }
    }

    /// The result contains every change that was added before.
    public func versions(_ query: VersionQuery) async throws(ClusterError) -> VersionList {
        try await self.ask(as: query.owner) { _, _, keeper throws(StorageError) in try keeper.answer(query) }
    }

    /// - Returns: true if the file has no bytes of the values that the added changes have erased.
    public func removeTraces() async throws(ClusterError) -> Bool {
        try await self.ask(as: nil) { _, _, keeper throws(StorageError) in
            try keeper.removeTraces()
            return !keeper.hasTraces && keeper.missed == nil
        }
    }

    /// - Parameter owner: of a question for old values; nil for one for rows.
    private func ask<Value: Sendable>(
        as owner: String?,
        _ body: @escaping @Sendable (Journal, JournalStorage, VersionKeeper) throws(StorageError) -> Value
    ) async throws(ClusterError) -> Value {
        guard self.questions.enter(owner) else { throw .overloaded(leaderOnly: false) }
        let reply = Reply<Value>()
        // The disk may be stuck, and a stopping thread answers no more.
        let timer = Task {
            try await Task.sleep(nanoseconds: Self.timeLimit.rawValue)
            reply.give(.failure(.overloaded(leaderOnly: false)))
        }
        defer { timer.cancel() }
        let question: @Sendable (Journal) -> Void = { journal in
            journal.questions.leave(owner)
            guard reply.isAwaited else { return }
            var problem: String = journal.lastProblem
            if let storage = journal.storage, let keeper = journal.keeper {
                do throws(StorageError) { return reply.give(.success(try body(journal, storage, keeper))) } catch {
                    problem = "\(error)"
                }
            }
            reply.give(.failure(.refused(.failed, "the journal can't be read: \(problem)")))
        }
        let result: Result<Value, ClusterError> = await withCheckedContinuation { continuation in
            reply.expect(continuation)
            if self.inbox.post(.question(question)) { return }
            self.questions.leave(owner)
            reply.give(.failure(.shuttingDown))
        }
        return try result.get()
    }
}

/// Counts the questions in the journal's queue. One for old values may read the whole budget, so few of them may wait.
final class WaitingQuestions: Sendable {
    private let counts = Mutex<(rows: Int, versions: Int, owners: [String: Int])>((0, 0, [:]))

    private static let rowsMax: Int = 10_000
    private static let versionsMax: Int = 128
    private static let ownerMax: Int = 16

    /// False if the queue has no room for it.
    func enter(_ owner: String?) -> Bool {
        self.counts.withLock { counts in
            guard let owner else {
                guard counts.rows < Self.rowsMax else { return false }
                counts.rows += 1
                return true
            }
            guard counts.versions < Self.versionsMax, counts.owners[owner] ?? 0 < Self.ownerMax else { return false }
            counts.versions += 1
            counts.owners[owner, default: 0] += 1
            return true
        }
    }

    func leave(_ owner: String?) {
        self.counts.withLock { counts in
            guard let owner else { return counts.rows -= 1 }
            counts.versions -= 1
            counts.owners[owner] = counts.owners[owner].flatMap { $0 > 1 ? $0 - 1 : nil }
        }
    }
}

/// Passes the first result on, and ignores all others.
private final class Reply<Value: Sendable>: Sendable {
    typealias Continuation = CheckedContinuation<Result<Value, ClusterError>, Never>
    private let waiting = Mutex<Continuation?>(nil)

    var isAwaited: Bool { self.waiting.withLock { $0 != nil } }
    func expect(_ continuation: Continuation) { self.waiting.withLock { $0 = continuation } }

    func give(_ value: Result<Value, ClusterError>) {
        let continuation: Continuation? = self.waiting.withLock { waiting in
            defer { waiting = nil }
            return waiting
        }
        continuation?.resume(returning: value)
    }
}
