import Units

/// The clock, random numbers and task executor for a server. They are parameters, so that the same code can run in a
/// simulation with virtual time.
public struct ClusterSurroundings: Sendable {
    /// A clock that never goes back.
    public var now: @Sendable () -> Instant
    /// Throws if the task is cancelled before the time is over.
    public var pause: @Sendable (Nanoseconds) async throws -> Void
    /// Pauses for up to a second, see `EverySecond`. Throws like `pause`.
    public var nextSecond: @Sendable () async throws -> Void
    /// Returns a random number from 0 to its argument, inclusive.
    public var random: @Sendable (UInt64) -> UInt64
    /// Runs detached tasks and long computations. Nil to use the process's default executor.
    public var executor: (any TaskExecutor)?

    public init(
        now: @escaping @Sendable () -> Instant, pause: @escaping @Sendable (Nanoseconds) async throws -> Void,
        nextSecond: (@Sendable () async throws -> Void)? = nil, random: @escaping @Sendable (UInt64) -> UInt64,
        executor: (any TaskExecutor)?
    ) {
        self.now = now
        self.pause = pause
        self.nextSecond = nextSecond ?? { try await pause(.seconds(1)) }
        self.random = random
        self.executor = executor
    }

    /// The real clock, random numbers and executor of this process.
    public static let process = ClusterSurroundings(
        now: { SystemClock.now() }, pause: { try await Task.sleep(nanoseconds: $0.rawValue) },
        nextSecond: { try await EverySecond.shared.next() }, random: { UInt64.random(in: 0...$0) }, executor: nil)
}
