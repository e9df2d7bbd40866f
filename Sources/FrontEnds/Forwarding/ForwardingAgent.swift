import ClusterAPI
import Protocol
import Units

/// The agent that forwarded a request.
public struct ForwardingAgent: Sendable {
    /// The agent's node name. Nil when the client sent the request directly.
    public var node: String?
    /// The agent's node id as a UUID, from its certificate. Empty when no agent forwarded the request.
    public var id: String = ""
    /// How long the agent waits for the answer.
    public var timeLimit: Nanoseconds?
    /// True when the request came over an agent's authenticated connection.
    public var isAgent: Bool = false
    /// True when a server of another datacenter takes the place of the agent.
    public var isLink: Bool = false
    /// True when the node asks for itself, and not for a client.
    public var isOwnCall: Bool = false
    /// True when the agent writes the request's line in an audit file.
    public var isAudited: Bool = false
    /// See `ForwardedHeader.newHistory`.
    public var hasNewHistory: Bool = false
    /// See `ForwardedHeader.parts`.
    public var takesParts: Bool = false
    /// See `ForwardedHeader.translates`.
    public var translates: Bool = false
    /// The node in the caller's account. Empty for a direct request.
    public private(set) var chargedNode: String = ""

    /// For a direct request.
    public init() {}

    /// - Parameter origin: the sender's name from its certificate. Nil for a request from within this process.
    public init(of request: PeerHTTPRequest, origin: String?, isLink: Bool, hasQuery: Bool) {
        let named: String? = request.last(ForwardedHeader.origin)
        (self.node, self.isAgent, self.isLink) = (origin ?? named, origin != nil, isLink)
        self.timeLimit = request.last(ForwardedHeader.timeLimit).flatMap { UInt32($0) }.map {
            .milliseconds(UInt64($0))
        }
        guard let origin else { return }
        self.isOwnCall = named == nil
        self.id = request.last(ForwardedHeader.agentID) ?? ""
        self.takesParts = request.last(ForwardedHeader.parts) != nil
        self.translates = request.method == "GET" && request.last(ForwardedHeader.translates) != nil
        self.isAudited = request.last(ForwardedHeader.audit) != nil
        self.hasNewHistory = hasQuery && request.last(ForwardedHeader.newHistory) != nil
        self.chargedNode = origin
        if isLink, let far: String = request.last(ForwardedHeader.farNode) {
            self.chargedNode += "/" + String(decoding: far.utf8.prefix(128), as: UTF8.self)
        }
    }
}

extension PeerHTTPRequest {
    /// The value of the last header with this name.
    public func last(_ name: String) -> String? {
        self.headers.last { $0.name.utf8.count == name.utf8.count && equalsIgnoringCase($0.name.utf8, name.utf8) }?
            .value
    }
}
