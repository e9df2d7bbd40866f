import FoundationEssentials
import Synchronization
import Units

/// The traffic that agents have reported to a server: of the last minutes in minutes, and of the last day in hours.
public final class TrafficStore: Sendable {
    private struct Buckets {
        /// The length of a step, in seconds.
        let step: UInt64
        let count: UInt64
        /// The traffic, by the number of steps since 1970.
        var times: [UInt64: Traffic] = [:]

        mutating func record(_ traffic: Traffic, at second: UInt64) {
            let now = second / self.step
            if self.times[now] == nil { self.expire(at: second) }
            // Changes the sums in place. There may be many, and each agent reports every few seconds.
            self.times[now, default: [:]].add(traffic, upTo: TrafficStore.mostPairs)
        }

        mutating func expire(at second: UInt64) {
            self.times = self.times.filter { $0.key + self.count > second / self.step }
        }

        var rows: Int { self.times.values.reduce(0) { $0 + $1.count } }

        func sum(since second: UInt64) -> Traffic {
            var sum: Traffic = [:]
            for (time, traffic) in self.times where time >= second / self.step { sum.add(traffic) }
            return sum
        }
    }

    private struct State {
        var minutes = Buckets(step: 60, count: 15)
        var hours = Buckets(step: 3600, count: 25)
        /// True if the file lacks a change.
        var isUnsaved: Bool = false

        var rows: Int { self.minutes.rows + self.hours.rows }
    }

    /// The content of the file.
    private struct Stored: Codable {
        var minutes: [UInt64: TrafficReport]
        var hours: [UInt64: TrafficReport]
    }

    /// The most pairs for each minute and each hour. Those with the fewest calls give way.
    private static let mostPairs = 20_000

    private let state = Mutex(State())

    public init() {}

    /// - Parameter second: since 1970.
    public func record(_ traffic: Traffic, at second: UInt64) {
        if traffic.isEmpty { return }
        self.state.withLock { state in
            state.minutes.record(traffic, at: second)
            state.hours.record(traffic, at: second)
            state.isUnsaved = true
        }
    }

    /// Forgets the minutes and hours that are too old to be asked for.
    public func expire(at second: UInt64) {
        self.state.withLock { state in
            let before: Int = state.rows
            state.minutes.expire(at: second)
            state.hours.expire(at: second)
            if state.rows != before { state.isUnsaved = true }
        }
    }

    /// The traffic of the last `seconds`, rounded up to minutes, or to hours if these are more than 14 minutes.
    public func traffic(ofLast seconds: UInt64, at now: UInt64) -> Traffic {
        self.state.withLock { state in
            let buckets = seconds <= 14 * 60 ? state.minutes : state.hours
            return buckets.sum(since: now - min(now, seconds))
        }
    }

    // MARK: - The file

    /// The time between two saves. It is five minutes up to 30,000 rows, and grows with them to an hour.
    public var savingPause: Nanoseconds { .seconds(UInt64(min(3600, max(300, self.state.withLock { $0.rows } / 100)))) }

    /// Passes the content of the file to `write`, unless the file has it already.
    public func save(_ write: ([UInt8]) throws -> Void) throws {
        let state: State = self.state.withLock { state in
            defer { state.isUnsaved = false }
            return state
        }
        guard state.isUnsaved else { return }
        let stored = Stored(
            minutes: state.minutes.times.mapValues { TrafficReport($0) },
            hours: state.hours.times.mapValues { TrafficReport($0) })
        do {
            try write(Array(try JSONEncoder().encode(stored)))
        } catch {
            self.state.withLock { $0.isUnsaved = true }
            throw error
        }
    }

    /// Returns false for bytes that can't be read.
    public func restore(_ bytes: [UInt8]) -> Bool {
        guard let stored = try? JSONDecoder().decode(Stored.self, from: Data(bytes)) else { return false }
        self.state.withLock { state in
            state.minutes.times = stored.minutes.mapValues(\.traffic)
            state.hours.times = stored.hours.mapValues(\.traffic)
        }
        return true
    }
}
