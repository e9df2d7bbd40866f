import JSON
import LocalAgent
import MeshAddresses
import MeshPolicy
import Registry
import Units

/// The facts that are equal for all proxies of an agent.
public struct MeshFacts: Sendable, Equatable {
    public var trustDomain: String
    public var datacenter: String
    /// The other datacenters to which there is a link.
    public var linked: Set<String> = []
    /// The peers with a mesh, by name.
    public var peers: [String: PeerBundle] = [:]
    public var exported: ExportedServices = .init(nil)
    /// What the services of peers speak.
    var importedProtocols: [ServiceIdentity: ServiceProtocol] = [:]
    /// Applies if no intention matches the source.
    public var fallback: Intention.Action
    /// True if this node advertises an IPv6 address.
    public var isOnIPv6: Bool = false
    /// The services that `*` means in a gateway's config entry, or those to which a mesh gateway leads.
    public var services: [String] = []
    /// For a mesh gateway: the named ports, by service.
    var portNames: [String: Set<String>] = [:]
    /// The services that a terminating gateway may represent, in lower case. Nil for all.
    public var permitted: Set<String>?
    /// The upstreams whose config entries the proxy may not read, in lower case.
    public var hidden: Set<String> = []
    /// The instances of clusters outside of the mesh, if some of them have a host name as address.
    public var hosts: [String: [MeshInstance]] = [:]
    /// By cluster: see `ExternalService.addresses`.
    var addresses: [String: [String]] = [:]
    /// The server names that the endpoints need, by cluster: see `Reach.serverName`.
    public var serverNames: [String: String] = [:]
    /// By cluster: see `MeshCluster.otherNames`, `endpoints` and `ejectedPercent`.
    var otherNames: [String: [String]] = [:]
    var endpoints: [String: [[MeshInstance]]] = [:]
    var ejectedPercents: [String: UInt32] = [:]
    /// The service of each prepared query that has found instances, by name and `QueryCall.datacenter`.
    var queried: [String: [String?: ServiceIdentity]] = [:]
    /// The keys of issuers of tokens, as key sets. Empty if they could not be loaded.
    public var tokenKeys: [TokenProvider.Keys: String] = [:]
    /// The services that a proxy with redirected connections may call, in lower case.
    public var callable: [String] = []
    /// Where they are registered, by service.
    public var places: [String: TransparentConnections.Places] = [:]
    /// The addresses at which several services are registered, also services that the proxy may not call.
    public var sharedPlaces: Set<MeshInstance.Place> = []
    /// The callable services that have sidecars, a gateway or routing.
    var meshed: Set<String> = []
    var extraAddresses: AddressTable = .init()

    public init(trustDomain: String, datacenter: String, fallback: Intention.Action, services: [String] = []) {
        self.trustDomain = trustDomain
        self.datacenter = datacenter
        self.fallback = fallback
        self.services = services
    }
}

extension ProxySnapshot {
    /// - Parameters:
    ///   - registry: the cluster's registry, or the view of `ViewTopic.meshPolicy`.
    ///   - last: what the proxy has. An upstream whose chain can't be used keeps its part of it.
    public init(
        _ registration: ProxyRegistration, _ registry: Registry, _ facts: MeshFacts, after last: ProxySnapshot? = nil
    ) {
        self.init(registration, PolicyReader(registry, facts), facts, after: last)
    }

    init(_ registration: ProxyRegistration, _ reader: PolicyReader, _ facts: MeshFacts, after last: ProxySnapshot?) {
        let registry = reader.registry
        let identity = ServiceIdentity(
            trustDomain: facts.trustDomain, datacenter: facts.datacenter, service: registration.service)
        let settings = registration.settings(over: reader.settings(of: registration.service))
        switch registration.kind {
        case .sidecar:
            self.init(
                identity: identity, registration: registration, settings: settings,
                role: .sidecar(reader.rules(toward: registration.service)),
                upstreams: registration.upstreams.filter { !$0.isQuery }.map { Upstream($0, settings, reader, facts) })
            let redirection = registration.redirection(settings)
            if redirection.isOn { self.redirect(redirection, reader, facts) }
        case .ingressGateway:
            let listeners = registry.ingressGateway(registration.service).value?.listeners ?? []
            self.init(
                identity: identity, registration: registration, settings: settings, role: .ingress(listeners),
                upstreams: Self.upstreams(of: listeners, settings, reader, facts))
        case .apiGateway:
            let gateway = registry.apiGateway(registration.service)
            let upstreams: [Upstream] = (gateway?.services ?? []).map { service in
                var upstream = Upstream(toward: service, settings, reader, facts)
                gateway?.limit(&upstream.settings, toward: service)
                return upstream
            }
            self.init(
                identity: identity, registration: registration, settings: settings, role: .api(gateway?.ports ?? []),
                upstreams: upstreams)
        case .meshGateway:
            self.init(
                identity: identity, registration: registration, settings: settings,
                role: .mesh(MeshGateway(registration, settings, registry, facts)), upstreams: [])
        case .terminatingGateway:
            let services = registry.terminatingGateway(registration.service).value.map {
                ExternalService.all(behind: $0, among: facts.services, registry, facts)
            }
            self.init(
                identity: identity, registration: registration, settings: settings,
                role: .terminating(services ?? []), upstreams: [])
        }
        self.isOnIPv6 = facts.isOnIPv6
        self.addExports(reader, facts)
        self.route(reader, facts, after: last)
        self.upstreams += registration.upstreams.filter(\.isQuery).map { Upstream(query: $0, settings, facts) }
        self.noteIgnoredZones(facts)
        self.boundExtensions()
        self.completeSettings(reader, facts)
        let providers: Set<String> = self.exports.reduce(self.tokenProviders) { $0.union($1.rules.tokenProviders) }
        self.issuers = registry.tokenProviders(providers).map { provider in
            var keys = facts.tokenKeys[provider.keys]
            if case .written(let text) = provider.keys { keys = text }
            // Until the first answer from a new place, the old keys count.
            let known = last?.issuers.first { sameName($0.provider.name, provider.name) }
            return TokenIssuer(provider: provider, keys: keys ?? known?.keys ?? "")
        }
        self.noteMissingIssuers(providers)
    }

    private mutating func boundExtensions() {
        if self.settings.extensions.isEmpty { return }
        let chains: (inbound: Int, outbound: Int) =
            switch self.role {
            case .sidecar: (1 + self.exports.count + self.registration.localPorts.count, self.upstreams.count)
            case .api(let ports): (ports.count, ports.count)
            case .terminating(let services): (services.count, services.count)
            case .ingress, .mesh: (1, 1)
            }
        self.settings.extensions = ExtensionBudget.fit(
            self.settings.extensions, proxyType: self.registration.kind.rawValue, chains: chains)
    }

    private mutating func noteIgnoredZones(_ facts: MeshFacts) {
        for cluster in self.clusters where cluster.prefersNearby {
            let service: String? = cluster.targets.first?.service.service
            let priorities: Int = cluster.targets.reduce(0) { $0 + ($1.prefersNearby ? 3 : 1) }
            if self.registration.nearness == nil {
                self.note(["PrioritizeByLocality has no effect: neither the proxy nor its agent has a locality"])
            } else if facts.hosts[cluster.name, default: []].count > 1 {
                self.note(["PrioritizeByLocality has no effect: an instance has a host name"], about: service)
            } else if priorities > ProxyDefaults.priorities {
                let reason: String =
                    "the last Failover targets may get no calls: with PrioritizeByLocality, the targets need up to "
                    + "\(priorities) priorities, and Envoy has \(ProxyDefaults.priorities)"
                self.note([reason], about: service)
            }
        }
    }

    /// The names of the issuers that the rules need, in lower case.
    private var tokenProviders: Set<String> {
        switch self.role {
        case .sidecar(let rules): rules.tokenProviders
        case .ingress, .mesh: []
        case .api(let ports): Set(ports.flatMap(\.tokens).flatMap(\.providers).map(\.name))
        case .terminating(let services): Set(services.flatMap(\.rules.tokenProviders))
        }
    }

    /// Adds the discovery chains.
    private mutating func route(_ reader: PolicyReader, _ facts: MeshFacts, after last: ProxySnapshot?) {
        for position in self.upstreams.indices {
            let upstream = self.upstreams[position]
            if facts.hides(upstream.service), upstream.identity.peer == nil { continue }
            do throws(ChainError) {
                let routing: UpstreamRouting? = try upstream.routing(reader, facts)
                self.upstreams[position].routing =
                    self.addingGateways(to: routing, of: upstream, reader, facts)?.completed(facts)
            } catch {
                let problem = Problem(
                    summary: "the routes to a service can't be used: proxies keep the old ones",
                    service: upstream.service, reason: error.text)
                if !self.problems.contains(problem) { self.problems.append(problem) }
                guard var kept = last?.upstreams.first(where: { $0.cluster == upstream.cluster }) else { continue }
                kept.bind = upstream.bind
                kept.routing?.setPeers(facts)
                self.upstreams[position] = kept
            }
        }
    }

    /// Each service once, with the settings of the first listener that names it.
    private static func upstreams(
        of listeners: [IngressGateway.Listener], _ settings: ServiceSettings, _ reader: PolicyReader, _ facts: MeshFacts
    ) -> [Upstream] {
        var upstreams: [Upstream] = []
        for service in listeners.flatMap(\.services) {
            for name in service.name == Intention.anyone ? facts.services : [service.name]
            where !upstreams.contains(where: { sameName($0.service, name) }) {
                var upstream = Upstream(toward: name, settings, reader, facts)
                upstream.settings.limits = service.limits
                upstream.settings.passiveHealthCheck = service.passiveHealthCheck
                upstreams.append(upstream)
            }
        }
        return upstreams
    }
}

extension MeshFacts {
    func hides(_ service: String) -> Bool { !self.hidden.isEmpty && self.hidden.contains(service.asciiLowercased) }

    func reaches(_ datacenter: String) -> Bool {
        if let peer = Place.peer(of: datacenter) { return self.peers[peer] != nil }
        return sameName(datacenter, self.datacenter) || self.linked.contains(datacenter.asciiLowercased)
    }

    func identity(_ service: String, in datacenter: String = "") -> ServiceIdentity {
        ServiceIdentity(
            trustDomain: self.trustDomain, datacenter: datacenter.isEmpty ? self.datacenter : datacenter,
            service: service)
    }
}

extension ProxySnapshot.Upstream {
    /// An upstream of a gateway, or of redirected connections.
    init(toward service: String, _ own: ServiceSettings, _ reader: PolicyReader, _ facts: MeshFacts) {
        let target = facts.hides(service) ? ServiceSettings() : reader.settings(of: service)
        self.init(
            service: service, identity: facts.identity(service), protocol: target.protocol,
            settings: own.upstream(service), requestTimeout: target.localRequestTimeout,
            idleTimeout: target.localIdleTimeout, bind: nil)
    }

    fileprivate init(
        _ upstream: ProxyRegistration.Upstream, _ own: ServiceSettings, _ reader: PolicyReader, _ facts: MeshFacts
    ) {
        let place: String = upstream.peer.map { Place.of(peer: $0) } ?? upstream.datacenter
        let identity: ServiceIdentity = facts.identity(upstream.service, in: place)
        let hasEntries: Bool = upstream.peer == nil && !facts.hides(upstream.service)
        var target: ServiceSettings = hasEntries ? reader.settings(of: upstream.service) : ServiceSettings()
        if let imported = facts.importedProtocols[identity] { target.protocol = imported }
        var settings = own.upstream(upstream.service, peer: upstream.peer)
        settings.apply(upstream.config)
        settings.meshGatewayMode = upstream.meshGatewayMode ?? settings.meshGatewayMode
        self.init(
            service: upstream.service, identity: identity,
            protocol: settings.protocol ?? target.protocol, settings: settings,
            requestTimeout: target.localRequestTimeout, idleTimeout: target.localIdleTimeout, bind: upstream.bind)
        if !upstream.port.isEmpty { self.select(port: upstream.port) }
    }

    /// As in Consul, a prepared query has no discovery chain, and only the registration sets its protocol.
    fileprivate init(query: ProxyRegistration.Upstream, _ own: ServiceSettings, _ facts: MeshFacts) {
        var settings: UpstreamSettings = own.upstreamDefaults
        settings.protocol = nil
        settings.apply(query.config)
        settings.meshGatewayMode = query.meshGatewayMode
        // The cluster has no endpoints while the service is unknown.
        let unknown: ServiceIdentity = facts.identity("prepared-query", in: query.datacenter)
        let far: String? = query.datacenter(otherThan: facts.datacenter)
        self.init(
            service: "prepared_query:\(query.service)", identity: facts.queried[query.service]?[far] ?? unknown,
            protocol: settings.protocol ?? .tcp, settings: settings, bind: query.bind)
        (self.query, self.queryDatacenter) = (query.service, far)
        if self.identity.datacenter != unknown.datacenter { self.failedOverFrom = unknown.datacenter }
    }

    /// - Parameter port: its name in lower case.
    mutating func select(port: String) {
        self.port = port
        // The settings say what the default port speaks.
        self.protocol = .tcp
    }
}

extension UpstreamRouting {
    /// Adds the settings that depend on the instances.
    fileprivate func completed(_ facts: MeshFacts) -> UpstreamRouting {
        var routing = self
        for (position, cluster) in self.clusters.enumerated() {
            routing.clusters[position].ejectedPercent = facts.ejectedPercents[cluster.name]
            routing.clusters[position].otherNames = facts.otherNames[cluster.name] ?? []
            routing.clusters[position].endpoints = facts.endpoints[cluster.name] ?? []
            guard let name = facts.serverNames[cluster.name],
                cluster.targets.contains(where: { $0.serverName == name || $0.externalName == name })
            else { continue }
            routing.clusters[position].serverName = name
        }
        return routing
    }

    /// What the routes leave with the service itself goes to the address that the caller has named. Subsets, other services
    /// and failover take precedence over the address.
    fileprivate func narrowing(_ service: ProxySnapshot.Upstream, to address: ProxySnapshot.Upstream) -> UpstreamRouting
    {
        var routing = self
        for (position, cluster) in self.clusters.enumerated()
        where (cluster.targets.first?.serverName ?? cluster.serverName) == service.serverName && !cluster.hasFailover {
            routing.renameCluster(at: position, to: address.cluster)
            routing.clusters[position].serverName = address.serverName
            routing.clusters[position].targets[0].serverName = nil
        }
        return routing
    }
}

extension ProxySnapshot.Upstream {
    /// Nil if everything goes to the service's own instances.
    fileprivate func routing(_ reader: PolicyReader, _ facts: MeshFacts) throws(ChainError) -> UpstreamRouting? {
        if !self.port.isEmpty || self.identity.peer != nil { return nil }
        if self.selection != nil {
            var service = self
            service.selection = nil
            return try service.routing(reader, facts)?.selecting(for: self)
        }
        if !self.address.isEmpty {
            var service = self
            service.address = ""
            return try service.routing(reader, facts)?.narrowing(service, to: self)
        }
        let chain: DiscoveryChain
        if self.settings.protocol == nil, sameName(self.identity.datacenter, facts.datacenter) {
            chain = try reader.chain(of: self.service)
        } else {
            var view = ChainView(datacenter: self.identity.datacenter, trustDomain: facts.trustDomain)
            view.protocol = self.settings.protocol?.rawValue
            chain = try reader.registry.discoveryChain(of: self.service, view).value.get()
        }
        let limits: (String) -> UpstreamRouting.Limits = { service in
            if sameName(service, self.service) {
                return UpstreamRouting.Limits(request: self.requestTimeout, idle: self.idleTimeout)
            }
            let settings = reader.settings(of: service)
            return UpstreamRouting.Limits(request: settings.localRequestTimeout, idle: settings.localIdleTimeout)
        }
        // Without entries, the names never contain a prefix, whatever the caller has changed.
        var plain = chain
        plain.customizationHash = ""
        let routing = try UpstreamRouting(plain, toward: self, facts, limits: limits)
        if routing == self.directRouting { return nil }
        if chain.customizationHash.isEmpty { return routing }
        return try UpstreamRouting(chain, toward: self, facts, limits: limits)
    }
}

extension UpstreamSettings {
    /// The `Config` block of one upstream in a registration. It takes precedence over all config entries.
    fileprivate mutating func apply(_ config: [String: JSONValue]) {
        if let name = config["protocol"]?.text, let known = ServiceProtocol(rawValue: name.asciiLowercased) {
            self.protocol = known
        }
        if let time = config["connect_timeout_ms"]?.milliseconds, time > .zero { self.connectTimeout = time }
        if let balance = config["balance_outbound_connections"]?.text {
            self.balancesConnections = balance == "exact_balance"
        }
        if let limits = config["limits"]?.fields {
            self.limits.maxConnections = limits["max_connections"]?.count ?? self.limits.maxConnections
            self.limits.maxPendingRequests = limits["max_pending_requests"]?.count ?? self.limits.maxPendingRequests
            self.limits.maxConcurrentRequests =
                limits["max_concurrent_requests"]?.count ?? self.limits.maxConcurrentRequests
        }
        if let check = config["passive_health_check"]?.fields {
            var settings = self.passiveHealthCheck ?? PassiveHealthCheck()
            settings.interval = check["interval"]?.duration ?? settings.interval
            settings.maxFailures = check["max_failures"]?.count ?? settings.maxFailures
            settings.baseEjectionTime = check["base_ejection_time"]?.duration ?? settings.baseEjectionTime
            settings.maxEjectionPercent = check["max_ejection_percent"]?.count ?? settings.maxEjectionPercent
            settings.enforcingConsecutive5xx =
                check["enforcing_consecutive_5xx"]?.count ?? settings.enforcingConsecutive5xx
            self.passiveHealthCheck = settings
        }
    }
}

extension JSONValue {
    /// A duration such as `10s`, or a number of nanoseconds.
    fileprivate var duration: Nanoseconds? {
        self.text.flatMap { GoDuration.parse($0) } ?? self.count.map { Nanoseconds(UInt64($0)) }
    }
}
