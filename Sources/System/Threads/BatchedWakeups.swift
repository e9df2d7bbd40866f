import Glibc
import NIOCore
import Units

/// Collects the work that one thread has for event loops, and wakes each of them once.
///
/// A loop that is woken for the first answer of a batch often takes the processor of the thread that has the others. It
/// then sends one answer, sleeps, and is woken again.
public final class BatchedWakeups {
    private var waiting: [(loop: any EventLoop, tasks: [@Sendable () -> Void])] = []

    /// Leads to the object that gathers on this thread, if there is one.
    private static let key: pthread_key_t = BatchedWakeups.newKey()

    static func newKey() -> pthread_key_t {
        var key = pthread_key_t()
        let result = pthread_key_create(&key, nil)
        invariant(result == 0, "pthread_key_create failed with \(result)")
        return key
    }

    public init() {}

    /// Tasks that `body` passes to `EventLoop.hop` begin after it has returned, in their order. So `body` must not wait for
    /// them. Calls must not be nested.
    public func gather(_ body: () -> Void) {
        pthread_setspecific(Self.key, Unmanaged.passUnretained(self).toOpaque())
        body()
        pthread_setspecific(Self.key, nil)
        self.flush()
    }

    func flush() {
        for (loop, tasks) in self.waiting { loop.execute { for task in tasks { task() } } }
        self.waiting.removeAll(keepingCapacity: true)
    }

    static var ofThisThread: BatchedWakeups? {
        pthread_getspecific(Self.key).map { Unmanaged.fromOpaque($0).takeUnretainedValue() }
    }

    func add(_ task: @escaping @Sendable () -> Void, for loop: any EventLoop) {
        if let place = self.waiting.indices.first(where: { self.waiting[$0].loop === loop }) {
            self.waiting[place].tasks.append(task)
        } else {
            self.waiting.append((loop, [task]))
        }
    }
}

extension EventLoop {
    /// Like `execute`, but the task waits while this thread gathers its wakeups.
    public func hop(_ task: @escaping @Sendable () -> Void) {
        if let wakeups = BatchedWakeups.ofThisThread { wakeups.add(task, for: self) } else { self.execute(task) }
    }
}
