import EnvoyMessages
import EnvoyProtocol
import MeshPolicy
import SwiftProtobuf
import Units

// The listener for redirected connections. Each service has a filter chain, and a map from addresses to chains selects one. So
// when instances come and go, only the map changes, and Envoy leaves open connections alone.

extension ProxySnapshot {
    /// The kernel redirects a connection to the local address of its family.
    func addOutbound(_ redirected: TransparentConnections, to set: inout ResourceSet) throws {
        for localhost in ["127.0.0.1"] + (self.isOnIPv6 ? ["::1"] : []) {
            try self.addOutbound(redirected, at: localhost, to: &set)
        }
    }

    private func addOutbound(_ redirected: TransparentConnections, at localhost: String, to set: inout ResourceSet)
        throws
    {
        var listener = EnvoyListener()
        listener.name = MeshName.listener("outbound_listener", localhost, redirected.port)
        listener.address = EnvoyAddress(localhost, redirected.port)
        listener.trafficDirection = .outbound
        listener.listenerFilters = [try .originalDestination()]
        var clusters: [String] = []
        for upstream in self.upstreams where upstream.bind == nil {
            guard let way = try self.chain(to: upstream) else { continue }
            if let routes = try self.routes(to: upstream) { set.insert(.route, routes) }
            var chain = way.chain
            chain.name = upstream.chainName
            listener.filterChains.append(chain)
            clusters += way.clusters
        }
        for service in redirected.dialedDirectly.sorted() {
            guard
                let upstream = self.upstreams.first(where: {
                    $0.bind == nil && $0.chainName == service
                })
            else {
                continue
            }
            let cluster = try self.passthrough(upstream)
            set.insert(.cluster, cluster)
            clusters.append(cluster.name)
            listener.filterChains.append(
                try self.chain(cluster.name, MeshName.upstreamStatistics(upstream), to: cluster.name))
        }
        // Without a redirection, the original address is the listener's own, and Envoy would connect to itself for ever.
        listener.filterChains.append(try self.closedChain())
        if !redirected.closesOthers {
            let name = MeshName.originalDestination
            set.insert(.cluster, try EncodedResource(name, EnvoyCluster.originalDestination(name)))
            clusters.append(name)
            listener.filterChains.append(try self.chain(name, name, to: name))
        }
        let others = redirected.closesOthers ? MeshName.closed : MeshName.originalDestination
        let known = Set(listener.filterChains.map(\.name))
        let name: (TransparentConnections.Destination) -> String = { destination in
            let name = self.chainName(destination)
            return known.contains(name) ? name : MeshName.closed
        }
        let byName = try self.addHostNames(redirected, others: others, to: &listener, &set, &clusters)
        let own = MeshInstance.Place(address: localhost, port: redirected.port)
        listener.filterChainMatcher = try redirected.matcher(others: others, byName: byName, own: own, name: name)
        set.insert(.listener, try EncodedResource(listener.name, listener, clusters: clusters))
    }

    func chainName(_ destination: TransparentConnections.Destination) -> String {
        switch destination {
        case .service(let service): service
        case .port(let port, let service): MeshName.cluster(self.neighbor(service), port: port)
        case .instance(let service): MeshName.passthrough(MeshName.cluster(self.neighbor(service)))
        case .address(let address, let service): MeshName.cluster(self.neighbor(service), address: address)
        case .selected(let chain): chain
        case .closed: MeshName.closed
        }
    }

    func neighbor(_ service: String) -> ServiceIdentity {
        ServiceIdentity(trustDomain: self.identity.trustDomain, datacenter: self.identity.datacenter, service: service)
    }

    private func chain(_ name: String, _ statistics: String, to cluster: String) throws -> EnvoyFilterChain {
        var chain = EnvoyFilterChain()
        chain.name = name
        chain.filters = [try self.connections(statistics, to: cluster)]
        return chain
    }

    /// Connects to the original address, where the instance's own machine redirects the connection to its proxy.
    private func passthrough(_ upstream: Upstream) throws -> EncodedResource {
        var settings = upstream.directRouting.clusters[0]
        // The bytes of the client pass as they are, whatever protocol they are in.
        settings.protocol = .tcp
        var cluster = try self.message(settings)
        cluster.name = MeshName.passthrough(settings.name)
        cluster.altStatName = cluster.name
        cluster.connectToOriginalDestination()
        return try EncodedResource(cluster.name, cluster)
    }
}

extension ProxySnapshot.Upstream {
    /// The name of its filter chain for redirected connections.
    var chainName: String {
        self.port.isEmpty && self.address.isEmpty && self.selection == nil ? self.identity.service : self.cluster
    }
}

extension TransparentConnections {
    fileprivate var dialedDirectly: Set<String> {
        Set(self.places.values.compactMap { if case .instance(let service) = $0 { service } else { nil } })
    }

    /// - Parameters:
    ///   - others: the filter chain for all other addresses.
    ///   - byName: replaces `others` at the ports of host names.
    ///   - own: the listener itself.
    ///   - name: of a destination's filter chain.
    fileprivate func matcher(
        others: String, byName: [Int: EnvoyMatcher], own: MeshInstance.Place, name: (Destination) -> String
    ) throws -> EnvoyMatcher {
        let byAddress = try self.matcher(others: others, own: own, name: name)
        if byName.isEmpty { return byAddress }
        var ports: [String: EnvoyMatcher.OnMatch] = [:]
        for (port, names) in byName {
            var known = self.virtual
            for places in [self.places, self.virtualPorts] {
                for (place, destination) in places where place.port == port { known[place.address] = destination }
            }
            var map = try known.mapValues { try EnvoyMatcher.OnMatch.chain(name($0)) }
            if own.port == port { map[own.address] = try .chain(MeshName.closed) }
            ports["\(port)"] = .next(try EnvoyMatcher(EnvoyDestinationIPInput(), map, others: .next(names)))
        }
        return try EnvoyMatcher(EnvoyDestinationPortInput(), ports, others: .next(byAddress))
    }

    private func matcher(
        others: String, own: MeshInstance.Place, name: (Destination) -> String
    ) throws -> EnvoyMatcher {
        var addresses: [String: [String: EnvoyMatcher.OnMatch]] = [:]
        for (place, destination) in self.places {
            addresses[place.address, default: [:]]["\(place.port)"] = try .chain(name(destination))
        }
        addresses[own.address, default: [:]]["\(own.port)"] = try .chain(MeshName.closed)
        for (place, destination) in self.virtualPorts {
            addresses[place.address, default: [:]]["\(place.port)"] = try .chain(name(destination))
        }
        var map: [String: EnvoyMatcher.OnMatch] = [:]
        for (address, ports) in addresses {
            let rest = self.virtual[address].map(name) ?? others
            map[address] = .next(try EnvoyMatcher(EnvoyDestinationPortInput(), ports, others: .chain(rest)))
        }
        for (address, destination) in self.virtual where map[address] == nil {
            map[address] = try .chain(name(destination))
        }
        return try EnvoyMatcher(EnvoyDestinationIPInput(), map, others: .chain(others))
    }
}

extension EnvoyListenerFilter {
    /// Finds out the address that a redirected connection was for.
    static func originalDestination() throws -> EnvoyListenerFilter {
        var filter = EnvoyListenerFilter()
        filter.name = "envoy.filters.listener.original_dst"
        filter.typedConfig = try Google_Protobuf_Any(encoding: EnvoyOriginalDst())
        return filter
    }
}

extension EnvoyCluster {
    static func originalDestination(_ name: String) -> EnvoyCluster {
        var cluster = EnvoyCluster()
        cluster.name = name
        cluster.connectTimeout = Google_Protobuf_Duration(UpstreamSettings().connectTimeout)
        cluster.circuitBreakers = .unlimited
        cluster.connectToOriginalDestination()
        return cluster
    }

    mutating func connectToOriginalDestination() {
        self.type = .originalDst
        self.lbPolicy = .clusterProvided
        self.clearEdsClusterConfig()
    }
}
