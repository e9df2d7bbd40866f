import Protocol

extension LocalState {
    /// True if a check says that the proxy itself does not run.
    public func failsOwnCheck(_ proxy: LogService) -> Bool {
        self.checks(of: proxy).contains {
            $0.serviceID == proxy.id && $0.status == "critical" && !["alias", "maintenance"].contains($0.type)
        }
    }
}

/// A proxy's xDS stream to this agent, for monitoring.
public struct ProxyStream: Sendable, Equatable {
    /// What the proxy was sent of one type (`clusters`, `endpoints`, `listeners`, `routes`, `secrets`).
    public struct Resources: Sendable, Equatable {
        public var type: String
        /// How many resources the proxy should have.
        public var wanted: Int
        /// The number of these resources that the proxy has in their newest version.
        public var accepted: Int
        /// How many responses it has accepted.
        public var answers: Int
        /// True if the proxy has neither accepted nor refused the last response yet.
        public var isWaiting: Bool
        /// Refused resources. The proxy continues with their previous version.
        public var refusals: [Refusal]

        public init(
            type: String, wanted: Int, accepted: Int, answers: Int, isWaiting: Bool, refusals: [Refusal]
        ) {
            self.type = type
            self.wanted = wanted
            self.accepted = accepted
            self.answers = answers
            self.isWaiting = isWaiting
            self.refusals = refusals
        }
    }

    public struct Refusal: Sendable, Equatable {
        public var name: String
        /// The proxy's own error text.
        public var reason: String

        public init(name: String, reason: String) {
            self.name = name
            self.reason = reason
        }
    }

    /// Something that keeps the proxy from working.
    public struct Problem: Sendable, Equatable {
        /// For programs, which must not depend on the text.
        public enum Code: String, Sendable {
            case ignoredSetting = "ignored-setting"
            case unresolvedHost = "unresolved-host"
            case oldIntentions = "old-intentions"
            case awaitsRemote = "awaits-remote"
            case cutGateways = "cut-gateways"
            case other
        }

        /// "" if the problem is not that of one service.
        public var service: String
        /// "" if the text names no node.
        public var node: String
        public var text: String
        public var code: Code
        /// The datacenter or `Place.of(peer:)` of the service. Nil for this datacenter.
        public var place: String?

        public init(service: String, node: String = "", text: String, code: Code = .other, place: String? = nil) {
            (self.code, self.place) = (code, place)
            self.service = service
            self.node = node
            self.text = text
        }
    }

    public var proxyID: String
    /// False if the proxy has no stream. If the agent refuses it, the problems say why.
    public var isConnected = true
    public var problems: [Problem] = []
    /// True if it runs no filter that ends one caller's streams, so that a deny drains those of all callers.
    public var drainsAtDeny: Bool = false
    /// "" if the proxy does not report it.
    public var envoyVersion: String
    /// False if the proxy gets the whole state each time.
    public var isIncremental: Bool
    /// Nanoseconds since 1970. 0 for a registered proxy that does not ask for a stream.
    public var since: UInt64
    /// When the proxy last accepted or refused something, in nanoseconds since 1970. Nil if it has not yet.
    public var lastAnswer: UInt64?
    /// The clusters that the proxy uses and that have no healthy instance, in order.
    public var unreachable: [String]
    public var resources: [Resources]

    public init(
        proxyID: String, envoyVersion: String, isIncremental: Bool, since: UInt64, lastAnswer: UInt64?,
        unreachable: [String] = [], resources: [Resources]
    ) {
        self.proxyID = proxyID
        self.envoyVersion = envoyVersion
        self.isIncremental = isIncremental
        self.since = since
        self.lastAnswer = lastAnswer
        self.unreachable = unreachable
        self.resources = resources
    }

    /// A registered proxy that does not ask for a stream.
    public init(absent id: String) {
        self.init(proxyID: id, envoyVersion: "", isIncremental: false, since: 0, lastAnswer: nil, resources: [])
        self.isConnected = false
    }
}
