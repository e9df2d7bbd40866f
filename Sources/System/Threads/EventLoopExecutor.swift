import NIOCore

/// Runs a task's jobs on an event loop. `Task.immediate` with this executor answers a request without a switch of threads if
/// it waits for nothing.
public final class EventLoopExecutor: TaskExecutor {
    private let loop: any EventLoop

    public init(_ loop: any EventLoop) { self.loop = loop }

    public func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        self.loop.execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
}

extension EventLoop {
    /// Runs `body` immediately if this is already the loop's thread.
    public func run(_ body: @escaping @Sendable () -> Void) {
        if self.inEventLoop { body() } else { self.hop(body) }
    }
}
