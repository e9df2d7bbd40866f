import Glibc
import NIOCore

/// Jobs of one caller that a thread runs in a row. They move on together, so they share the next wake-up, ReadIndex and packet.
///
/// A job may take long. So unlike `BatchedWakeups`, this holds back nothing that another caller could wait for.
public final class JobBatch {
    private var running: UnsafeRawPointer?
    private var wakeups: [() -> Void] = []
    private let returns = BatchedWakeups()

    private static let key: pthread_key_t = BatchedWakeups.newKey()

    /// Nil unless this thread is in `run`.
    public static var current: JobBatch? {
        pthread_getspecific(Self.key).map { Unmanaged.fromOpaque($0).takeUnretainedValue() }
    }

    public init() {}

    public func run(_ job: UnownedJob, on executor: UnownedTaskExecutor) {
        self.running = unsafeBitCast(job, to: UnsafeRawPointer.self)
        pthread_setspecific(Self.key, Unmanaged.passUnretained(self).toOpaque())
        job.runSynchronously(on: executor)
        pthread_setspecific(Self.key, nil)
    }

    /// Puts off the wake-up of a thread until `end`. Others must still be able to wake that thread.
    public func atEnd(_ wake: @escaping () -> Void) { self.wakeups.append(wake) }

    /// Lets the jobs go on. The batch is then empty again.
    public func end() {
        for wake in self.wakeups { wake() }
        self.wakeups.removeAll(keepingCapacity: true)
        self.returns.flush()
    }

    /// False unless the job belongs to the running task, which returns to its event loop. The runtime gives a task one job for life.
    func hold(_ job: UnownedJob, for loop: any EventLoop, _ task: @escaping @Sendable () -> Void) -> Bool {
        guard unsafeBitCast(job, to: UnsafeRawPointer.self) == self.running else { return false }
        self.returns.add(task, for: loop)
        return true
    }
}
