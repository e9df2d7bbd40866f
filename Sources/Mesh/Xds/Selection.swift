import MeshAddresses
import MeshPolicy
import Units

/// Narrows the calls of a service to the instances that the caller's address stands for.
enum Selection: Sendable, Hashable {
    /// The backends of a frontend.
    case backends(Backends)
    /// The instance that has the address.
    case dialed(sidecarPort: Int)

    struct Backends: Sendable, Hashable {
        var name: String
        var meshPorts: [AddressTable.MeshPort]
        var hasAffinity: Bool
        /// False leaves out the backends without a sidecar.
        var takesPlain: Bool
    }
}

extension MeshCluster {
    /// True if Envoy connects to the address that the caller has named. Such a cluster has no endpoints.
    var isDialed: Bool { if case .dialed? = self.targets.first?.selection { true } else { false } }
}

extension UpstreamRouting {
    /// What the routes leave with the service itself goes to the upstream's selection. Subsets and other services take
    /// precedence over it.
    func selecting(for upstream: ProxySnapshot.Upstream) -> UpstreamRouting {
        let own: Int? = self.clusters.firstIndex { (cluster: MeshCluster) -> Bool in
            guard let first: MeshCluster.Target = cluster.targets.first else { return false }
            return first.service == upstream.identity && first.subset.isEmpty && first.externalName == nil
        }
        guard let selection: Selection = upstream.selection, let own else { return self }
        var routing: UpstreamRouting = self
        routing.renameCluster(at: own, to: upstream.cluster)
        routing.clusters[own].targets[0].selection = selection
        switch selection {
        case .backends(let chosen):
            if chosen.hasAffinity, routing.clusters[own].loadBalancer == nil { routing.keepCallers(at: own) }
        case .dialed:
            routing.clusters[own].targets.removeSubrange(1...)
            routing.clusters[own].targets[0].prefersNearby = false
            routing.clusters[own].loadBalancer = nil
        }
        return routing
    }

    /// Sends all calls of one address to one endpoint of a cluster.
    private mutating func keepCallers(at position: Int) {
        let policies: [LoadBalancer.HashPolicy] = [.init(.sourceAddress)]
        let name: String = self.clusters[position].name
        self.clusters[position].loadBalancer = LoadBalancer(
            policy: .ringHash(minimumSize: nil, maximumSize: nil), hashPolicies: policies)
        for (place, route) in self.routes.enumerated()
        where route.hashPolicies.isEmpty && route.legs.contains(where: { $0.cluster == name }) {
            self.routes[place].hashPolicies = policies
        }
    }
}
