import WebClient

/// Why a request to an agent has no usable result. The description is for users, and has no secrets.
public enum APIClientError: Error, Sendable, Equatable, CustomStringConvertible {
    /// No complete response arrived. The agent may have carried the request out all the same.
    case unanswered(request: String, reason: String, cause: ConnectionFailure)
    /// The status is not 200. `failing` says what the caller tried.
    case refused(AgentRefusal, failing: String?)
    /// The body is not the expected JSON.
    case unreadable(reason: String)

    /// Why no response arrived.
    public enum ConnectionFailure: Sendable, Equatable {
        /// The agent's certificate is untrusted, or for another name.
        case invalidCertificate
        /// The agent's certificate has expired, or is not valid yet.
        case certificateOutOfDate
        case closedByAgent
        case other
    }

    public var connectionFailure: ConnectionFailure? {
        if case .unanswered(_, _, let cause) = self { cause } else { nil }
    }

    public var refusal: AgentRefusal? { if case .refused(let refusal, _) = self { refusal } else { nil } }

    public var description: String {
        let text =
            switch self {
            case .unanswered(let request, let reason, _): "Error querying agent: \(request): \(reason)"
            case .refused(let refusal, let failing):
                (failing.map { "\($0): " } ?? "") + "Unexpected response code: \(refusal.status) (\(refusal.text))"
                    + (refusal.status == 429 && refusal.text.isEmpty
                        ? ": the agent's limits.rpc_rate is used up, try again later" : "")
            case .unreadable(let reason): "Error reading the agent's response: \(reason)"
            }
        return Redaction.of(text)
    }
}

/// A response whose status is not 200.
public struct AgentRefusal: Sendable, Equatable {
    /// The refusals that Consul's API tells apart only by their text.
    public enum Cause: Sendable, Equatable {
        case noLeader
        case noServers
        /// There is no link to the datacenter.
        case noPath
        case duplicateIntention
        case accessControlIsOff
        /// Without a word about the missing right.
        case permissionDenied
        /// The first token was made before. Writing this number to a file allows a new one.
        case alreadyBootstrapped(resetIndex: String)
        /// The request's own token is unknown, or the object that it asks for.
        case aclNotFound
        /// The token that the request asks for is unknown.
        case noSuchToken
        case other
    }

    public let status: Int
    /// For users. Code decides by `status` and `cause`.
    public let text: String

    public init(status: Int, text: String) {
        self.status = status
        self.text = text
    }

    /// The only place that reads an agent's texts.
    public var cause: Cause {
        if self.text.contains("No cluster leader") { return .noLeader }
        if self.text.contains("No known Consul servers") { return .noServers }
        if self.text.contains("No path to datacenter") { return .noPath }
        if self.text.contains("duplicate intention found") { return .duplicateIntention }
        if self.status == 401, self.text.contains("ACL support disabled") { return .accessControlIsOff }
        guard self.status == 403 else { return .other }
        if self.text == "Permission denied" { return .permissionDenied }
        if self.text == "ACL not found" { return .aclNotFound }
        if self.text.hasPrefix("token does not exist") { return .noSuchToken }
        guard let mark = self.text.firstRange(of: "reset index: ") else { return .other }
        return .alreadyBootstrapped(resetIndex: String(self.text[mark.upperBound...].prefix(while: \.isNumber)))
    }

    /// The agent could not ask a server. The same request may succeed later.
    public var isTemporary: Bool {
        self.status == 429 || self.status == 503 || self.cause == .noLeader || self.cause == .noServers
    }

    /// The request itself is wrong, so repeating it does not help.
    public var isFinal: Bool { (400..<500).contains(self.status) && self.status != 429 }
}
