import ClusterAPI
import Threads
import Units

/// A thread for blocking calls (files, SQLite). They run one at a time, in order.
public final class BlockingThread: Sendable {
    private let inbox: Inbox<@Sendable () -> Void>
    private let thread: WorkerThread
    /// Finishes after the last call.
    private let end: AsyncStream<Void>

    /// `limit`: the number of waiting calls. Further calls are refused.
    public init(name: String, limit: Int = 8192) {
        let inbox = Inbox<@Sendable () -> Void>(limit: limit)
        self.inbox = inbox
        let (end, ending): (AsyncStream<Void>, AsyncStream<Void>.Continuation) = AsyncStream.makeStream()
        self.end = end
        self.thread = WorkerThread(name: name) {
            while let bodies = inbox.take(timeout: .seconds(3600)) {
                for body in bodies { body() }
            }
            ending.finish()
        }
    }

    deinit { self.inbox.close() }

    /// Runs `body` on the thread, and throws its errors. Throws `ClusterError.overloaded` if too many calls wait, and
    /// `.shuttingDown` after `close`.
    public func run<Value: Sendable>(_ body: @escaping @Sendable () throws -> Value) async throws -> Value {
        try await withCheckedThrowingContinuation { continuation in
            let refusal: ClusterError? = self.post { continuation.resume(with: Result { try body() }) }
            if let refusal { continuation.resume(throwing: refusal) }
        }
    }

    /// Queues `body` before it returns. A task that calls `run` might come after `close`.
    /// - Returns: why the call is refused, or nil.
    public func post(_ body: @escaping @Sendable () -> Void) -> ClusterError? {
        if self.inbox.post(body) { return nil }
        return self.inbox.isClosed ? .shuttingDown : .overloaded(leaderOnly: false)
    }

    /// Earlier calls are still run. Later calls are refused.
    public func close() { self.inbox.close() }

    /// Closes the queue, and waits for the earlier calls.
    public func drain() async {
        self.close()
        // The task keeps a cancelled caller waiting.
        await Task { for await _ in self.end {} }.value
    }
}
