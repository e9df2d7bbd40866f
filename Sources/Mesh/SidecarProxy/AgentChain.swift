import Units

/// A response of `/v1/discovery-chain/…`: the way of connections and requests to a service. The keys of nodes and targets
/// have no meaning of their own.
public struct AgentChain: Decodable, Sendable {
    /// The whole response.
    public struct Reply: Decodable, Sendable { public var Chain: AgentChain }

    /// Has exactly one of `Routes`, `Splits` and `Resolver`.
    public struct Node: Decodable, Sendable {
        public var Routes: [Route]?
        public var Splits: [Split]?
        public var Resolver: Resolver?
    }

    public struct Route: Decodable, Sendable {
        public var Definition: RouteDefinition?
        public var NextNode: String
    }

    public struct Split: Decodable, Sendable {
        /// In percent. Nil means 0.
        public var Weight: Double?
        /// Nil from older agents.
        public var Definition: RouteDefinition.Destination?
        public var NextNode: String
    }

    public struct Resolver: Decodable, Sendable {
        public struct Failover: Decodable, Sendable { public var Targets: [String]? }

        public var ConnectTimeout: String?
        public var Target: String
        public var Failover: Failover?

        /// The keys of all targets, in the order in which they are used.
        public var targets: [String] { [self.Target] + (self.Failover?.Targets ?? []) }
    }

    public struct Target: Decodable, Sendable {
        public struct Subset: Decodable, Sendable {
            public var Filter: String?
            public var OnlyPassing: Bool?
        }

        public var Service: String
        public var ServiceSubset: String?
        public var Datacenter: String
        public var Subset: Subset?
        public var External: Bool?
        public var ConnectTimeout: String?
        public var SNI: String?
    }

    public var ServiceName: String
    public var Datacenter: String
    public var `Protocol`: String
    public var StartNode: String
    public var Nodes: [String: Node]
    public var Targets: [String: Target]
}

/// The instances that connections to an upstream may reach.
struct UpstreamTarget: Hashable, Sendable {
    var service: String
    /// One of the service's ports, in lower case. "" for the default port.
    var port = ""
    /// "" for the agent's own datacenter.
    var datacenter = ""
    /// An expression that the instances must fit. "" for all instances.
    var filter = ""
    /// True excludes instances with warnings.
    var takesOnlyPassing = false
    /// For TLS. Nil for the default.
    var serverName: String?
    /// For the connection and its TLS handshake together.
    var connectTimeout = Self.defaultTimeout

    static let defaultTimeout = Nanoseconds.seconds(5)
}

extension AgentChain {
    /// The targets of connections, in the order in which they are used. Nil if the chain decides by requests.
    /// - Parameter datacenter: the upstream's datacenter; "" for the agent's own.
    func connectionTargets(in datacenter: String) -> [UpstreamTarget]? {
        guard let resolver = self.Nodes[self.StartNode]?.Resolver else { return nil }
        var seen: Set<String> = []
        let targets = resolver.targets.filter { seen.insert($0).inserted }.compactMap { self.Targets[$0] }
        if targets.isEmpty { return nil }
        return targets.map { target in
            let timeout = (target.ConnectTimeout ?? resolver.ConnectTimeout).flatMap(GoDuration.parse) ?? .zero
            return UpstreamTarget(
                service: target.Service,
                datacenter: target.Datacenter == self.Datacenter ? datacenter : target.Datacenter,
                filter: target.Subset?.Filter ?? "", takesOnlyPassing: target.Subset?.OnlyPassing ?? false,
                serverName: target.SNI, connectTimeout: timeout == .zero ? UpstreamTarget.defaultTimeout : timeout)
        }
    }
}
