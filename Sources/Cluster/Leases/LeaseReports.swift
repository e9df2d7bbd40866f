import Units

/// Whether a follower's reports of leases reach the leader. A follower can hear the leader and still be unable to call it, for
/// example behind a firewall. Its agents must then go to other servers before their leases end.
public struct LeaseReports: Sendable {
    /// A lease lasts 10 s. After this time an agent needs up to 2 s to ask again, and its next server 1 s to report.
    private static let timeLimit: Nanoseconds = .seconds(3)
    /// The time alone would also pass while this process stands still.
    private static let fewestRounds: Int = 3

    /// The seconds since the last answer.
    private struct Silence {
        let since: Instant
        var rounds: Int = 0
        /// The rounds in which a report was sent.
        var reports: Int = 0
        var isLogged: Bool = false
    }

    /// The receiver of the last report. A leader gives all agents a full lease when its term begins, so earlier reports
    /// don't count.
    private var receiver: (leader: NodeID, term: Term)?
    private var silence: Silence?

    public init() {}

    public mutating func sent(to leader: NodeID, in term: Term, at now: Instant) {
        if self.receiver.map({ $0 != (leader, term) }) ?? true { (self.receiver, self.silence) = ((leader, term), nil) }
        self.countRound(at: now)
        self.silence?.reports += 1
    }

    /// A late answer counts, too. Otherwise all agents would go to a leader that is slow already.
    public mutating func answered(by leader: NodeID) {
        if self.receiver?.leader == leader { self.silence = nil }
    }

    /// Counts a round in which this server knows no leader. The last one may lead on, and its leases with it.
    public mutating func skipped(at now: Instant) {
        self.countRound(at: now)
        if self.silence?.reports ?? 0 < Self.fewestRounds { self.silence?.reports = 0 }
    }

    private mutating func countRound(at now: Instant) {
        if self.silence == nil { self.silence = Silence(since: now) }
        self.silence?.rounds += 1
    }

    public func isCutOff(from leader: NodeID?, in term: Term, at now: Instant) -> Bool {
        guard let silence = self.silence, let leader, let receiver, receiver == (leader, term) else { return false }
        return silence.rounds >= Self.fewestRounds && now.since(silence.since) >= Self.timeLimit
    }

    /// True once for each time that this server is cut off from a leader that it hears.
    public mutating func takeNews(at now: Instant) -> Bool {
        guard let silence = self.silence, !silence.isLogged, silence.reports >= Self.fewestRounds,
            now.since(silence.since) >= Self.timeLimit
        else { return false }
        self.silence?.isLogged = true
        return true
    }
}
