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
