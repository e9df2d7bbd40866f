import Registry
import Units

/// A change of a client agent's link to the servers.
package enum LinkEvent: Sendable, Equatable {
    /// The server at this address is in use now. It has caught up with the leader. If there is no such server, it is one that
    /// has all which the agent had seen at its last lease.
    case using(String)
    case renewed(LeaseRenewal)
    /// No server is in use. Usually another one takes over within moments.
    case lost
    /// No server has been in use for a while. Requests should not wait for one.
    case away
    /// The servers have another history. All that the agent knows of the cluster may be wrong, and its indexes mean nothing.
    case newHistory
}

/// A point in the past of a cluster.
package struct HistoryPosition: Sendable, Equatable {
    /// Nil if no server has told it.
    package var history: HistoryID?
    package var applied: LogIndex

    package init(history: HistoryID? = nil, applied: LogIndex = .zero) {
        self.history = history
        self.applied = applied
    }
}

/// The server in use has renewed the lease.
package struct LeaseRenewal: Sendable, Equatable {
    /// The time at which the request was sent. The answer may have been delayed.
    package var sent: Instant
    /// How old the server's own state may have been.
    package var serverContact: Nanoseconds
    /// Nil if the server has an older version, which does not say it.
    package var position: HistoryPosition?
    /// How much later the next renewal comes than in a small cluster.
    package var extraTime: Nanoseconds

    package init(sent: Instant, serverContact: Nanoseconds, position: HistoryPosition?, extraTime: Nanoseconds = .zero)
    {
        self.extraTime = extraTime
        self.sent = sent
        self.serverContact = serverContact
        self.position = position
    }
}
