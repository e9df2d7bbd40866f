import APIAnswers
import JSON
import Units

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
    /// Only Envoy calls peers, so such a target has no instances here.
    var peer: String?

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
                datacenter: target.Datacenter == self.Datacenter ? datacenter : target.Datacenter ?? "",
                filter: target.Subset?.Filter ?? "", takesOnlyPassing: target.Subset?.OnlyPassing ?? false,
                serverName: target.SNI, connectTimeout: timeout == .zero ? UpstreamTarget.defaultTimeout : timeout,
                peer: target.Peer)
        }
    }
}
