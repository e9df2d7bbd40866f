import Units

/// Whether a follower's reports of leases reach the leader. A follower can hear the leader and still be unable to call it, for
/// example behind a firewall. Its agents must then go to other servers before their leases end.
public struct LeaseReports: Sendable {
    /// A lease lasts 10 s. After this time an agent needs up to 2 s to ask again, and its next server 1 s to report.
    private static let timeLimit: Nanoseconds = .seconds(3)
    /// The time alone would also pass while this process stands still.
    private static let fewestReports: Int = 3

    /// The reports since the last answer.
    private struct Silence {
        let leader: NodeID
        let since: Instant
        var reports: Int = 0
        var isLogged: Bool = false
    }

    private var silence: Silence?

    public init() {}

    public mutating func sent(to leader: NodeID, at now: Instant) {
        if self.silence?.leader != leader { self.silence = Silence(leader: leader, since: now) }
        self.silence?.reports += 1
    }

    /// A late answer counts, too. Otherwise all agents would go to a leader that is slow already.
    public mutating func answered(by leader: NodeID) {
        if self.silence?.leader == leader { self.silence = nil }
    }

    /// This server knows no leader. A long silence still counts if the same leader is heard again, because its leases ran on.
    public mutating func leaderLost() {
        if self.silence?.reports ?? 0 < Self.fewestReports { self.silence = nil }
    }

    /// A new leader gives all agents a full lease, so reports to the one before don't count.
    public func isCutOff(from leader: NodeID?, at now: Instant) -> Bool {
        guard let silence = self.silence, silence.leader == leader else { return false }
        return silence.reports >= Self.fewestReports && now.since(silence.since) >= Self.timeLimit
    }

    /// True once for each time that this server is cut off.
    public mutating func takeNews(of leader: NodeID, at now: Instant) -> Bool {
        guard self.isCutOff(from: leader, at: now), self.silence?.isLogged == false else { return false }
        self.silence?.isLogged = true
        return true
    }
}
