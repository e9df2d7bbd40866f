import Units

/// The leader's count of the agents at each server. It decides who moves to another server, and whose lease goes on although
/// its server is lost.
public struct AgentCensus: Sendable {
    private struct Report {
        var names: [String]
        var newcomers: Set<String>
        let number: UInt64
        let first: Instant
        var last: Instant
    }

    /// The reports, by the address of the server.
    private var reports: [String: Report] = [:]
    /// The agents of lost servers that have not renewed a lease since, with the time of the last report.
    private var lost: [String: Instant] = [:]

    /// When a server has last reported one of `lost`.
    private var lastReturn: Instant = .start
    /// False until `begin`.
    public private(set) var hasBegun: Bool = false

    /// Servers report once a second.
    private static let silence: Nanoseconds = .milliseconds(2500)
    /// Agents move only when all servers have reported for this long, because a new server may stop again.
    private static let steadyTime: Nanoseconds = .seconds(30)
    private static let mostServers: Int = 64

    public init() {}

    /// A new leader does not know where the agents are. Those that have not renewed at a server count as stranded.
    public mutating func begin(with agents: [String], at now: Instant) {
        self.hasBegun = true
        let settled: [String] = self.reports.values.flatMap { Set($0.names).subtracting($0.newcomers) }
        for name in Set(agents).subtracting(settled) { self.lost[name] = now }
    }

    /// - Parameters:
    ///   - newcomers: these stay stranded. An agent that was refused may pause for longer than its lease lasts.
    ///   - server: empty for a learner. No agent moves from or to one.
    public mutating func note(
        _ names: [String], newcomers: Set<String> = [], at server: String, number: UInt64 = 0, now: Instant
    ) {
        guard self.reports[server] != nil || self.reports.count < Self.mostServers else { return }
        // The server has started again before its silence was noticed. Reports can also overtake each other, but only few.
        if let earlier = self.reports[server], number < earlier.number, earlier.number - number > 5 {
            self.lose(earlier)
            self.reports[server] = nil
        }
        if !self.lost.isEmpty {
            for name in names where !newcomers.contains(name) && self.lost.removeValue(forKey: name) != nil {
                self.lastReturn = now
            }
        }
        if server.isEmpty { return }
        self.reports[server] = Report(
            names: names, newcomers: newcomers, number: number, first: self.reports[server]?.first ?? now, last: now)
    }

    /// The grace for agents whose usual one is this. It covers their longest pause between two searches, too.
    public static func grace(atLeast usual: Nanoseconds) -> Nanoseconds {
        max(usual, min(Nanoseconds(6 * usual.rawValue), .seconds(30)))
    }

    /// The agents whose server is lost. They stay so until none has come back for `grace`, and at most four times as long.
    /// Call it once a second.
    public mutating func stranded(at now: Instant, grace: Nanoseconds) -> [String] {
        for (server, report) in self.reports where now.since(report.last) > Self.silence {
            self.reports[server] = nil
            self.lose(report)
        }
        self.lost = self.lost.filter {
            now.since(max($0.value, self.lastReturn)) < grace && now.since($0.value).rawValue < 4 * grace.rawValue
        }
        return self.lost.keys.sorted()
    }

    private mutating func lose(_ report: Report) {
        for name in report.names { self.lost[name] = max(report.last, self.lost[name] ?? .start) }
    }

    /// Nil while the servers have about as many agents, or if this one has too few.
    /// - Returns: the server with the fewest, and how many agents go there in a second.
    public func surplus(of server: String, at now: Instant) -> (target: String, rate: Double)? {
        guard let own = self.reports[server]?.names.count,
            self.reports.values.allSatisfy({ now.since($0.first) >= Self.steadyTime }),
            let least = self.reports.min(by: { ($0.value.names.count, $0.key) < ($1.value.names.count, $1.key) })
        else { return nil }
        let share: Double = Double(self.reports.values.reduce(0) { $0 + $1.names.count }) / Double(self.reports.count)
        let fewest: Int = least.value.names.count
        guard Double(own - fewest) > max(2, share / 8), Double(own) > share else { return nil }
        // An agent counts at both servers for 5 s. At this pace, that sends hardly any too many.
        return (least.key, min(max(min(Double(own) - share, share - Double(fewest)) / 30, 0.1), 100))
    }
}
