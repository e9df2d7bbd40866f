import EnvoyProtocol
import MeshPolicy
import Registry
import SwiftProtobuf
import Units

/// Passes TLS connections on by their server name, to a service of this datacenter or to the gateways of another. It can't read
/// them, so the sidecars at both ends check identities and intentions.
public struct MeshGateway: Sendable, Equatable {
    enum Relay: Sendable, Hashable {
        /// To the mesh endpoints of a service in this datacenter.
        case service
        /// To the mesh gateways of the target's datacenter.
        case datacenter
    }

    /// In lower case.
    let services: [String]
    /// By service.
    let portNames: [String: Set<String>]
    /// Each gets the connections that have its server name.
    private(set) var clusters: [MeshCluster] = []

    init(_ settings: ServiceSettings, _ registry: Registry, _ facts: MeshFacts) {
        (self.services, self.portNames) = (facts.services, facts.portNames)
        for datacenter in facts.linked.sorted() {
            var target = MeshCluster.Target(facts.identity(ServiceInstance.meshGatewayKind, in: datacenter))
            (target.relay, target.gatewayMode) = (.datacenter, .remote)
            let name: String = "\(datacenter).internal.\(facts.trustDomain)".asciiLowercased
            self.add(target, as: name, serverName: "*." + name, settings.upstreamDefaults)
        }
        var seen: Set<String> = []
        for service in facts.services {
            // Envoy would read `*` as a pattern.
            for (name, target) in Self.targets(of: service, registry, facts)
            where !name.contains("*") && seen.insert(name).inserted {
                self.add(target, as: MeshName.relayed(name), serverName: name, settings.upstream(service))
            }
        }
    }

    /// The service, its subsets and its named ports. The caller has followed redirects and failover already.
    private static func targets(
        of service: String, _ registry: Registry, _ facts: MeshFacts
    ) -> [(serverName: String, target: MeshCluster.Target)] {
        var all = MeshCluster.Target(facts.identity(service))
        all.relay = .service
        var found: [(serverName: String, target: MeshCluster.Target)] = []
        for group in registry.instanceGroups(of: service) {
            var target: MeshCluster.Target = all
            (target.subset, target.filter, target.takesOnlyPassing) = (group.name, group.filter, group.takesOnlyPassing)
            found.append((MeshName.serverName(all.service, subset: group.name), target))
        }
        for port in facts.portNames[service, default: []].sorted() {
            var target: MeshCluster.Target = all
            target.port = port
            found.append((MeshName.serverName(all.service, port: port), target))
        }
        return found
    }

    private mutating func add(
        _ target: MeshCluster.Target, as name: String, serverName: String, _ written: UpstreamSettings
    ) {
        var settings: UpstreamSettings = written
        // A second attempt must fit into the 5 s for which the caller waits.
        if settings.connectTimeout == UpstreamSettings().connectTimeout { settings.connectTimeout = .seconds(2) }
        // Callers have limits of their own, and here all of them come together.
        settings.limits.maxConnections = written.limits.maxConnections ?? Int(ProxyDefaults.unlimited)
        settings.limits.maxPendingRequests = written.limits.maxPendingRequests ?? Int(ProxyDefaults.unlimited)
        self.clusters.append(
            MeshCluster(name: name, serverName: serverName, protocol: .tcp, settings: settings, targets: [target]))
    }
}

extension ProxySnapshot {
    /// Each server name has a filter chain. Envoy's `sni_cluster` would let anybody name the bootstrap's clusters, such as the agent.
    func addMeshGateway(_ gateway: MeshGateway, at places: [MeshInstance.Place], _ set: inout ResourceSet) throws {
        var chains: [EnvoyFilterChain] = []
        for cluster in gateway.clusters {
            set.insert(.cluster, try EncodedResource(cluster.name, try self.plainMessage(cluster)))
            let far: String? = cluster.targets.first { $0.relay == .datacenter }?.service.datacenter
            let statistics: String = far.map { "mesh_gateway_remote.default.\($0)" } ?? "mesh_gateway_local.default"
            var chain = EnvoyFilterChain()
            chain.name = cluster.name
            chain.filterChainMatch.serverNames = [cluster.serverName]
            chain.filters = [try self.connections(statistics, to: cluster.name)]
            chains.append(chain)
        }
        for place in places {
            set.insert(.listener, try self.listener(byServerName: chains, at: place, clusters: gateway.clusters))
        }
    }
}
