import LocalAgent
import MeshPolicy
import Units

// Assigns the counters of the proxies to pairs of services.

extension ProxyConfigurations {
    /// Returns whether a token may act for a proxy.
    func mayReport(_ id: String, token: String) async -> Bool {
        guard let service = self.proxies[id]?.registration.service else { return false }
        return (try? await self.authorizer(token, service, "")) != nil
    }

    /// - Parameter counts: by the names of clusters.
    func count(_ counts: [String: TrafficCounts], of id: String, in tally: TrafficTally) {
        // The callers of a terminating gateway have counted these calls already.
        guard let proxy = self.proxies[id], let snapshot = proxy.snapshot,
            proxy.registration.kind != .terminatingGateway
        else { return }
        let source = snapshot.identity.service.asciiLowercased
        var pairs: [String: TrafficPair] = [:]
        for cluster in snapshot.clusters {
            // Envoy counts for a whole cluster. So calls that fail over count for the target that they were meant for.
            guard let target = cluster.targets.first else { continue }
            let pair = TrafficPair(
                source: source, destination: target.service.service.asciiLowercased,
                subset: target.subset.asciiLowercased)
            pairs[cluster.name] = pair
            pairs[MeshName.passthrough(cluster.name)] = pair
        }
        for (cluster, counts) in counts {
            if let pair = pairs[cluster] { tally.add(counts, to: pair) }
        }
    }
}
