import EnvoyProtocol
import MeshPolicy

// Several ports of one service. Callers name the port in the server name of their connection. Each port has a filter chain of its own
// behind the listener for the mesh.

extension ProxySnapshot {
    /// Adds the ports that callers can name. Their bytes pass as they are, so rules for requests can't admit anybody.
    /// - Parameter normal: the chain for the default port, with the TLS settings.
    func addPorts(
        _ rules: DestinationRules, like normal: EnvoyFilterChain, to listener: inout EnvoyListener,
        _ set: inout ResourceSet
    ) throws -> [String] {
        if self.registration.localPorts.isEmpty, !self.expectsPorts { return [] }
        var clusters: [String] = []
        for port in self.registration.localPorts {
            let cluster = MeshName.localApp(port: port.name)
            set.insert(
                .cluster, try EncodedResource(cluster, try self.localCluster(cluster, port: port.port, protocol: .tcp)))
            clusters.append(cluster)
            var chain: EnvoyFilterChain = try self.meshChain(
                named: port.name, to: self.identity.service, rules, for: nil, .tcp, &set)
            chain.filterChainMatch.serverNames = [MeshName.serverName(self.identity, port: port.name)]
            chain.transportSocketConnectTimeout = normal.transportSocketConnectTimeout
            chain.filters += try self.connectionLimit + [self.connections(MeshName.publicListener, to: cluster)]
            listener.filterChains.append(chain)
        }
        // A port that is gone must not lead to the default port.
        var others = try self.closedChain()
        others.filterChainMatch.serverNames = [MeshName.serverName(self.identity, port: "*")]
        listener.filterChains.append(others)
        return clusters
    }
}
