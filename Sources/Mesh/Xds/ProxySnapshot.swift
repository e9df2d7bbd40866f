import LocalAgent
import MeshPolicy
import Revocation
import Units

/// Everything that a proxy's configuration depends on, except for the instances of its upstreams and the certificates.
/// Those change independently and are sent separately. Equal snapshots produce equal resources.
public struct ProxySnapshot: Sendable, Equatable {
    /// The identity of the proxy. Its leaf certificate contains it.
    public var identity: ServiceIdentity
    public var registration: ProxyRegistration
    /// The settings of the service behind the proxy, or of the gateway itself.
    public var settings: ServiceSettings
    public var role: Role
    /// The upstreams in the order of the registration, one for each listening address. Prepared queries come last.
    public var upstreams: [Upstream]
    /// The connections that the machine redirects to the proxy. Nil if the proxy expects none.
    public var redirected: TransparentConnections?
    /// The issuers whose tokens requests to or through this proxy must carry.
    public var issuers: [TokenIssuer] = []
    /// The clusters of services that the proxy's token may not read. They have no endpoints.
    var hiddenClusters: Set<String> = []
    /// The services that peers may reach through this sidecar or terminating gateway.
    var exports: [Export] = []
    /// False for a sidecar whose listener is already open without. Envoy closes all connections of a listener that begins to read them.
    var readsServerNames: Bool = true
    /// True if callers may name a port before the sidecar has it. The sidecar must read server names.
    var expectsPorts: Bool = false
    var exposedChecks: [ExposedCheck] = []
    /// The marks of its `ConnectionGate`s, by `Entrance.gate`.
    public var gateMarks: [String: CallerMarks] = [:]
    /// True if the proxy's node advertises an IPv6 address.
    public var isOnIPv6: Bool = false
    /// What the proxy was told to do and does not do.
    public var problems: [Problem] = []

    /// Something that keeps a proxy from working.
    public struct Problem: Sendable, Hashable {
        /// The message in the log. It contains no names.
        public var summary: String
        /// "" if the problem is not that of one service.
        public var service = ""
        /// "" if the reason names no node.
        public var node = ""
        public var reason: String
        var code: ProxyStream.Problem.Code = .other
        var place: String?
    }

    public enum Role: Sendable, Equatable {
        /// The proxy of one service instance. The rules say who may talk to the service.
        case sidecar(DestinationRules)
        /// A gateway from outside into the mesh. The rules of the destinations say which services it may reach.
        case ingress([IngressGateway.Listener])
        /// A gateway into the mesh with routes of its own.
        case api([APIGateway.Port])
        /// A gateway from the mesh to services outside of it.
        case terminating([ExternalService])
        /// A gateway between datacenters or peers.
        case mesh(MeshGateway)
    }

    /// A service that the proxy connects to.
    public struct Upstream: Sendable, Equatable {
        /// The name as written in the registration.
        public var service: String
        /// The identity that the other side must prove. Other certificates are refused.
        public var identity: ServiceIdentity
        public var `protocol`: ServiceProtocol
        public var settings: UpstreamSettings
        /// The timeout of a whole request. Nil means the proxy's default, and zero means no timeout. It comes from the
        /// destination's settings, so that both ends agree.
        public var requestTimeout: Nanoseconds?
        /// The timeout of a request without any data in either direction. Nil and zero have the same meaning.
        public var idleTimeout: Nanoseconds?
        /// Nil for a gateway, which has its own listeners, and for redirected connections.
        public var bind: Bind?
        /// Nil if everything goes to the service's own instances, with the settings above.
        public var routing: UpstreamRouting?
        /// One of the service's ports, in lower case. Its connections go directly to the service's own instances. "" means the
        /// default port.
        public var port = ""
        /// One of several addresses of a service outside of the catalog. The gateway connects to exactly this one. "" means any.
        public var address = ""
        /// Nil means all instances.
        var selection: Selection?
        /// The name or id of the prepared query that chooses the instances. "" for none.
        public var query: String = ""
        /// The other datacenter that executes the query. Nil for the proxy's own.
        var queryDatacenter: String?
        /// The datacenter that executes the query, if the query has failed over to another.
        var failedOverFrom: String?

        public init(
            service: String, identity: ServiceIdentity, protocol: ServiceProtocol, settings: UpstreamSettings,
            requestTimeout: Nanoseconds? = nil, idleTimeout: Nanoseconds? = nil, bind: Bind?
        ) {
            self.service = service
            self.identity = identity
            self.protocol = `protocol`
            self.settings = settings
            self.requestTimeout = requestTimeout
            self.idleTimeout = idleTimeout
            self.bind = bind
        }

        /// The name of the cluster with the service's own instances.
        public var cluster: String {
            // The name changes with the query's service. So no cluster gets endpoints whose certificates it refuses.
            if !self.query.isEmpty {
                // Dots separate the tags in the names of Envoy's statistics.
                let label: String = PercentEncoding.of(self.query).map { $0 == "." ? "%2E" : String($0) }.joined()
                // The other datacenter may have a query with the same name.
                let origin: String = self.failedOverFrom.map { "-from-\($0)" } ?? ""
                return "query-\(label)\(origin)~\(MeshName.cluster(self.identity))"
            }
            if let selection { return MeshName.cluster(self.identity, port: self.port, selection) }
            return self.address.isEmpty
                ? MeshName.cluster(self.identity, port: self.port)
                : MeshName.cluster(self.identity, address: self.address)
        }

        /// The server name (SNI) of that cluster's connections.
        var serverName: String {
            self.address.isEmpty
                ? MeshName.serverName(self.identity, port: self.port)
                : MeshName.serverName(self.identity, address: self.address)
        }
    }

    /// The local address where the service finds an upstream.
    public enum Bind: Sendable, Equatable {
        case port(address: String, port: Int)
        case socket(path: String, mode: UInt32)
    }

    public init(
        identity: ServiceIdentity, registration: ProxyRegistration, settings: ServiceSettings, role: Role,
        upstreams: [Upstream]
    ) {
        self.identity = identity
        self.registration = registration
        self.settings = settings
        self.role = role
        self.upstreams = upstreams
    }

    /// The clusters, listeners and routes. Endpoints and secrets are built separately.
    public func resources() throws -> ResourceSet {
        var set = try self.extended(self.written())
        try self.addExposedChecks(to: &set)
        for form in self.plainerForms {
            for (name, plainer) in try form.extended(form.written())[.listener] {
                for one in [plainer] + plainer.plainer { set[.listener][name]?.addPlainer(one) }
            }
        }
        return set
    }

    /// If Envoy can't write the log file, or can't use a text about traces, it refuses the listener, including its rules
    /// for connections. So each listener has plainer forms without the one, without the other, and without both.
    var plainerForms: [ProxySnapshot] {
        var forms: [ProxySnapshot] = []
        if !self.settings.tracingTexts.isEmpty {
            forms = [self]
            forms[0].settings.tracingTexts = TracingTexts()
        }
        guard case .file = self.settings.accessLogs.sink, self.settings.accessLogs.isEnabled else { return forms }
        for var form in [self] + forms {
            form.settings.accessLogs.isEnabled = false
            forms.append(form)
        }
        return forms
    }

    func resource(_ cluster: MeshCluster) throws -> EncodedResource {
        try EncodedResource(cluster.name, try self.message(cluster))
    }

    /// The services outside of the mesh whose certificates a terminating gateway shows, in lower case.
    public var represented: Set<String> {
        guard case .terminating(let services) = self.role else { return [] }
        return Set(services.map(\.identity.service))
    }

    /// The certificates that an API gateway shows to its clients.
    public var gatewayCertificates: Set<CertificateReference> {
        guard case .api(let ports) = self.role else { return [] }
        return Set(ports.flatMap(\.certificates))
    }

    /// The clusters, each name once. Several upstreams can lead to the same cluster. It has the settings of the one that names the
    /// service, or else of the first.
    public var clusters: [MeshCluster] {
        if case .terminating(let services) = self.role { return services.map(\.cluster) }
        if case .mesh(let gateway) = self.role { return gateway.clusters }
        var places: [String: Int] = [:]
        var clusters: [(cluster: MeshCluster, isOwn: Bool)] = []
        for upstream in self.upstreams {
            for cluster in upstream.effectiveRouting.clusters {
                let isOwn = cluster.targets.first?.service == upstream.identity
                guard let place = places[cluster.name] else {
                    places[cluster.name] = clusters.count
                    clusters.append((cluster, isOwn))
                    continue
                }
                if isOwn, !clusters[place].isOwn { clusters[place] = (cluster, isOwn) }
            }
        }
        return clusters.map(\.cluster)
    }

    private func written() throws -> ResourceSet {
        var set = ResourceSet()
        if let tracing = self.settings.tracing { set.insert(.cluster, try EncodedResource.collector(tracing)) }
        let places = self.gatewayAddresses?.places ?? []
        if case .terminating(let services) = self.role {
            for place in places { try self.addTerminatingGateway(to: services, at: place, &set) }
            return set
        }
        if case .mesh(let gateway) = self.role {
            try self.addMeshGateway(gateway, at: places, &set)
            return set
        }
        for cluster in self.clusters { set.insert(.cluster, try self.resource(cluster)) }
        switch self.role {
        case .terminating, .mesh: break
        case .api(let ports):
            for port in ports {
                for place in places { try self.addPort(port, at: place.address, to: &set) }
            }
        case .sidecar(let rules):
            try self.addInbound(rules, to: &set)
            try self.addExposedPaths(to: &set)
            for upstream in self.upstreams {
                if let listener = try self.listener(to: upstream) { set.insert(.listener, listener) }
                if let routes = try self.routes(to: upstream) { set.insert(.route, routes) }
            }
            if let redirected { try self.addOutbound(redirected, to: &set) }
        case .ingress(let listeners):
            for listener in listeners {
                for place in places { try self.addGateway(listener, at: place.address, to: &set) }
            }
        }
        return set
    }
}
