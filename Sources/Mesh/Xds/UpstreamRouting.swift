import MeshPolicy
import Units

/// Where a proxy sends the traffic to one upstream: its discovery chain, reduced to what a proxy needs.
public struct UpstreamRouting: Sendable, Equatable {
    /// The clusters, each name once, in order.
    public var clusters: [MeshCluster]
    /// The first match decides. The last route takes everything.
    public var routes: [Route]

    public struct Route: Sendable, Equatable {
        public var match = RouteMatch()
        public var prefixRewrite = ""
        /// The timeout of a whole request. Nil means the proxy's default, and zero means no timeout.
        public var requestTimeout: Nanoseconds?
        /// The timeout without data in either direction. Nil means the proxy's default, and zero means no timeout.
        public var idleTimeout: Nanoseconds?
        public var retries = RouteAction.Retries()
        public var hashPolicies: [LoadBalancer.HashPolicy] = []
        /// A route has at least one leg. Chance decides, by weight.
        public var legs: [Leg]
    }

    public struct Leg: Sendable, Equatable {
        /// The name of the cluster.
        public var cluster: String
        public var weight = 1
        public var requestHeaders = HeaderEdits([])
        public var responseHeaders = HeaderEdits([])
        /// Replaces that of the route. Empty if it has none.
        var prefixRewrite: String = ""
    }

    mutating func renameCluster(at position: Int, to name: String) {
        let old: String = self.clusters[position].name
        self.clusters[position].name = name
        for route in self.routes.indices {
            for leg in self.routes[route].legs.indices where self.routes[route].legs[leg].cluster == old {
                self.routes[route].legs[leg].cluster = name
            }
        }
    }
}

/// A group of endpoints with the same settings.
public struct MeshCluster: Sendable, Equatable {
    public var name: String
    /// The server name (SNI) of TLS connections.
    public var serverName: String
    public var `protocol`: ServiceProtocol
    public var settings: UpstreamSettings
    public var loadBalancer: LoadBalancer?
    /// A cluster has at least one target. The first target with a healthy instance gets all traffic.
    public var targets: [Target]
    /// The share of all endpoints that may be ejected, if the cluster has failover targets. Nil for the default.
    var ejectedPercent: UInt32?
    /// The server names that some endpoints need instead of `serverName`.
    var otherNames: [String] = []
    /// By priority. Empty unless they must be a part of the cluster: see `NamedEndpoints.repeatsGateways`.
    var endpoints: [[MeshInstance]] = []
    /// True if a prepared query chooses the endpoints.
    var isOfQuery: Bool = false

    /// Some of the instances of a service.
    public struct Target: Sendable, Hashable {
        public var service: ServiceIdentity
        /// The name of the subset that `filter` and `takesOnlyPassing` come from. Empty for all instances.
        public var subset = ""
        /// An expression that the instances must fit. Empty for all.
        public var filter = ""
        /// True excludes instances with warnings.
        public var takesOnlyPassing = false
        /// One of the service's ports, in lower case. Only instances with this port count. "" means the default port.
        public var port = ""
        /// True for the service's plain instances, to which a terminating gateway connects. False for its endpoints in the mesh.
        public var isOutside = false
        /// True if the certificates of these instances must have their addresses.
        var certifiesAddresses: Bool = false
        /// The name under which a terminating gateway knows the target. Nil if that is the cluster's own server name.
        public var serverName: String?
        /// The `ExternalSNI`: the server name for endpoints other than terminating gateways.
        var externalName: String?
        /// True if the instances that are nearest to the proxy get all traffic.
        var prefersNearby: Bool = false
        /// Always `direct` in the proxy's own datacenter.
        var gatewayMode: MeshGatewayMode = .direct
        /// Nil unless the cluster belongs to a mesh gateway.
        var relay: MeshGateway.Relay?
        /// Nil unless the target is at a known peer.
        var bundle: PeerBundle?
        /// Nil unless a platform chooses the instances.
        var selection: Selection?

        public init(_ service: ServiceIdentity, filter: String = "", takesOnlyPassing: Bool = false) {
            self.service = service
            self.filter = filter
            self.takesOnlyPassing = takesOnlyPassing
        }
    }

    /// The services that the endpoints can belong to. The proxy accepts no other certificates.
    var identities: [ServiceIdentity] {
        var seen: Set<ServiceIdentity> = []
        return self.targets.map(\.service).filter { seen.insert($0).inserted }
    }

    var hasFailover: Bool { self.targets.count > 1 }

    var usesMeshGateways: Bool { self.targets.contains { $0.gatewayMode != .direct } }

    var prefersNearby: Bool { self.targets.contains(where: \.prefersNearby) }
}

// MARK: - From a chain

extension UpstreamRouting {
    /// The time limits that a service has set for requests to it.
    struct Limits {
        var request: Nanoseconds?
        var idle: Nanoseconds?
    }

    /// - Parameter limits: of a service, by its name.
    /// - Throws: if the chain refers to something that it does not contain.
    init(
        _ chain: DiscoveryChain, toward upstream: ProxySnapshot.Upstream, _ facts: MeshFacts,
        limits: (String) -> Limits
    ) throws(ChainError) {
        let reader = ChainReader(chain: chain, upstream: upstream, facts: facts)
        var clusters: [String: MeshCluster] = [:]
        for case .resolver(let resolver) in chain.nodes.values {
            let cluster = try reader.cluster(resolver)
            clusters[cluster.name] = cluster
        }
        self.clusters = clusters.values.sorted { $0.name < $1.name }
        var routes: [Route] = []
        if case .router(let written)? = chain.nodes[chain.start] {
            for route in written {
                routes.append(try reader.route(route.match, route.action, to: route.next, limits: limits))
            }
        } else {
            routes = [try reader.route(RouteMatch(), RouteAction(), to: chain.start, limits: limits)]
        }
        guard !routes.isEmpty else { throw ChainError("the router of \"\(chain.service)\" has no routes") }
        self.routes = routes
    }
}

private struct ChainReader {
    var chain: DiscoveryChain
    var upstream: ProxySnapshot.Upstream
    var facts: MeshFacts

    func target(_ id: String) throws(ChainError) -> DiscoveryChain.Target {
        guard let target = self.chain.targets[id] else { throw self.lacks("target \"\(id)\"") }
        return target
    }

    private func lacks(_ what: String) -> ChainError {
        ChainError("the discovery chain of \"\(self.chain.service)\" lacks the \(what)")
    }

    private func identity(_ target: DiscoveryChain.Target) -> ServiceIdentity {
        ServiceIdentity(
            trustDomain: self.upstream.identity.trustDomain, datacenter: target.datacenter, service: target.service)
    }

    /// The names of clusters are in lower case, like those in certificates.
    private func name(_ target: DiscoveryChain.Target) -> String {
        let prefix = self.chain.customizationHash.isEmpty ? "" : "\(self.chain.customizationHash)~"
        return (prefix + target.name).asciiLowercased
    }

    func cluster(_ resolver: DiscoveryChain.Resolver) throws(ChainError) -> MeshCluster {
        let first = try self.target(resolver.target)
        var targets: [MeshCluster.Target] = []
        for id in [resolver.target] + resolver.failover {
            let target = try self.target(id)
            // `noteUnusedParts` warns of a datacenter without a link, and of an unknown peer.
            guard id == resolver.target || self.facts.reaches(target.datacenter) else { continue }
            var made = MeshCluster.Target(
                self.identity(target), filter: target.filter, takesOnlyPassing: target.takesOnlyPassing)
            (made.subset, made.prefersNearby) = (target.subset, target.prefersNearby)
            if id != resolver.target || target.isExternal { made.serverName = target.name.asciiLowercased }
            if target.isExternal {
                // Earlier versions have stored any text.
                if let why = DiscoveryChain.Target.problem(ofServerName: target.serverName) {
                    throw ChainError("the ExternalSNI of \"\(target.service)\" \(why)")
                }
                made.externalName = target.serverName
            }
            targets.append(made)
        }
        var settings = self.upstream.settings
        // The caller's own settings take precedence.
        if settings.connectTimeout == UpstreamSettings().connectTimeout {
            settings.connectTimeout = resolver.connectTimeout
        }
        return MeshCluster(
            name: self.name(first), serverName: first.isExternal ? first.serverName : first.name.asciiLowercased,
            protocol: self.upstream.protocol, settings: settings, loadBalancer: resolver.loadBalancer, targets: targets)
    }

    func route(
        _ match: RouteMatch, _ action: RouteAction, to next: DiscoveryChain.NodeName,
        limits: (String) -> UpstreamRouting.Limits
    ) throws(ChainError) -> UpstreamRouting.Route {
        var resolvers: [DiscoveryChain.Resolver] = []
        var legs: [UpstreamRouting.Leg] = []
        for split in try self.splits(next) {
            guard case .resolver(let resolver)? = self.chain.nodes[split.next] else {
                throw self.lacks("node \(split.next)")
            }
            resolvers.append(resolver)
            legs.append(
                UpstreamRouting.Leg(
                    cluster: self.name(try self.target(resolver.target)), weight: split.weight,
                    requestHeaders: HeaderEdits([action.requestHeaders] + split.requestHeaders),
                    responseHeaders: HeaderEdits(split.responseHeaders + [action.responseHeaders])))
        }
        guard !legs.isEmpty else { throw ChainError("a splitter of \"\(self.chain.service)\" has no splits") }
        var route = UpstreamRouting.Route(legs: legs)
        route.match = match
        route.prefixRewrite = action.prefixRewrite
        route.retries = action.retries
        route.hashPolicies = resolvers.lazy.compactMap(\.loadBalancer).map(\.hashPolicies).first { !$0.isEmpty } ?? []
        let targets = try resolvers.map { resolver throws(ChainError) in try self.target(resolver.target) }
        let own: [UpstreamRouting.Limits] = targets.map {
            $0.peer == nil ? limits($0.service) : UpstreamRouting.Limits()
        }
        let timeouts = zip(resolvers, own).map {
            $0.requestTimeout ?? self.upstream.protocol.requestTimeout($1.request)
        }
        route.requestTimeout = action.requestTimeout ?? longest(timeouts, ProxyDefaults.requestTimeout)
        route.idleTimeout = action.idleTimeout ?? longest(own.map(\.idle), ProxyDefaults.idleTimeout)
        return route
    }

    private struct Split {
        var weight = 1
        var requestHeaders: [HeaderChanges] = []
        var responseHeaders: [HeaderChanges] = []
        var next: DiscoveryChain.NodeName
    }

    private func splits(_ name: DiscoveryChain.NodeName) throws(ChainError) -> [Split] {
        guard case .splitter(let splits)? = self.chain.nodes[name] else { return [Split(next: name)] }
        return splits.map {
            Split(
                weight: $0.weight, requestHeaders: $0.requestHeaders, responseHeaders: $0.responseHeaders, next: $0.next
            )
        }
    }
}

/// Nil if all are nil. Zero means no limit, and nil means the default.
func longest(_ times: [Nanoseconds?], _ normal: Nanoseconds) -> Nanoseconds? {
    if times.allSatisfy({ $0 == nil }) { return nil }
    if times.contains(.zero) { return .zero }
    return times.map { $0 ?? normal }.max()
}

// MARK: - Without a chain

extension ProxySnapshot.Upstream {
    /// Everything goes to the service's own instances.
    var directRouting: UpstreamRouting {
        var target = MeshCluster.Target(self.identity)
        target.port = self.port
        let cluster = MeshCluster(
            name: self.cluster, serverName: self.serverName,
            protocol: self.protocol,
            settings: self.settings, targets: [target], isOfQuery: !self.query.isEmpty)
        var route = UpstreamRouting.Route(legs: [UpstreamRouting.Leg(cluster: cluster.name)])
        route.requestTimeout = self.protocol.requestTimeout(self.requestTimeout)
        route.idleTimeout = self.idleTimeout
        return UpstreamRouting(clusters: [cluster], routes: [route]).selecting(for: self)
    }

    /// The routing in force: the chain's, or the direct one.
    public var effectiveRouting: UpstreamRouting { self.routing ?? self.directRouting }
}
