import Units

/// A response of `/v1/discovery-chain/…`: the way of connections and requests to a service. The keys of nodes and targets
/// have no meaning of their own.
package struct AgentChain: Decodable, Sendable {
    /// The whole response.
    package struct Reply: Decodable, Sendable { package var Chain: AgentChain }

    /// Has exactly one of `Routes`, `Splits` and `Resolver`.
    package struct Node: Decodable, Sendable {
        package var Routes: [Route]?
        package var Splits: [Split]?
        package var Resolver: Resolver?
    }

    package struct Route: Decodable, Sendable {
        package var Definition: RouteDefinition?
        package var NextNode: String
    }

    package struct Split: Decodable, Sendable {
        /// In percent. Nil means 0.
        package var Weight: Double?
        /// Nil from older agents.
        package var Definition: RouteDefinition.Destination?
        package var NextNode: String
    }

    package struct Resolver: Decodable, Sendable {
        package struct Failover: Decodable, Sendable { package var Targets: [String]? }

        package var ConnectTimeout: String?
        package var Target: String
        package var Failover: Failover?

        /// The keys of all targets, in the order in which they are used.
        package var targets: [String] { [self.Target] + (self.Failover?.Targets ?? []) }
    }

    package struct Target: Decodable, Sendable {
        package struct Subset: Decodable, Sendable {
            package var Filter: String?
            package var OnlyPassing: Bool?
        }

        package var Service: String
        package var ServiceSubset: String?
        package var Datacenter: String
        package var Subset: Subset?
        package var External: Bool?
        package var ConnectTimeout: String?
        package var SNI: String?
    }

    package var ServiceName: String
    package var Datacenter: String
    package var `Protocol`: String
    package var StartNode: String
    package var Nodes: [String: Node]
    package var Targets: [String: Target]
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
