import NIOCore

/// Runs a task's jobs on an event loop. `Task.immediate` with this executor answers a request without a switch of threads if
/// it waits for nothing.
public final class EventLoopExecutor: TaskExecutor {
    private let loop: any EventLoop

    public init(_ loop: any EventLoop) { self.loop = loop }

    public func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        let task: @Sendable () -> Void = { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
        if JobBatch.current?.hold(job, for: self.loop, task) != true { self.loop.hop(task) }
    }
}

extension EventLoop {
    /// Runs `body` after the loop has looked at its sockets. Call this on the loop.
    ///
    /// SwiftNIO polls only when no task is due. So this waits until the queue seems empty, and then sets a short timer.
    public func afterPolling(_ body: @escaping () -> Void) {
        self.assumeIsolated().execute { self.whenIdle(attempts: 16, body) }
    }

    private func whenIdle(attempts: Int, _ body: @escaping () -> Void) {
        let queued: NIODeadline = self.now
        self.assumeIsolated().execute {
            if attempts > 0, self.now - queued > .microseconds(3) { return self.whenIdle(attempts: attempts - 1, body) }
            // The timer must not be due when the loop next looks at its tasks. Without optimization, that takes much longer.
            #if DEBUG
            let pause: TimeAmount = .microseconds(500)
            #else
            let pause: TimeAmount = .microseconds(20)
            #endif
            self.assumeIsolated().scheduleTask(in: pause, body)
        }
    }

    /// Runs `body` immediately if this is already the loop's thread, unless that thread gathers its wakeups.
    public func run(_ body: @escaping @Sendable () -> Void) {
        if self.inEventLoop, BatchedWakeups.ofThisThread == nil { body() } else { self.hop(body) }
    }
}

extension Scheduled where T == Void {
    /// Waits for a timer of an event loop. A task on that loop wakes no other thread, whereas `Task.sleep` wakes two.
    /// - Throws: if the timer or the task is cancelled.
    public func wait() async throws {
        try await withTaskCancellationHandler {
            try await self.futureResult.get()
        } onCancel: {
            self.cancel()
        }
    }
}
