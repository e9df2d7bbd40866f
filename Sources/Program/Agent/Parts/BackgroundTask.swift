import Synchronization

/// The task of a part, from its start to its stop.
final class BackgroundTask: Sendable {
    private let task: Mutex<Task<Void, Never>?> = Mutex(nil)

    func start(_ work: @escaping @Sendable () async -> Void) { self.task.withLock { $0 = Task { await work() } } }

    func cancel() { self.task.withLock { $0 }?.cancel() }

    /// Returns when the task has ended.
    func wait() async { await self.task.withLock { $0 }?.value }

    func cancelAndWait() async {
        self.cancel()
        await self.wait()
    }
}
