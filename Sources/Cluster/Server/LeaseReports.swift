import Units

/// Whether a follower's reports of leases reach the leader. A follower can hear the leader and still be unable to call it, for
/// example behind a firewall. Its agents must then go to other servers before their leases end.
package struct LeaseReports: Sendable {
    /// A lease lasts 10 s. After this time an agent needs up to 2 s to ask again, and its next server 1 s to report.
    private static let patience: Nanoseconds = .seconds(3)

    private var failure: (leader: NodeID, since: Instant, isLogged: Bool)?

    package init() {}

    /// - Parameter began: when the report was sent.
    package mutating func sent(to leader: NodeID, at began: Instant, isAnswered: Bool) {
        if isAnswered {
            self.failure = nil
        } else if self.failure?.leader != leader {
            self.failure = (leader, began, false)
        }
    }

    /// A new leader gives all agents a full lease, so failures with the one before don't count.
    package func isCutOff(from leader: NodeID?, at now: Instant) -> Bool {
        guard let failure = self.failure, failure.leader == leader else { return false }
        return now.since(failure.since) >= Self.patience
    }

    /// True once for each time that this server is cut off.
    package mutating func takeNews(of leader: NodeID, at now: Instant) -> Bool {
        guard self.isCutOff(from: leader, at: now), self.failure?.isLogged == false else { return false }
        self.failure?.isLogged = true
        return true
    }
}
