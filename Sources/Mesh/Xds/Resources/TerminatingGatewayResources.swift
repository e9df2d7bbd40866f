import EnvoyMessages
import EnvoyProtocol
import LocalAgent
import MeshPolicy
import SwiftProtobuf
import Units

// A terminating gateway: callers from the mesh name the service in the server name of their connection. So each service has a
// filter chain of its own, with its own certificate and rules.

extension ProxySnapshot {
    func addTerminatingGateway(to services: [ExternalService], at place: MeshInstance.Place, _ set: inout ResourceSet)
        throws
    {
        var chains: [EnvoyFilterChain] = []
        for service in services {
            set.insert(.cluster, try self.cluster(service))
            chains.append(try self.chain(to: service, for: nil, &set))
            // Peers can't name a subset or a single address.
            let identity: ServiceIdentity = service.identity
            for export in self.exports
            where export.service == identity.service
                && sameName(service.cluster.serverName, MeshName.serverName(identity, subset: export.subset))
            {
                chains.append(try self.chain(to: service, for: export, &set))
            }
        }
        set.insert(.listener, try self.listener(byServerName: chains, at: place, clusters: services.map(\.cluster)))
    }

    /// The listener of a mesh or terminating gateway.
    func listener(
        byServerName chains: [EnvoyFilterChain], at place: MeshInstance.Place, clusters: [MeshCluster]
    ) throws -> EncodedResource {
        var listener = EnvoyListener()
        listener.name = MeshName.listener("default", place.address, place.port)
        listener.address = self.listening(place.address, place.port)
        listener.trafficDirection = .outbound
        listener.keepAlive()
        listener.perConnectionBufferLimitBytes = Google_Protobuf_UInt32Value(ProxyDefaults.buffer)
        listener.listenerFilters = [try .serverNames()]
        if self.registration.kind == .meshGateway {
            listener.listenerFiltersTimeout = Google_Protobuf_Duration(EdgeLimits.helloTimeout)
        }
        // The port is open even without services, because health checks connect to it.
        listener.filterChains = chains + [try self.closedChain()]
        return try EncodedResource(listener.name, listener, clusters: clusters.map(\.name))
    }

    private func chain(to service: ExternalService, for export: Export?, _ set: inout ResourceSet) throws
        -> EnvoyFilterChain
    {
        let (name, cluster) = (export?.serverName ?? service.cluster.serverName, service.cluster.name)
        let rules: DestinationRules = export?.rules ?? service.rules
        let spoken = service.cluster.protocol
        var chain: EnvoyFilterChain = try self.meshChain(
            named: name, to: service.identity.service, rules, for: export, spoken,
            leaf: MeshName.leaf(of: service.identity.service), asksForRetry: service.hasFailover, &set)
        chain.filterChainMatch.serverNames = [name]
        chain.transportSocketConnectTimeout = Google_Protobuf_Duration(ProxyDefaults.handshakeTimeout)
        let statistics = MeshName.upstreamStatistics(service.identity)
        guard spoken.isHTTP else {
            chain.filters.append(try self.connections(statistics, to: cluster))
            return chain
        }
        let filters: [EnvoyHttpFilter] = try [
            self.revocationFilter(of: service.identity.service, rules, for: export, route: name, &set),
            self.tokenFilter(rules, route: name, &set), .closed(),
        ]
        chain.filters = [
            try self.requests(statistics, route: name, filters) { manager in
                manager.normalize(self.settings.mesh.normalization)
                manager.limitEdge()
                if service.hasFailover { manager.localReplyConfig.mappers = RetryHint.mappers }
                // The caller is a proxy of the mesh, not the client whose address the service wants to know.
                manager.useRemoteAddress = Google_Protobuf_BoolValue(false)
                // Services outside of the mesh must not see the callers' certificates.
                manager.forwardClientCertDetails = .sanitize
            }
        ]
        var route = try EnvoyRouteConfiguration(
            name, to: cluster, timeout: spoken.requestTimeout(service.requestTimeout), idle: service.idleTimeout)
        try route.admit(self.access(by: rules, export, readsRequests: true))
        if service.cluster.prefersNearby { try route.changeActions { try $0.retryPolicy.leaveTarget() } }
        if service.hasFailover { route.changeActions { $0.retryPolicy.numRetries = .init(ProxyDefaults.innerRetries) } }
        if service.rewritesHost, service.hosts.contains(where: \.hasName) {
            route.changeActions { $0.autoHostRewrite = Google_Protobuf_BoolValue(true) }
        }
        set.insert(.route, try EncodedResource(name, route, clusters: [cluster]))
        return chain
    }

    private func cluster(_ service: ExternalService) throws -> EncodedResource {
        var cluster = try self.plainMessage(service.cluster)
        // Callers have limits of their own, and here all of them come together.
        cluster.circuitBreakers = .unlimited
        try cluster.speak(service.cluster.protocol, maxIdle: ProxyDefaults.externalIdleTime)
        if !service.hosts.isEmpty {
            cluster.type = .strictDns
            cluster.clearEdsClusterConfig()
            // By default, Envoy prefers IPv6 addresses, even on machines that can't reach them.
            cluster.dnsLookupFamily = .v4Preferred
            cluster.loadAssignment = EnvoyClusterLoadAssignment(cluster.name, [service.hosts])
        }
        let hasTLS: Bool = !service.tls.caFile.isEmpty
        if hasTLS {
            cluster.transportSocket = try EnvoyTransportSocket(
                EnvoyUpstreamTlsContext(to: service, self.settings.mesh.outgoingTLS))
        }
        var resource = try EncodedResource(cluster.name, cluster)
        resource.namesHosts = service.hosts.contains(where: \.hasName)
        guard hasTLS else { return resource }
        // Envoy refuses the cluster if it can't read the files. Then this service fails, but all others work.
        resource.awaitsFiles = true
        var closed = cluster
        closed.type = .static
        closed.clearEdsClusterConfig()
        closed.clearTransportSocket()
        closed.loadAssignment = EnvoyClusterLoadAssignment(cluster.name, [])
        resource.addPlainer(try EncodedResource(cluster.name, closed))
        return resource
    }
}

extension EnvoyListenerFilter {
    /// Reads the server name of TLS connections.
    static func serverNames() throws -> EnvoyListenerFilter {
        var filter = EnvoyListenerFilter()
        filter.name = "envoy.filters.listener.tls_inspector"
        filter.typedConfig = try Google_Protobuf_Any(encoding: EnvoyTlsInspector())
        return filter
    }
}

extension EnvoyRouteConfiguration {
    /// Leaves out the routes that respond themselves.
    fileprivate mutating func changeActions(_ change: (inout EnvoyRouteAction) throws -> Void) rethrows {
        for host in self.virtualHosts.indices {
            for route in self.virtualHosts[host].routes.indices
            where self.virtualHosts[host].routes[route].directResponse.status == 0 {
                try change(&self.virtualHosts[host].routes[route].route)
            }
        }
    }
}
