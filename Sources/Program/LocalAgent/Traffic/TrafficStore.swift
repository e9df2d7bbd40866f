import FoundationEssentials
import Synchronization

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
            if self.times[now] == nil { self.times = self.times.filter { $0.key + self.count > now } }
            // Changes the sums in place. There may be many, and each agent reports every few seconds.
            self.times[now, default: [:]].add(traffic, upTo: TrafficStore.mostPairs)
        }

        func sum(since second: UInt64) -> Traffic {
            var sum: Traffic = [:]
            for (time, traffic) in self.times where time >= second / self.step { sum.add(traffic) }
            return sum
        }
    }

    private struct State {
        var minutes = Buckets(step: 60, count: 15)
        var hours = Buckets(step: 3600, count: 25)
    }

    /// The content of the file.
    private struct Stored: Codable {
        var minutes: [UInt64: TrafficReport]
        var hours: [UInt64: TrafficReport]
    }

    /// The most pairs for each minute and each hour. Further pairs are not counted.
    private static let mostPairs = 20_000

    private let state = Mutex(State())

    public init() {}

    public var isEmpty: Bool { self.state.withLock { $0.hours.times.isEmpty } }

    /// - Parameter second: since 1970.
    public func record(_ traffic: Traffic, at second: UInt64) {
        if traffic.isEmpty { return }
        self.state.withLock { state in
            state.minutes.record(traffic, at: second)
            state.hours.record(traffic, at: second)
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

    public var stored: [UInt8] {
        let (minutes, hours) = self.state.withLock { ($0.minutes.times, $0.hours.times) }
        let stored = Stored(
            minutes: minutes.mapValues { TrafficReport($0) }, hours: hours.mapValues { TrafficReport($0) })
        return (try? JSONEncoder().encode(stored)).map(Array.init) ?? []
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
