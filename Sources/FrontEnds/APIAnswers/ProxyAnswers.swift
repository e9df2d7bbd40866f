import JSON
import LocalAgent
import Registry

/// `/v1/agent/connect/proxies`
public struct ProxyStatus: Codable, Sendable {
    public struct Problem: Codable, Sendable {
        public var Service: String
        public var Text: String
        /// A `ProxyStream.Problem.Code`.
        public var Code: String
        /// Both are nil unless the service is in another cluster.
        public var Datacenter: String?
        public var Peer: String?

        public var isIgnoredSetting: Bool { self.Code == ProxyStream.Problem.Code.ignoredSetting.rawValue }
        public var isOfCutGateways: Bool { self.Code == ProxyStream.Problem.Code.cutGateways.rawValue }
        public var isUnresolvedHost: Bool { self.Code == ProxyStream.Problem.Code.unresolvedHost.rawValue }
    }

    public struct Refusal: Codable, Sendable {
        public var Name: String
        public var Reason: String
    }

    public struct ResourceType: Codable, Sendable {
        public var `Type`: String
        public var Wanted: Int
        public var Accepted: Int
        @WriteOnly var Answers: Int?
        public var Waiting: Bool
        public var Refusals: [Refusal]
    }

    public var ProxyID: String
    public var Envoy: String
    @WriteOnly var Incremental: Bool?
    public var Since: String
    public var LastAnswer: String
    public var Unreachable: [String]
    public var Connected: Bool
    public var Problems: [Problem]
    public var Resources: [ResourceType]
    /// True if the built-in proxy runs in place of an Envoy. Nil otherwise.
    public var BuiltIn: Bool?
    /// True if a deny ends the streams of all callers, after Envoy's drain time. Nil otherwise.
    public var DrainsAtDeny: Bool?

    /// True if the proxy is registered, and no Envoy asks for its configuration.
    public var isAbsent: Bool { !self.Connected && self.Since.isEmpty }
}

extension ProxyStatus {
    public init(_ stream: ProxyStream) {
        self.init(
            ProxyID: stream.proxyID, Envoy: stream.envoyVersion, Incremental: stream.isIncremental,
            Since: stream.since == 0 ? "" : RFC3339.format(stream.since, digits: 0),
            LastAnswer: stream.lastAnswer.map { RFC3339.format($0, digits: 0) } ?? "", Unreachable: stream.unreachable,
            Connected: stream.isConnected,
            Problems: stream.problems.map {
                let peer: String? = $0.place.flatMap(Place.peer(of:))
                return Problem(
                    Service: $0.service, Text: $0.text, Code: $0.code.rawValue,
                    Datacenter: peer == nil ? $0.place : nil, Peer: peer)
            },
            Resources: stream.resources.map {
                ResourceType(
                    Type: $0.type, Wanted: $0.wanted, Accepted: $0.accepted, Answers: $0.answers, Waiting: $0.isWaiting,
                    Refusals: $0.refusals.map { Refusal(Name: $0.name, Reason: $0.reason) })
            }, DrainsAtDeny: stream.drainsAtDeny ? true : nil)
    }
}

/// `/v1/agent/connect/xds`
public struct XdsListeners: Codable, Sendable {
    public struct Listener: Codable, Sendable {
        public var Address: String
        public var TLS: Bool
    }

    public var Datacenter: String
    /// Nil if the token may not read the agent's node.
    public var Node: String?
    public var Listeners: [Listener]

    public init(_ agent: AgentDescription, datacenter: String, node: String?) {
        (self.Datacenter, self.Node) = (datacenter, node)
        self.Listeners = agent.xdsListeners.map { Listener(Address: $0.address, TLS: $0.usesTLS) }
    }
}
