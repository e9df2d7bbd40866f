import ClusterAPI
import Threads
import Units

/// A thread for blocking calls (files, SQLite). They run one at a time, in order.
public final class BlockingThread: Sendable {
    private let inbox: Inbox<@Sendable () -> Void>
    private let thread: WorkerThread

    /// `limit`: the number of waiting calls. Further calls are refused.
    public init(name: String, limit: Int = 8192) {
        let inbox = Inbox<@Sendable () -> Void>(limit: limit)
        self.inbox = inbox
        self.thread = WorkerThread(name: name) {
            while let bodies = inbox.take(timeout: .seconds(3600)) {
                for body in bodies { body() }
            }
        }
    }

    deinit { self.inbox.close() }

    /// Runs `body` on the thread, and throws its errors. Throws `ClusterError.overloaded` if too many calls wait, and
    /// `.shuttingDown` after `close`.
    public func run<Value: Sendable>(_ body: @escaping @Sendable () throws -> Value) async throws -> Value {
        try await withCheckedThrowingContinuation { continuation in
            let taken = self.inbox.post { continuation.resume(with: Result { try body() }) }
            if !taken {
                let error: ClusterError = self.inbox.isClosed ? .shuttingDown : .overloaded(leaderOnly: false)
                continuation.resume(throwing: error)
            }
        }
    }

    /// Earlier calls are still run. Later calls are refused.
    public func close() { self.inbox.close() }
}
