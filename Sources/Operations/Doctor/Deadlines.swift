import ClusterAPI
import Synchronization
import Units

/// The result of `body`, or nil if it takes longer. Unlike a task group, this does not wait for work that hangs.
public func within<Value: Sendable>(_ time: Nanoseconds, _ body: @escaping @Sendable () async -> Value) async -> Value?
{
    let (results, sink): (AsyncStream<Value>, AsyncStream<Value>.Continuation) = AsyncStream.makeStream()
    let work: Task<Void, Never> = Task { sink.yield(await body()) }
    let alarm: Task<Void, Never> = Task {
        try? await Task.sleep(nanoseconds: time.rawValue)
        sink.finish()
    }
    defer {
        work.cancel()
        alarm.cancel()
    }
    for await result in results { return result }
    return nil
}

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
