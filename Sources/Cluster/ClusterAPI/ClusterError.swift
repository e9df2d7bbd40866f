import Units

public enum ClusterError: Error, Sendable, Equatable {
    /// No leader was found within the hold time of 7 s, or this server is stopping: HTTP 500 `No cluster leader`.
    case noLeader
    /// A client agent can't reach any server: HTTP 500 `No known Consul servers`.
    case noServers
    /// A client agent reaches a server, but one of them does not accept the other: HTTP 500 with this text.
    case notAccepted(String)
    /// Nothing was done, and a later attempt may succeed: HTTP 503 with this text.
    case unavailable(String)
    /// The request may have been applied or not. Its deadline passed, or the connection broke too late for a retry.
    case outcomeUnknown(String)
    /// A limit was reached: HTTP 429, or 503 if only the leader could have answered. Both have Retry-After.
    case overloaded(leaderOnly: Bool)
    /// There is no leader, or none that accepts writes. The text says which servers' disks are full: HTTP 500 `No
    /// cluster leader: …`.
    case diskFull(String)
    /// The state machine or a server refused the request, with a text that Consul's clients expect.
    case refused(FailureKind, String)
    /// A client agent was asked for something that only a server has.
    case notAServer
    case shuttingDown
}

extension ClusterError: CustomStringConvertible {
    /// The text for the log, and for checks whose output Consul has the same words for.
    public var description: String {
        switch self {
        case .noLeader: "No cluster leader"
        case .noServers: "No known Consul servers"
        case .notAccepted(let text), .unavailable(let text), .outcomeUnknown(let text), .diskFull(let text),
            .refused(_, let text):
            text
        case .overloaded: "too many requests"
        case .notAServer: "only a server can do this"
        case .shuttingDown: "this node is stopping"
        }
    }
}

extension ClusterError {
    /// The kind and the text for a client. The text is Consul's if Consul has the same error.
    public var answer: (kind: FailureKind, text: String) {
        switch self {
        case .noLeader, .noServers, .notAccepted: (.failed, self.description)
        case .unavailable(let text): (.unavailable, text)
        case .outcomeUnknown(let text): (.failed, "outcome unknown: \(text)")
        case .overloaded(leaderOnly: false):
            (.tooMany, "rate limit exceeded, try again later or against a different server")
        case .overloaded(leaderOnly: true):
            (
                .unavailable,
                "rate limit exceeded for operation that can only be performed by the leader, try again later"
            )
        case .diskFull(let text): (.failed, "No cluster leader: \(text)")
        case .refused(let kind, let text): (kind, text)
        case .notAServer: (.failed, "this node is a client agent: send the request to a server")
        case .shuttingDown: (.unavailable, "shutting down")
        }
    }
}
