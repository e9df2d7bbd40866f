import ClusterAPI
import Synchronization
import Units

/// Work that runs once at a time. Whoever asks meanwhile gets the same result, so many questions cost no more than one.
final class SharedWork<Value: Sendable>: Sendable {
    private let running: Mutex<Task<Value, Never>?> = Mutex(nil)

    func result(of body: @escaping @Sendable () async -> Value) async -> Value {
        let task: Task<Value, Never> = self.running.withLock { running in
            let task: Task<Value, Never> =
                running
                ?? Task {
                    defer { self.running.withLock { $0 = nil } }
                    return await body()
                }
            running = task
            return task
        }
        return await task.value
    }
}

extension Nanoseconds {
    var inMilliseconds: UInt64 { self.rawValue / 1_000_000 }
}

extension SystemClock {
    /// The milliseconds since 1970.
    static var wallMilliseconds: Int64 { Int64(clamping: self.wallTime() / 1_000_000) }

    /// The wall time at which the monotonic clock began, in milliseconds. It changes only when the wall clock is set.
    static var origin: Int64 { self.wallMilliseconds - Int64(clamping: self.now().rawValue / 1_000_000) }
}
