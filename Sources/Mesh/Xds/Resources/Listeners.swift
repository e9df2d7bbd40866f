import EnvoyMessages
import EnvoyProtocol
import JSON
import LocalAgent
import MeshPolicy
import SwiftProtobuf
import Units

extension ProxySnapshot {
    // MARK: - From the mesh to the service

    /// The listener for other proxies of the mesh. Rules for requests are in its route configuration. Envoy reads that
    /// for each request, even on open connections. A `RevocationFilter` ends what has begun under other rules.
    func addInbound(_ rules: DestinationRules, to set: inout ResourceSet) throws {
        let spoken = self.spokenProtocol
        set.insert(
            .cluster,
            try EncodedResource(
                MeshName.localApp,
                try self.localCluster(MeshName.localApp, port: self.registration.localPort, protocol: spoken)))
        let (address, port) = self.publicAddress
        var listener = EnvoyListener()
        listener.name = MeshName.listener(MeshName.publicListener, address, port)
        listener.address = self.listening(address, port)
        listener.trafficDirection = .inbound
        listener.keepAlive()
        if self.balancesInbound { listener.connectionBalanceConfig.exactBalance = .init() }
        let chain: EnvoyFilterChain = try self.inboundChain(rules, for: nil, &set)
        listener.filterChains = [chain]
        for export in self.exports {
            listener.filterChains.append(try self.inboundChain(rules, for: export, &set))
        }
        if self.readsServerNames || !self.exports.isEmpty || !self.registration.localPorts.isEmpty {
            listener.listenerFilters.append(try .serverNames())
        }
        let ports = try self.addPorts(rules, like: chain, to: &listener, &set)
        try self.addPlainCallers(to: &listener)
        set.insert(.listener, try EncodedResource(listener.name, listener, clusters: [MeshName.localApp] + ports))
    }

    /// - Parameter export: nil for the callers of our own mesh.
    private func inboundChain(_ rules: DestinationRules, for export: Export?, _ set: inout ResourceSet) throws
        -> EnvoyFilterChain
    {
        var chain: EnvoyFilterChain = try self.meshChain(
            named: export?.serverName ?? "", to: self.identity.service, rules, for: export, self.spokenProtocol, &set)
        if let export { chain.filterChainMatch.serverNames = [export.serverName] }
        chain.transportSocketConnectTimeout = Google_Protobuf_Duration(
            max(
                self.config("handshake_timeout_ms")?.milliseconds ?? ProxyDefaults.handshakeTimeout,
                .milliseconds(1)))
        chain.filters += try self.connectionLimit
        guard self.spokenProtocol.isHTTP else {
            chain.filters.append(try self.connections(MeshName.publicListener, to: MeshName.localApp))
            return chain
        }
        let rules: DestinationRules = export?.rules ?? rules
        let route: String = export.map { MeshName.peerRoutePrefix + $0.peer.name } ?? MeshName.publicListener
        let filters: [EnvoyHttpFilter] =
            try [self.revocationFilter(of: self.identity.service, rules, for: export, route: route, &set)]
            + self.callerFilters + [self.tokenFilter(rules, route: route, &set), .closed(), .rateLimits()]
        chain.filters.append(
            try self.requests(MeshName.publicListener, route: route, filters) {
                $0.inbound(self, isFromPeer: export != nil)
            })
        set.insert(.route, try self.inboundRoute(route, self.access(by: rules, export, readsRequests: true)))
        return chain
    }

    private func inboundRoute(_ name: String, _ access: EnvoyRBAC) throws -> EncodedResource {
        let timeout = self.registration.milliseconds("local_request_timeout_ms") ?? self.settings.localRequestTimeout
        let idle = self.registration.milliseconds("local_idle_timeout_ms") ?? self.settings.localIdleTimeout
        var route = try EnvoyRouteConfiguration(
            name, to: MeshName.localApp, timeout: self.spokenProtocol.requestTimeout(timeout),
            idle: idle)
        try route.admit(access)
        try route.limit(self.settings.rateLimits)
        return try EncodedResource(route.name, route, clusters: [MeshName.localApp])
    }

    /// The protocol of the service. The registration takes precedence.
    var spokenProtocol: ServiceProtocol {
        self.registration.config["protocol"]?.text.flatMap { ServiceProtocol(rawValue: $0.asciiLowercased) }
            ?? self.settings.protocol
    }

    var publicAddress: (String, Int) {
        let port = self.config("bind_port")?.count.flatMap { $0 > 0 ? $0 : nil } ?? self.registration.port
        let own = self.config("bind_address")?.text.flatMap(listeningAddress)
        // Other proxies connect to the registered address, which may be a host name.
        return (own ?? self.registeredAddress, port)
    }

    /// A proxy without an IP address of its own is reached at the address of its node.
    var registeredAddress: String {
        let written: String = self.registration.address
        return (written.isEmpty ? nil : listeningAddress(written)) ?? (self.isOnIPv6 ? "::" : "0.0.0.0")
    }

    /// `::` stands for both families on a node with IPv6, because checks come to 127.0.0.1. A gateway may have listeners for IPv4.
    func listening(_ address: String, _ port: Int) -> EnvoyAddress {
        var result: EnvoyAddress = .init(address, port)
        result.socketAddress.ipv4Compat =
            self.isOnIPv6 && address == "::" && self.gatewayAddresses?.places.contains { isIPv4($0.address) } != true
        return result
    }

    private var balancesInbound: Bool {
        self.registration.config["balance_inbound_connections"]?.text.map { $0 == "exact_balance" }
            ?? self.settings.balancesInboundConnections
    }

    var connectionLimit: [EnvoyFilter] {
        get throws {
            let limit =
                self.registration.config["max_inbound_connections"]?.count ?? self.settings.maxInboundConnections
            return limit > 0 ? [try EnvoyFilter.limit(connections: limit)] : []
        }
    }

    // MARK: - From the service to others

    /// Nil for an upstream without a listener of its own, or without a cluster.
    func listener(to upstream: Upstream) throws -> EncodedResource? {
        guard let bind = upstream.bind, let (chain, clusters) = try self.chain(to: upstream) else { return nil }
        var listener = EnvoyListener()
        switch bind {
        case .port(let address, let port):
            listener.name = MeshName.listener(upstream.service, address, port)
            listener.address = EnvoyAddress(address, port)
        case .socket(let path, let mode):
            listener.name = MeshName.listener(upstream.service, socketPath: path)
            listener.address = EnvoyAddress(socketPath: path, mode: mode)
        }
        listener.trafficDirection = .outbound
        if upstream.settings.balancesConnections { listener.connectionBalanceConfig.exactBalance = .init() }
        if upstream.protocol.isHTTP {
            listener.perConnectionBufferLimitBytes = Google_Protobuf_UInt32Value(ProxyDefaults.buffer)
        }
        listener.filterChains = [chain]
        return try EncodedResource(listener.name, listener, clusters: clusters)
    }

    /// The routes of requests to an upstream. Nil if it gets only connections.
    func routes(to upstream: Upstream) throws -> EncodedResource? {
        guard upstream.protocol.isHTTP else { return nil }
        let name = MeshName.route(to: upstream, from: self.identity)
        var route = EnvoyRouteConfiguration(name, try upstream.routes())
        route.retryRefusals(of: self.identity)
        return try EncodedResource(name, route, clusters: upstream.routedClusters)
    }

    /// The way to an upstream, with the clusters that it needs. Nil if the upstream has none.
    func chain(to upstream: Upstream) throws -> (chain: EnvoyFilterChain, clusters: [String])? {
        let statistics = MeshName.upstreamStatistics(upstream)
        var chain = EnvoyFilterChain()
        guard upstream.protocol.isHTTP else {
            guard let cluster = upstream.connectionCluster else { return nil }
            chain.filters = [try self.connections(statistics, to: cluster)]
            return (chain, [cluster.name])
        }
        let name = MeshName.route(to: upstream, from: self.identity)
        chain.filters = [try self.requests(statistics, route: name, []) { _ in }]
        return (chain, upstream.routedClusters)
    }

    // MARK: - Outside of the mesh

    /// Opens exactly these paths for clients without a certificate, such as metrics collectors and health checks.
    func addExposedPaths(to set: inout ResourceSet) throws {
        for path in self.exposedPaths where (1...65_535).contains(path.listenerPort) && !path.path.isEmpty {
            let (port, cluster) = self.cluster(of: path)
            if cluster != MeshName.localApp {
                set.insert(
                    .cluster,
                    try EncodedResource(cluster, try self.localCluster(cluster, port: port, protocol: path.protocol)))
            }
            let name = MeshName.exposedPath(path)
            let address = self.publicAddress.0
            var listener = EnvoyListener()
            listener.name = MeshName.listener(name, address, path.listenerPort)
            listener.address = self.listening(address, path.listenerPort)
            listener.trafficDirection = .inbound
            var chain = EnvoyFilterChain()
            chain.filters = [
                try self.requests(name, route: name, []) { $0.normalize(self.settings.mesh.normalization) }
            ]
            listener.filterChains = [chain]
            set.insert(.listener, try EncodedResource(listener.name, listener, clusters: [cluster]))
            var route = try EnvoyRouteConfiguration(name, to: cluster, timeout: nil, idle: nil)
            route.virtualHosts[0].routes.removeFirst()
            route.virtualHosts[0].routes[0].match.path = path.path
            set.insert(.route, try EncodedResource(name, route, clusters: [cluster]))
        }
    }

    /// The service's own cluster fits, unless the path has another port or is the only thing that needs HTTP/2.
    func cluster(of path: ProxyRegistration.ExposedPath) -> (port: Int, name: String) {
        let own = self.registration.localPort
        let port = path.localPort > 0 ? path.localPort : own
        let needsOther = path.protocol == .http2 && port > 0 && ![.http2, .grpc].contains(self.spokenProtocol)
        if port == own, !needsOther { return (port, MeshName.localApp) }
        let isMixed = self.exposedPaths.contains { $0.localPort == port && $0.protocol != .http2 }
        return (port, MeshName.exposedCluster(port, isSecond: isMixed && path.protocol == .http2))
    }

    var exposedPaths: [ProxyRegistration.ExposedPath] {
        if !self.registration.exposedPaths.isEmpty { return self.registration.exposedPaths }
        return self.settings.expose.paths.map {
            .init(path: $0.path, localPort: $0.localPathPort, listenerPort: $0.listenerPort, protocol: $0.protocol)
        }
    }

    // MARK: - Filters

    /// Parses requests and routes them by a route configuration that is sent separately.
    func requests(
        _ statistics: String, route: String, _ filters: [EnvoyHttpFilter],
        _ configure: (inout EnvoyHttpConnectionManager) -> Void
    ) throws -> EnvoyFilter {
        var manager = EnvoyHttpConnectionManager()
        manager.statPrefix = statistics
        manager.rds.configSource = .stream
        manager.rds.routeConfigName = route
        manager.httpFilters = filters + [try EnvoyHttpFilter("envoy.filters.http.router", EnvoyRouter())]
        manager.streamIdleTimeout = Google_Protobuf_Duration(ProxyDefaults.idleTimeout)
        var upgrade = EnvoyHttpConnectionManager.UpgradeConfig()
        upgrade.upgradeType = "websocket"
        manager.upgradeConfigs = [upgrade]
        // The service decides whether it wants an upload.
        manager.proxy100Continue = true
        // nginx passes requests on with HTTP/1.0. Apache's HttpClient offers TLS with each plain GET, and Envoy would answer 403.
        manager.httpProtocolOptions.acceptHTTP10 = true
        manager.httpProtocolOptions.defaultHostForHTTP10 = "localhost"
        // An offer may also name the protocol inside TLS (RFC 2817 §3.2).
        manager.httpProtocolOptions.ignoreHTTP11Upgrade = ["TLS/", "HTTP/1."].map { name in
            var offer: EnvoyStringMatcher = .init()
            (offer.prefix, offer.ignoreCase) = (name, true)
            return offer
        }
        let size: Int = self.registration.config["max_request_headers_kb"]?.count ?? self.settings.maxRequestHeadersKB
        if size > 0 { manager.maxRequestHeadersKb = Google_Protobuf_UInt32Value(clamping: size) }
        manager.accessLog = try self.accessLog
        if let tracing = try self.listenerTracing { manager.tracing = tracing }
        configure(&manager)
        return try EnvoyFilter("envoy.filters.network.http_connection_manager", manager)
    }

    /// Refuses every connection, and logs it. A log of the listener itself could not change without closing all connections.
    func closedChain() throws -> EnvoyFilterChain {
        var proxy: ProxySnapshot = self
        if self.settings.accessLogs.leavesOutListener { proxy.settings.accessLogs.isEnabled = false }
        var chain = EnvoyFilterChain()
        chain.name = MeshName.closed
        chain.filters = [try .admit(EnvoyRBAC()), try proxy.connections(MeshName.publicListener, to: MeshName.closed)]
        return chain
    }

    func connections(_ statistics: String, to cluster: MeshCluster) throws -> EnvoyFilter {
        let policies = cluster.loadBalancer?.hashPolicies ?? []
        return try self.connections(
            statistics, to: cluster.name, byAddress: policies.contains { $0.source == .sourceAddress })
    }

    /// Forwards connections without parsing them.
    /// - Parameter byAddress: true if the client's address decides which instance gets the connection.
    func connections(_ statistics: String, to cluster: String, byAddress: Bool = false) throws -> EnvoyFilter {
        var proxy = EnvoyTcpProxy()
        proxy.statPrefix = statistics
        proxy.cluster = cluster
        // If an instance is gone but still in the catalog, Envoy tries another one, so the connection does not fail.
        if !cluster.hasPrefix(MeshName.localApp) {
            proxy.maxConnectAttempts = Google_Protobuf_UInt32Value(ProxyDefaults.connectAttempts)
            // Without pauses, all attempts could be over before Envoy applies an ejection. A pause is at most ten times as long.
            proxy.backoffOptions.baseInterval = Google_Protobuf_Duration(.milliseconds(1))
        }
        // By default, Envoy would close a connection that was idle for an hour, such as a pooled one to a database.
        proxy.idleTimeout = Google_Protobuf_Duration(.zero)
        if byAddress {
            var policy = EnvoyHashPolicy()
            policy.sourceIp = .init()
            proxy.hashPolicy = [policy]
        }
        proxy.accessLog = try self.accessLog
        return try EnvoyFilter("envoy.filters.network.tcp_proxy", proxy)
    }
}

extension EnvoyFilter {
    /// Each filter chain counts its own connections.
    static func limit(connections: Int) throws -> EnvoyFilter {
        var filter = EnvoyConnectionLimit()
        filter.statPrefix = "inbound_connection_limit"
        filter.maxConnections = Google_Protobuf_UInt64Value(UInt64(max(1, connections)))
        return try EnvoyFilter("envoy.filters.network.connection_limit", filter)
    }
}

extension EnvoyHttpConnectionManager {
    /// Resolves dot segments. Otherwise another spelling (`/v1/../secret`) could bypass the rules.
    mutating func normalize(_ normalization: RequestNormalization) {
        self.normalizePath = Google_Protobuf_BoolValue(true)
        self.mergeSlashes = normalization.mergesSlashes
        self.pathWithEscapedSlashesAction =
            switch normalization.escapedSlashes {
            case .keep: .keepUnchanged
            case .reject: .rejectRequest
            case .redirect: .unescapeAndRedirect
            case .unescape: .unescapeAndForward
            }
        self.commonHTTPProtocolOptions.headersWithUnderscoresAction =
            switch normalization.underscores {
            case .allow: .allow
            case .reject: .rejectRequest
            case .dropHeader: .dropHeader
            }
    }

    /// Tells the service whose certificate the client presented.
    fileprivate mutating func inbound(_ proxy: ProxySnapshot, isFromPeer: Bool) {
        self.normalize(proxy.settings.mesh.normalization)
        self.localReplyConfig.mappers = RetryHint.mappers
        if proxy.settings.mesh.sanitizesForwardedClientCertificate {
            self.forwardClientCertDetails = .sanitize
            return
        }
        // A peer could name one of our services as an earlier hop.
        self.forwardClientCertDetails = isFromPeer ? .sanitizeSet : .appendForward
        self.setCurrentClientCertDetails.subject = Google_Protobuf_BoolValue(true)
        self.setCurrentClientCertDetails.cert = true
        self.setCurrentClientCertDetails.chain = true
        self.setCurrentClientCertDetails.dns = true
        self.setCurrentClientCertDetails.uri = true
    }
}
