import Units

/// What the shell of a `DialCore` must do, in the order in which the core returns it.
public enum DialDirective: Sendable, Equatable {
    /// Do the job at its start time, and pass its outcome to `DialCore.finish`.
    case start(DialJob)
    /// Cancel the job if it still runs. Each job gets this once.
    case stop(DialJob)
    /// Close all connections to the address. This ends the requests that wait there.
    case disconnect(String)
}

public struct DialJob: Sendable, Equatable {
    public enum Kind: Sendable {
        /// Asks whether the server is there. It ends as `answered` or `failed`, within the timeout.
        case probe
        /// Exchanges rows with a peer until that has `failed`.
        case converse
        /// Asks a peer's quorum whether it has recorded a deletion. It ends as `inquired`, within the timeout.
        case inquire
        /// Stores that the peer has deleted the peering.
        case end
    }

    public let id: Int
    public let kind: Kind
    public let address: String
    public let start: Instant
}

public enum DialOutcome<Answer: Sendable>: Sendable {
    case answered(Answer, Standing)
    case failed(DialFailure)
    /// Nil if no quorum has said it.
    case inquired(isDeleted: Bool?)
    case done
}

/// What a far server says of itself, the best first. The leader answers a linearizable request soonest.
public enum Standing: Sendable, Comparable { case leader, follower, leaderless }

public struct DialFailure: Error, Sendable, Equatable, CustomStringConvertible {
    /// A later kind tells an operator more than an earlier one.
    public enum Kind: Sendable, Comparable, CaseIterable {
        /// No connection was made, or it broke.
        case unreachable
        /// A request was sent, and got no response in time.
        case timedOut
        /// A server runs, but can't serve now.
        case declined
        /// One side does not accept the other's key, cluster or name.
        case refused
        /// The right cluster has no record of this one. It may be waiting for its backup.
        case disowned
    }

    public let kind: Kind
    public let text: String

    public init(_ kind: Kind, _ text: String) { (self.kind, self.text) = (kind, text) }

    public var description: String { self.text }
}
