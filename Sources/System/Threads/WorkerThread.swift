import Glibc
import Units

/// Starts a thread with a name that is visible in `top -H`. Blocking work must not run on Swift's cooperative thread pool.
public final class WorkerThread: Sendable {
    private let finished = Inbox<Bool>(limit: 1)

    public init(name: String, _ body: @escaping @Sendable () -> Void) {
        let result: Int32 = Self.detach { [finished = self.finished] in
            Self.setName(name)
            body()
            finished.close()
        }
        invariant(result == 0, "pthread_create failed with \(result)")
    }

    /// Starts a thread that nobody waits for. It has the name of the calling thread.
    /// - Returns: 0, or the system's error number.
    public static func detach(_ body: @escaping @Sendable () -> Void) -> Int32 {
        let start: Unmanaged<ThreadStart> = .passRetained(ThreadStart(body))
        var attributes = pthread_attr_t()
        pthread_attr_init(&attributes)
        pthread_attr_setdetachstate(&attributes, Int32(PTHREAD_CREATE_DETACHED))
        var thread = pthread_t()
        let result = pthread_create(
            &thread, &attributes,
            { argument in
                guard let argument else { return nil }
                Unmanaged<ThreadStart>.fromOpaque(argument).takeRetainedValue().body()
                return nil
            }, start.toOpaque())
        pthread_attr_destroy(&attributes)
        if result != 0 { start.release() }
        return result
    }

    /// Sets the name of the calling thread, up to 15 bytes. Swift can't see glibc's own function for this.
    private static func setName(_ name: String) {
        let file = open("/proc/thread-self/comm", O_WRONLY | O_CLOEXEC)
        guard file >= 0 else { return }
        let bytes = Array(name.utf8.prefix(15))
        _ = bytes.withUnsafeBytes { write(file, $0.baseAddress, $0.count) }
        close(file)
    }

    /// Waits until the thread has ended, or until `timeout` has passed.
    public func join(timeout: Nanoseconds) {
        let slices = max(1, timeout.rawValue / 10_000_000)
        for _ in 0..<slices where self.finished.take(timeout: .milliseconds(10)) == nil { return }
    }
}

private final class ThreadStart: Sendable {
    let body: @Sendable () -> Void
    init(_ body: @escaping @Sendable () -> Void) { self.body = body }
}
