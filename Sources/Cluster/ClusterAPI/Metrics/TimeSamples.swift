import Synchronization
import Units

/// Collects the durations of an operation since the start, for metrics.
public final class TimeSamples: Sendable {
    /// All times are in milliseconds. Everything except the quantiles covers the time since the start.
    public struct Summary: Sendable, Equatable {
        public private(set) var count: UInt64 = 0
        public private(set) var sum = 0.0
        public private(set) var least = 0.0
        public private(set) var most = 0.0
        private var sumOfSquares = 0.0
        fileprivate var recent = TimeBuckets()

        public init() {}

        public var mean: Double { self.count == 0 ? 0 : self.sum / Double(self.count) }
        /// The sample standard deviation. 0 for fewer than two values.
        public var deviation: Double {
            guard self.count > 1 else { return 0 }
            let count = Double(self.count)
            return max(0, (self.sumOfSquares - self.sum * self.sum / count) / (count - 1)).squareRoot()
        }

        /// A quantile over the last minute, with an error of at most one sixteenth; `share` is from 0 to 1. It always
        /// covers at least the last 30 s. NaN without any values, as in Consul.
        public func quantile(_ share: Double) -> Double {
            guard let time = self.recent.quantile(share) else { return .nan }
            return min(max(Double(time.rawValue) / 1_000_000, self.least), self.most)
        }

        fileprivate mutating func add(milliseconds: Double) {
            self.least = self.count == 0 ? milliseconds : min(self.least, milliseconds)
            self.most = max(self.most, milliseconds)
            self.count += 1
            self.sum += milliseconds
            self.sumOfSquares += milliseconds * milliseconds
        }

        /// Adds the times of another summary.
        mutating func add(_ other: Summary) {
            guard other.count > 0 else { return }
            self.least = self.count == 0 ? other.least : min(self.least, other.least)
            self.most = max(self.most, other.most)
            self.count += other.count
            self.sum += other.sum
            self.sumOfSquares += other.sumOfSquares
            self.recent.add(other.recent)
        }
    }

    private struct State {
        static let halfMinute = Nanoseconds.seconds(30)

        /// The summary, without the quantiles.
        var total = Summary()
        /// The current half minute, which ends at `turnsAt`, and the one before it.
        var current = TimeBuckets()
        var previous = TimeBuckets()
        var turnsAt = Instant.start

        mutating func turn(at now: Instant) {
            guard now >= self.turnsAt else { return }
            let next = self.turnsAt + Self.halfMinute
            swap(&self.current, &self.previous)
            self.current.clear()
            if now >= next { self.previous.clear() }
            self.turnsAt = now < next ? next : now + Self.halfMinute
        }
    }

    private let state = Mutex(State())

    public init() {}

    public var summary: Summary { self.summary(at: SystemClock.now()) }

    public func summary(at now: Instant) -> Summary {
        self.state.withLock { state in
            state.turn(at: now)
            var summary = state.total
            summary.recent.add(state.current)
            summary.recent.add(state.previous)
            return summary
        }
    }

    /// Adds an operation that began and ended at these times.
    public func add(since began: Instant, until now: Instant) { self.add(now.since(began), at: now) }

    public func add(_ time: Nanoseconds, at now: Instant) {
        self.state.withLock { state in
            state.turn(at: now)
            state.total.add(milliseconds: Double(time.rawValue) / 1_000_000)
            state.current.add(time)
        }
    }
}
