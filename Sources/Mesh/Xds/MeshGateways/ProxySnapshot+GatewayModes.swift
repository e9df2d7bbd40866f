import MeshPolicy
import Units

// Which targets of a caller are reached through mesh gateways.

extension ProxySnapshot {
    /// Nil if the mode of the called service applies.
    private func ownGatewayMode(for upstream: Upstream) -> MeshGatewayMode? {
        upstream.settings.meshGatewayMode ?? self.registration.meshGatewayMode ?? self.settings.upstreamGatewayMode
    }

    /// Gives each target in another datacenter or at a peer its mode. Nil stands for the upstream's `directRouting`.
    func addingGateways(
        to written: UpstreamRouting?, of upstream: Upstream, _ reader: PolicyReader, _ facts: MeshFacts
    ) -> UpstreamRouting? {
        if facts.linked.isEmpty, facts.peers.isEmpty { return written }
        let before: UpstreamRouting = written ?? upstream.directRouting
        var routing: UpstreamRouting = before
        routing.setPeers(facts)
        for (position, cluster) in before.clusters.enumerated() {
            for (place, target) in cluster.targets.enumerated()
            where target.externalName == nil && !sameName(target.service.datacenter, facts.datacenter) {
                let isAtPeer: Bool = target.service.peer != nil
                // Of our entries, only the proxy-defaults speak of a peer's service.
                let usual: MeshGatewayMode = reader.settings(of: isAtPeer ? "" : target.service.service).meshGatewayMode
                let mode: MeshGatewayMode = self.ownGatewayMode(for: upstream) ?? usual
                routing.clusters[position].targets[place].gatewayMode = isAtPeer && mode == .direct ? .remote : mode
                // All proxies of an agent share the endpoints of one name.
                if mode != usual { routing.renameCluster(at: position, to: "\(mode.rawValue)~\(cluster.name)") }
            }
        }
        return routing == before ? written : routing
    }

    /// A gateway sees only the server name, so the caller can't choose among the instances behind it.
    mutating func noteGatewayLimits(of upstream: Upstream, _ reader: PolicyReader, _ facts: MeshFacts) {
        if !upstream.query.isEmpty, !sameName(upstream.identity.datacenter, facts.datacenter),
            self.ownGatewayMode(for: upstream) ?? reader.settings(of: upstream.identity.service).meshGatewayMode
                != .direct
        {
            let reason: String =
                "MeshGateway.Mode has no effect on a prepared query: use a service-resolver with Failover instead"
            self.note([reason], about: upstream.service)
        }
        for cluster in upstream.routing?.clusters ?? []
        where cluster.usesMeshGateways && cluster.loadBalancer?.hashPolicies.isEmpty == false {
            self.note(["HashPolicies choose only a mesh gateway, not the instance behind it"], about: upstream.service)
        }
    }
}
