import Fairness
import NIOPosix
import Synchronization
import Threads

/// Notifies a waiting request that its connection no longer needs a late answer. Only one request at a time uses it,
/// because HTTP/1.1 answers in order.
public final class ConnectionSignal: Sendable {
    public enum Ending: Sendable {
        /// The client closed its side.
        case closed
        /// This server is shutting down, so answer with the current data.
        case draining
    }

    private struct State {
        var ending: Ending?
        var cancel: (@Sendable () -> Void)?
    }

    private let state = Mutex(State())

    public var ending: Ending? { self.state.withLock { $0.ending } }

    /// The first ending counts, except that `closed` replaces `draining`.
    func end(_ ending: Ending) {
        let cancel = self.state.withLock { state in
            if state.ending != .closed { state.ending = ending }
            defer { state.cancel = nil }
            return state.cancel
        }
        cancel?()
    }

    /// Calls `cancel` when the connection ends, or immediately if it has already ended. Nil removes the callback.
    func whenEnded(_ cancel: (@Sendable () -> Void)?) {
        let isOver = self.state.withLock { state in
            state.cancel = state.ending == nil ? cancel : nil
            return state.ending != nil
        }
        if isOver { cancel?() }
    }

    /// Runs `operation` in a task that is cancelled when the connection ends or the caller is cancelled.
    /// - Parameters:
    ///   - endsEarly: false to let the operation finish when the server is shutting down.
    ///   - request: is charged for an operation that does more than wait.
    public func run<Value: Sendable>(
        endsEarly: Bool = true, charging request: APIRequest? = nil, _ operation: @escaping @Sendable () async -> Value
    ) async -> Value {
        // A caller on an event loop would pay two switches of threads for a wait.
        var executor: (any TaskExecutor)?
        if let loop = MultiThreadedEventLoopGroup.currentEventLoop {
            if let request { executor = LoopStay(request.lane, on: loop) } else { executor = EventLoopExecutor(loop) }
        }
        let task: Task<Value, Never> = Task(executorPreference: executor) { await operation() }
        let cancel: @Sendable () -> Void = { if endsEarly || self.ending == .closed { task.cancel() } }
        let over = self.state.withLock { state in
            if state.ending == nil { state.cancel = cancel }
            return state.ending != nil
        }
        if over { cancel() }
        let value = await withTaskCancellationHandler {
            await task.value
        } onCancel: {
            task.cancel()
        }
        self.state.withLock { $0.cancel = nil }
        return value
    }
}
