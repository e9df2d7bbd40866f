import Synchronization
import Units

/// Counts the calls of the services beside this agent.
public final class TrafficTally: Sendable {
    private struct Series {
        var counts: TrafficCounts = .init()
        var lastCall: Instant
    }

    private struct State {
        /// The pairs have no subset.
        var total: [TrafficPair: Series] = [:]
        var news: Traffic = [:]
    }

    /// A series ends after this time without a call.
    private static let longestPause: Nanoseconds = .seconds(86_400)
    /// The series of a caller without a proxy stays for this time after its last call, so that its last value is scraped.
    private static let grace: Nanoseconds = .seconds(300)

    private let state = Mutex(State())
    /// The limit for the pairs with series, and for those in the news.
    private let most: Int

    public init(most: Int = 20_000) { self.most = most }

    public func add(_ counts: TrafficCounts, to pair: TrafficPair, at now: Instant) {
        let whole: TrafficPair = .init(source: pair.source, destination: pair.destination)
        self.state.withLock { state in
            state.total.makeRoom(for: whole, within: self.most) { $0.lastCall }
            state.total[whole, default: Series(lastCall: now)].counts += counts
            state.total[whole]?.lastCall = now
            state.news.add([pair: counts], upTo: self.most)
        }
    }

    /// - Parameter callers: the services that have a proxy here, in lower case.
    public func endIdleSeries(callers: Set<String>, at now: Instant) {
        self.state.withLock { state in
            state.total = state.total.filter { pair, series in
                now.since(series.lastCall) < (callers.contains(pair.source) ? Self.longestPause : Self.grace)
            }
        }
    }

    /// The services whose plain connections were in use in the last 5 minutes, in order.
    public func plainDestinations(at now: Instant) -> [String] {
        let recent: [TrafficPair: Series] = self.state.withLock { state in
            state.total.filter { $0.key.isPlain && now < $0.value.lastCall + Self.grace }
        }
        return recent.keys.map(\.destination).sorted()
    }

    /// Everything since the last call.
    public func takeNews() -> Traffic {
        self.state.withLock { state in
            defer { state.news = [:] }
            return state.news
        }
    }

    /// Adds what could not be sent to the next news.
    public func putBack(_ news: Traffic) { self.state.withLock { $0.news.add(news, upTo: self.most) } }

    public var metrics: [Metric] {
        let total: Traffic = self.state.withLock { $0.total.mapValues(\.counts) }.filter { !$0.key.isPlain }
        let kinds: [(String, KeyPath<TrafficCounts, UInt64>)] = [
            ("requests", \.requests), ("failures", \.failures), ("refusals", \.refusals),
            ("connections", \.connections),
        ]
        let ordered = total.sorted { ($0.key.source, $0.key.destination) < ($1.key.source, $1.key.destination) }
        return kinds.flatMap { name, path in
            ordered.map { pair, counts in
                var metric = Metric(
                    kind: .counter, name: "serai.mesh.\(name)", value: Double(counts[keyPath: path]))
                metric.labels = [.init("source", pair.source), .init("destination", pair.destination)]
                return metric
            }
        }
    }
}
