import Synchronization

/// Counts the calls of the services beside this agent.
public final class TrafficTally: Sendable {
    private struct State {
        var total: Traffic = [:]
        var news: Traffic = [:]
    }

    private let state = Mutex(State())
    /// Further pairs are not counted.
    private let most: Int

    public init(most: Int = 20_000) { self.most = most }

    public func add(_ counts: TrafficCounts, to pair: TrafficPair) {
        self.state.withLock { state in
            if state.total[pair] == nil, state.total.count >= self.most { return }
            state.total[pair, default: TrafficCounts()] += counts
            state.news[pair, default: TrafficCounts()] += counts
        }
    }

    /// Everything since the last call.
    public func takeNews() -> Traffic {
        self.state.withLock { state in
            defer { state.news = [:] }
            return state.news
        }
    }

    /// Adds what could not be sent to the next news.
    public func putBack(_ news: Traffic) { self.state.withLock { $0.news.add(news) } }

    public var metrics: [Metric] {
        let total = self.state.withLock { $0.total }.withoutSubsets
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
