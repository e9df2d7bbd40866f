import EnvoyProtocol
import JSON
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
        /// To the mesh gateways of the target's datacenter or peer.
        case datacenter
    }

    /// In lower case.
    let services: [String]
    /// By service.
    let portNames: [String: Set<String>]
    private(set) var clusters: [MeshCluster] = []
    private(set) var entrances: [Entrance] = []
    let peerEntrance: PeerEntrance
    /// Why calls from or to peers fail.
    private(set) var problems: [String] = []

    /// Where the connections with one server name go.
    struct Entrance: Sendable, Equatable {
        var serverName: String
        var cluster: String
        var statistics: String
        var maxConnections: Int
        var isExport: Bool
    }

    init(_ registration: ProxyRegistration, _ settings: ServiceSettings, _ registry: Registry, _ facts: MeshFacts) {
        (self.services, self.portNames) = (facts.services, facts.portNames)
        let entrance = PeerEntrance(
            port: registration.port, tagged: registration.taggedAddresses.mapValues(\.port),
            bound: registration.config[PeerEntrance.bindKey] ?? settings.proxyConfig[PeerEntrance.bindKey],
            isLinked: !facts.linked.isEmpty)
        self.peerEntrance = entrance
        if case .closed(let reason) = entrance, facts.exported.peers.contains(where: { facts.peers[$0] != nil }) {
            self.problems.append("peers can't enter, because \(reason)")
        }
        for datacenter in facts.linked.sorted() {
            var target = MeshCluster.Target(facts.identity(ServiceInstance.meshGatewayKind, in: datacenter))
            (target.relay, target.gatewayMode) = (.datacenter, .remote)
            let name: String = "\(datacenter).internal.\(facts.trustDomain)".asciiLowercased
            self.add(target, as: name, serverNames: ["*." + name], settings.upstreamDefaults)
        }
        // A peer chooses the endpoints of this relay, so it must never get the address of a listener that has it.
        let isLocal: Bool = (registration.meshGatewayMode ?? settings.meshGatewayMode) == .local
        let mayRelay: Bool = entrance == .own || facts.exported.isEmpty
        if isLocal, !mayRelay, !facts.peers.isEmpty {
            self.problems.append("the mode local does not lead to peers, because this cluster also exports services")
        }
        for (name, peer) in facts.peers.sorted(by: { $0.key < $1.key }) where isLocal && mayRelay {
            var target = MeshCluster.Target(facts.identity(ServiceInstance.meshGatewayKind, in: Place.of(peer: name)))
            (target.relay, target.gatewayMode, target.bundle) = (.datacenter, .remote, peer)
            self.add(
                target, as: "\(name).external.\(facts.trustDomain)", serverNames: ["*." + peer.outboundSuffix],
                settings.upstreamDefaults)
        }
        var seen: Set<String> = []
        for service in facts.services {
            let subsetForPeers: String = registry.instanceGroup(forPeersOf: service).name
            // Envoy would read `*` as a pattern.
            for (name, target) in Self.targets(of: service, registry, facts)
            where !name.contains("*") && seen.insert(name).inserted {
                // Only linked datacenters need this name. It tells anybody that the service exists.
                let names: [String] = facts.linked.isEmpty ? [] : [name]
                var exports: [String] = []
                if target.subset == subsetForPeers, target.port.isEmpty, entrance == .own || entrance == .shared {
                    exports = facts.importers(of: service).map { $0.inboundName(of: service, in: facts.trustDomain) }
                }
                self.add(
                    target, as: MeshName.relayed(name), serverNames: names, exports: exports, settings.upstream(service)
                )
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
        _ target: MeshCluster.Target, as name: String, serverNames: [String], exports: [String] = [],
        _ written: UpstreamSettings
    ) {
        guard let serverName = serverNames.first ?? exports.first else { return }
        let statistics: String =
            target.relay == .datacenter
            ? "mesh_gateway_remote.default.\(MeshName.place(of: target.service))" : "mesh_gateway_local.default"
        let limit: Int = written.limits.maxConnections ?? EdgeLimits.relayedConnections
        self.entrances += (serverNames + exports).map {
            Entrance(
                serverName: $0, cluster: name, statistics: statistics, maxConnections: limit,
                isExport: exports.contains($0))
        }
        var settings: UpstreamSettings = written
        // A second attempt must fit into the 5 s for which the caller waits.
        if settings.connectTimeout == UpstreamSettings().connectTimeout { settings.connectTimeout = .seconds(2) }
        // By default only the entrances have limits, so a peer can't use up the connections of others.
        settings.limits.maxConnections = written.limits.maxConnections ?? Int(ProxyDefaults.unlimited)
        settings.limits.maxPendingRequests = written.limits.maxPendingRequests ?? Int(ProxyDefaults.unlimited)
        self.clusters.append(
            MeshCluster(name: name, serverName: serverName, protocol: .tcp, settings: settings, targets: [target]))
    }
}

extension ProxySnapshot {
    /// Each server name has a filter chain. Envoy's `sni_cluster` would let anybody name the bootstrap's clusters, such as the agent.
    func addMeshGateway(_ gateway: MeshGateway, at places: [MeshInstance.Place], _ set: inout ResourceSet) throws {
        var (chains, exports): ([EnvoyFilterChain], [EnvoyFilterChain]) = ([], [])
        for cluster in gateway.clusters {
            set.insert(.cluster, try EncodedResource(cluster.name, try self.plainMessage(cluster)))
        }
        for entrance in gateway.entrances {
            var chain = EnvoyFilterChain()
            chain.name = entrance.serverName
            chain.filterChainMatch.serverNames = [entrance.serverName]
            chain.filters = [
                try .limit(connections: entrance.maxConnections),
                try self.connections(entrance.statistics, to: entrance.cluster),
            ]
            if entrance.isExport, gateway.peerEntrance == .own { exports.append(chain) } else { chains.append(chain) }
        }
        if gateway.peerEntrance == .own, let place = self.gatewayAddresses?.forPeers {
            set.insert(.listener, try self.listener(byServerName: exports, at: place, clusters: gateway.clusters))
        }
        for place in places {
            set.insert(.listener, try self.listener(byServerName: chains, at: place, clusters: gateway.clusters))
        }
    }
}
