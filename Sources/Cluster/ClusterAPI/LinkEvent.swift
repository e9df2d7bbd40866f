import Registry
import Units

/// A change of a client agent's link to the servers.
public enum LinkEvent: Sendable, Equatable {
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
public struct HistoryPosition: Sendable, Equatable {
    /// Nil if no server has told it.
    public var history: HistoryID?
    public var applied: LogIndex

    public init(history: HistoryID? = nil, applied: LogIndex = .zero) {
        self.history = history
        self.applied = applied
    }
}

/// The server in use has renewed the lease.
public struct LeaseRenewal: Sendable, Equatable {
    /// The time at which the request was sent. The answer may have been delayed.
    public var sent: Instant
    /// How old the server's own state may have been.
    public var serverContact: Nanoseconds
    /// Nil if the server belongs to another datacenter.
    public var position: HistoryPosition?
    /// How much later the next renewal comes than in a small cluster.
    public var extraTime: Nanoseconds
    /// See `FarCatalogs.viewAges`.
    public var farAges: [String: UInt64]

    public init(
        sent: Instant, serverContact: Nanoseconds, position: HistoryPosition?, extraTime: Nanoseconds = .zero,
        farAges: [String: UInt64] = [:]
    ) {
        self.farAges = farAges
        self.extraTime = extraTime
        self.sent = sent
        self.serverContact = serverContact
        self.position = position
    }
}
