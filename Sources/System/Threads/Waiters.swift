import Synchronization
import Units

/// Tasks that wait until something changes. Clients cause these waits, so their number has a limit.
public final class Waiters: Sendable {
    private struct State {
        var waiting: [UInt64: CheckedContinuation<Void, Never>] = [:]
        var last: UInt64 = 0
    }

    private let state = Mutex(State())
    private let most: Int

    public init(atMost most: Int) { self.most = most }

    /// Returns after `wakeAll`, when the time is over, or when the task is cancelled. With too many waiters it returns after
    /// a second at the latest.
    ///
    /// It runs on the caller's actor. So a change after the caller's last check wakes it.
    /// - Parameter pause: sleeps.
    public func wait(
        _ time: Nanoseconds, isolation: isolated (any Actor)? = #isolation,
        pause: @escaping @Sendable (Nanoseconds) async throws -> Void
    ) async {
        let id = self.state.withLock { state -> UInt64? in
            if state.waiting.count >= self.most { return nil }
            state.last += 1
            return state.last
        }
        guard let id else {
            try? await pause(min(time, .seconds(1)))
            return
        }
        var timer: Task<Void, Never>?
        await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                self.state.withLock { $0.waiting[id] = continuation }
                timer = Task {
                    try? await pause(time)
                    self.end(id)
                }
                // Otherwise a cancellation before this point would wake nobody.
                if Task.isCancelled { self.end(id) }
            }
        } onCancel: {
            self.end(id)
        }
        timer?.cancel()
    }

    private func end(_ id: UInt64) { self.state.withLock { $0.waiting.removeValue(forKey: id) }?.resume() }

    public func wakeAll() {
        let waiting = self.state.withLock { state in
            defer { state.waiting = [:] }
            return state.waiting
        }
        for waiter in waiting.values { waiter.resume() }
    }
}
