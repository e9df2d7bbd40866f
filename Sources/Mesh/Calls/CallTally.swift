import CallRecord
import ClusterAPI
import LocalAgent
import Synchronization
import Units

/// Collects what the proxies beside this agent count: for the leader, and for the agent's metrics.
public final class CallTally: Sendable {
    private struct Series {
        var counts: CallCounts = .init()
        var lastCall: UInt64
        /// The last one that has counted it.
        var proxy: String?
    }

    private struct Proxy {
        var underWay: CallsUnderWay
        var namesCallers: Bool
        var services: Set<String>
        /// Nil while its stream is open.
        var expires: UInt64?
    }

    private struct State {
        var outbox: CallOutbox = .init(run: .random(in: 0...UInt64.max))
        /// The pairs have no subset, and no places.
        var series: [CallPair: Series] = [:]
        var proxies: [String: Proxy] = [:]
        var hasFailures: Bool = false
        /// The ids of the last reports of built-in proxies.
        var taken: RecentTable<UInt64, Bool> = RecentTable(limit: 8_192)

        /// The proxy may have calls that it will never report.
        mutating func noteStop(of proxy: Proxy, at now: UInt64) {
            var stops: CallTable = .init()
            for service in proxy.services { stops.add(CallCounts(), to: CallPair(stopOf: service), at: now) }
            self.outbox.add(stops)
        }

        mutating func remove(_ id: String, at now: UInt64) {
            if let proxy = self.proxies.removeValue(forKey: id) { self.noteStop(of: proxy, at: now) }
        }
    }

    /// A series ends after this time without a call, in seconds.
    private static let longestPause: UInt64 = 86_400
    /// The series of a caller without a proxy stays for this time after its last call, so that its last value is scraped.
    private static let grace: UInt64 = 300

    private let state: Mutex<State> = Mutex(State())
    private let now: @Sendable () -> UInt64

    /// - Parameter now: a steady clock, in seconds.
    public init(now: @escaping @Sendable () -> UInt64 = { SystemClock.now().rawValue / 1_000_000_000 }) {
        self.now = now
    }

    /// - Parameters:
    ///   - calls: its times don't matter.
    ///   - pooled: the new connections that carry requests. Only the metrics count them.
    ///   - proxy: nil if it has no registration.
    ///   - isStreamed: true if `end` follows. Otherwise the proxy counts as silent after 30 s.
    public func add(
        _ calls: ProxyCalls, pooled: CallTable = CallTable(), by proxy: String?, namesCallers: Bool = true,
        isStreamed: Bool
    ) {
        let now: UInt64 = self.now()
        var news: CallTable = .init()
        for (pair, row) in calls.news.all { news.add(row.counts, to: pair, at: now) }
        self.state.withLock { state in
            if calls.id != 0 {
                if state.taken[calls.id] != nil { return }
                state.taken[calls.id] = true
            }
            state.outbox.add(news)
            for (pair, row) in calls.news.all + pooled.all {
                let counts: CallCounts = row.counts
                if counts.sentInVain | counts[.refused] | counts[.denied] != 0 { state.hasFailures = true }
                // A series has only names, and a service of ours may have the name of a peer's.
                guard pair.isPlain || counts.sent > 0 && CallPair.peer(at: pair.destinationPlace) == nil else {
                    continue
                }
                let whole: CallPair = .init(source: pair.source, destination: pair.destination)
                state.series.makeRoom(for: whole, within: CallTable.pairsMax) { $0.lastCall }
                state.series[whole, default: Series(lastCall: now)].counts += counts
                state.series[whole]?.lastCall = now
                state.series[whole]?.proxy = pair.isPlain ? nil : proxy
            }
            guard let proxy else { return }
            state.proxies[proxy] = Proxy(
                underWay: calls.underWay, namesCallers: namesCallers, services: calls.services,
                expires: isStreamed ? nil : now + 30)
        }
    }

    /// The stream of a proxy's reports has ended.
    public func end(_ proxy: String) { self.state.withLock { $0.remove(proxy, at: self.now()) } }

    /// False after `end`, which may belong to an earlier stream.
    public func hears(_ proxy: String) -> Bool { self.state.withLock { $0.proxies[proxy] != nil } }

    /// True if the next report should come sooner.
    public var hasFailures: Bool {
        self.state.withLock { $0.hasFailures || $0.proxies.values.contains { !$0.underWay.stuck.isEmpty } }
    }

    /// Sends the news, and what the leader lacks of earlier reports.
    public func report(isLast: Bool = false, by send: (CallReport) async -> CallReport.Receipt?) async {
        if isLast {
            // They may run on without an agent.
            self.state.withLock { state in
                for proxy in state.proxies.values { state.noteStop(of: proxy, at: self.now()) }
            }
        }
        for round in 0..<16 {
            guard var report = self.nextReport(isFirst: round == 0) else { return }
            report.isLast = isLast
            let receipt: CallReport.Receipt? = await send(report)
            let isDone: Bool = self.state.withLock { state in
                state.outbox.received(receipt, at: self.now())
                return !state.outbox.isBehind
            }
            if isDone { return }
        }
    }

    /// Nil if this node has nothing to do with the mesh.
    private func nextReport(isFirst: Bool) -> CallReport? {
        let now: UInt64 = self.now()
        return self.state.withLock { state in
            for (id, proxy) in state.proxies where proxy.expires ?? .max <= now { state.remove(id, at: now) }
            for (pair, series) in state.series {
                let isRunning: Bool = series.proxy.map { state.proxies[$0] != nil } ?? false
                if now >= series.lastCall + (isRunning ? Self.longestPause : Self.grace) { state.series[pair] = nil }
            }
            if state.proxies.isEmpty, state.outbox.isEmpty { return nil }
            var (underWay, seen): (CallsUnderWay, CallTable) = (CallsUnderWay(), CallTable())
            for proxy in state.proxies.values {
                underWay.open.add(proxy.underWay.open)
                if isFirst { underWay.stuck.add(proxy.underWay.stuck) }
            }
            underWay.open.bound()
            for (pair, _) in underWay.open.all where isFirst { seen.add(CallCounts(), to: pair, at: now) }
            state.outbox.add(seen)
            state.hasFailures = false
            var report: CallReport = state.outbox.report(at: now)
            (report.underWay, report.proxies) = (underWay, state.proxies.mapValues(\.namesCallers))
            return report
        }
    }

    // MARK: - Metrics

    /// The services whose plain connections were in use in the last 5 minutes, in order.
    public var plainDestinations: [String] {
        let now: UInt64 = self.now()
        return self.state.withLock { $0.series }.filter { $0.key.isPlain && now < $0.value.lastCall + Self.grace }
            .keys.map(\.destination).sorted()
    }

    public var metrics: [Metric] {
        let ordered: [(key: CallPair, value: Series)] = self.state.withLock { $0.series }.filter { !$0.key.isPlain }
            .sorted { $0.key < $1.key }
        let kinds: [(String, (CallCounts) -> UInt64)] = [
            ("requests", { $0[.requests] }), ("failures", { $0[.requests] > 0 ? $0.sentInVain : 0 }),
            ("refusals", { $0[.refused] }), ("connections", { $0[.connections] }),
        ]
        return kinds.flatMap { name, value in
            ordered.map { pair, series in
                var metric = Metric(kind: .counter, name: "serai.mesh.\(name)", value: Double(value(series.counts)))
                metric.labels = [.init("source", pair.source), .init("destination", pair.destination)]
                return metric
            }
        }
    }
}
