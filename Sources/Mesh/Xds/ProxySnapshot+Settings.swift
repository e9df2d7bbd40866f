import JSON
import LocalAgent
import MeshPolicy
import Registry
import Units

// Settings that depend on each other, and the problems of those that can't be obeyed.

extension ProxyRegistration {
    /// The settings of the config entries, with those of the registration that concern all its upstreams.
    func settings(over entries: ServiceSettings) -> ServiceSettings {
        var settings = entries
        settings.tracingTexts.apply(self.config)
        guard let timeout = self.milliseconds("connect_timeout_ms"), timeout > .zero else { return settings }
        settings.upstreamDefaults.connectTimeout = timeout
        for (name, own) in entries.upstreams where own.connectTimeout == entries.upstreamDefaults.connectTimeout {
            settings.upstreams[name]?.connectTimeout = timeout
        }
        for (peer, upstreams) in entries.peerUpstreams {
            for (name, own) in upstreams where own.connectTimeout == entries.upstreamDefaults.connectTimeout {
                settings.peerUpstreams[peer]?[name]?.connectTimeout = timeout
            }
        }
        return settings
    }
}

extension RouteTimeouts {
    /// The limit for whole requests at the service's own proxy, unless the service sets one. Nil for the default.
    fileprivate func request(for spoken: ServiceProtocol) -> Nanoseconds? {
        let normal = spoken.requestTimeout(nil) ?? ProxyDefaults.requestTimeout
        return self.request.flatMap { isLonger($0, than: normal) ? $0 : nil }
    }

    /// The limit for pauses. Any limit would also end WebSockets, which have none by default. So it is left to the callers.
    fileprivate var pause: Nanoseconds? {
        self.idle.flatMap { isLonger($0, than: ProxyDefaults.idleTimeout) ? Nanoseconds.zero : nil }
    }
}

/// Zero means no limit.
private func isLonger(_ time: Nanoseconds, than other: Nanoseconds) -> Bool {
    other != .zero && (time == .zero || time > other)
}

private func words(_ limit: Nanoseconds) -> String { limit == .zero ? "no limit" : GoDuration.format(limit) }

extension ProxySnapshot {
    /// A setting in `Config`. The registration takes precedence over the `proxy-defaults`.
    func config(_ key: String) -> JSONValue? { self.registration.config[key] ?? self.settings.proxyConfig[key] }

    /// Call this when the role and the upstreams are complete.
    mutating func completeSettings(_ reader: PolicyReader, _ facts: MeshFacts) {
        self.note(self.registration.problems + (self.gatewayAddresses?.problems ?? []))
        self.note(self.unusedTracing)
        self.note(self.extensionProblems)
        self.add(self.registration.unusableUpstreams)
        switch self.role {
        case .sidecar(let rules):
            self.waitForRoutes(reader.routeTimeouts(toward: self.registration.service))
            self.noteUnreadRequests(rules)
            for export in self.exports { self.noteUnreadRequests(export.rules) }
            if self.settings.isPermissive, let why = self.whyStrict {
                self.note(["MutualTLSMode permissive has no effect: \(why)"])
            }
            if let address = self.config("bind_address")?.text, listeningAddress(address) == nil {
                self.note(["Config.bind_address of the proxy-defaults has no effect: it must be an IP address"])
            }
        case .terminating(let services): self.role = .terminating(services.map { self.completed($0, reader) })
        case .mesh(let gateway):
            for reason in gateway.problems {
                let problem = Problem(
                    summary: "a mesh gateway has no address for peers", service: self.registration.service,
                    reason: "\(reason). \(PeerEntrance.advice)")
                self.add([problem])
            }
        case .api: self.note(reader.registry.apiGateway(self.registration.service)?.problems ?? [])
        case .ingress(let listeners): for listener in listeners { self.noteSharedHosts(listener) }
        }
        if self.registration.kind != .sidecar {
            self.noteSettingsOfSidecars(reader)
            self.noteEdgeSettings()
        }
        for upstream in self.upstreams {
            self.noteUnusedParts(of: upstream, reader, facts)
            self.noteZeroLimits(of: upstream)
            self.noteGatewayLimits(of: upstream, reader, facts)
        }
        if self.settings.accessLogs.isEnabled, !self.settings.accessLogs.hasReadableFormat {
            self.note(["AccessLogs.JSONFormat of the proxy-defaults is no JSON object: the default format is used"])
        }
    }

    /// Call this when the issuers are known.
    /// - Parameter needed: the names of the providers, in lower case.
    mutating func noteMissingIssuers(_ needed: Set<String>) {
        for name in needed.subtracting(self.issuers.map(\.provider.name)).sorted() {
            self.note(["there is no jwt-provider \"\(name)\": requests that need its tokens fail"])
        }
    }

    /// - Parameter service: nil for the proxy's own.
    mutating func note(_ reasons: [String], about service: String? = nil) {
        let service = service ?? self.registration.service
        self.add(
            reasons.map {
                Problem(summary: "a proxy can't obey a setting", service: service, reason: $0, code: .ignoredSetting)
            })
    }

    private mutating func add(_ problems: [Problem]) {
        for problem in problems where !self.problems.contains(problem) { self.problems.append(problem) }
    }

    /// Earlier versions read 0 as the default, so a file that worked can stop all calls.
    private mutating func noteZeroLimits(of upstream: Upstream) {
        let limits = upstream.settings.limits
        for (limit, name) in [
            (limits.maxConnections, "MaxConnections (max_connections)"),
            (limits.maxPendingRequests, "MaxPendingRequests (max_pending_requests)"),
            (limits.maxConcurrentRequests, "MaxConcurrentRequests (max_concurrent_requests)"),
        ] where limit == 0 {
            let reason =
                "\(name) from \(self.registration.service) to \(upstream.service) is 0, so calls can fail: "
                + "leave it out to get the default"
            self.add([Problem(summary: "an upstream has a limit of 0", service: upstream.service, reason: reason)])
        }
    }

    // MARK: - Time limits

    /// Lets the sidecar wait as long as the routes of its callers do. A limit that the service has set itself stays.
    private mutating func waitForRoutes(_ routes: RouteTimeouts) {
        let spoken = self.spokenProtocol
        guard spoken.isHTTP else { return }
        let shared = self.settings.localRequestTimeout
        let registered = self.registration.milliseconds("local_request_timeout_ms")
        let idle = self.registration.milliseconds("local_idle_timeout_ms") ?? self.settings.localIdleTimeout
        self.noteShorter(registered ?? shared, idle, than: routes, of: self.registration.service)
        // Callers don't see the registration.
        let callers = spoken.requestTimeout(shared) ?? ProxyDefaults.requestTimeout
        if let registered, routes.request == nil, isLonger(registered, than: callers) {
            self.note([
                "Config.local_request_timeout_ms allows \(words(registered)), but callers give up after "
                    + "\(words(callers)): set LocalRequestTimeoutMs in the service-defaults"
            ])
        }
        self.settings.localRequestTimeout = shared ?? routes.request(for: spoken)
        self.settings.localIdleTimeout = self.settings.localIdleTimeout ?? routes.pause
    }

    /// Completes the settings of a service behind a terminating gateway. It also gets the gateway's own limit for connecting.
    private mutating func completed(_ service: ExternalService, _ reader: PolicyReader) -> ExternalService {
        var service = service
        let name = service.identity.service
        if service.cluster.settings.connectTimeout == ServiceSettings().localConnectTimeout {
            service.cluster.settings.connectTimeout = self.settings.upstream(name).connectTimeout
        }
        if !reader.settings(of: name).rateLimits.isEmpty {
            self.note(["RateLimits has no effect behind a terminating gateway"], about: name)
        }
        if reader.settings(of: name).extensions.contains(where: { !$0.isShared }) {
            self.note(["EnvoyExtensions has no effect behind a terminating gateway"], about: name)
        }
        guard service.cluster.protocol.isHTTP else { return service }
        let routes = reader.routeTimeouts(toward: name)
        self.noteShorter(service.requestTimeout, service.idleTimeout, than: routes, of: name)
        service.requestTimeout = service.requestTimeout ?? routes.request(for: service.cluster.protocol)
        service.idleTimeout = service.idleTimeout ?? routes.pause
        return service
    }

    private mutating func noteShorter(
        _ request: Nanoseconds?, _ idle: Nanoseconds?, than routes: RouteTimeouts, of service: String
    ) {
        for (own, wanted, field, setting) in [
            (request, routes.request, "RequestTimeout", "LocalRequestTimeoutMs (Config.local_request_timeout_ms)"),
            (idle, routes.idle, "IdleTimeout", "Config.local_idle_timeout_ms"),
        ] {
            guard let own, let wanted, isLonger(wanted, than: own) else { continue }
            self.note(
                [
                    "the \(field) of a route allows \(words(wanted)), but \(setting) ends its requests after \(words(own))"
                ],
                about: service)
        }
    }

    // MARK: - What is left out

    /// Entries that disagree are refused, but a registration can set another protocol.
    private mutating func noteUnreadRequests(_ rules: DestinationRules) {
        if self.spokenProtocol.isHTTP { return }
        if !self.settings.rateLimits.isEmpty { self.note(["RateLimits has no effect: the proxy's protocol is tcp"]) }
        let hasPermissions = rules.intentions.contains { if case .permissions = $0.rule { true } else { false } }
        if hasPermissions || rules.token != nil {
            self.note(["intentions with Permissions or JWT deny every connection: the proxy's protocol is tcp"])
        }
    }

    /// A `service-defaults` entry does not say whether its name is that of a gateway, so only the proxy can tell.
    private mutating func noteSettingsOfSidecars(_ reader: PolicyReader) {
        let isIngress = if case .ingress = self.role { true } else { false }
        let ignored = reader.registry.ignoredSettings(ofGateway: self.registration.service, isIngress: isIngress)
        self.note(ignored.map { "\($0) has no effect on this gateway: it is for sidecars" })
    }

    private mutating func noteEdgeSettings() {
        if self.registration.kind == .apiGateway || self.registration.kind == .ingressGateway {
            return self.note(self.edgeSettings.problems)
        }
        let keys: [String] = EdgeSettings.Key.allCases.map(\.rawValue).filter { self.registration.config[$0] != nil }
        self.note(keys.map { "Config.\($0) has no effect: only API and ingress gateways read it" })
    }

    private mutating func noteSharedHosts(_ listener: IngressGateway.Listener) {
        var owners: [String: String] = [:]
        for service in listener.services {
            for host in service.hosts.map({ IngressGateway.name(ofHost: $0).asciiLowercased }) {
                if let owner = owners[host], owner != service.name {
                    self.note(
                        [
                            "at port \(listener.port), requests for \(host) go to \"\(owner)\": ports in Hosts are ignored"
                        ],
                        about: service.name)
                } else {
                    owners[host] = service.name
                }
            }
        }
    }

    private mutating func noteUnusedParts(of upstream: Upstream, _ reader: PolicyReader, _ facts: MeshFacts) {
        var reasons: [String] = []
        var datacenters = [upstream.failedOverFrom ?? upstream.identity.datacenter]
        // A chain that fails is a problem already.
        if upstream.port.isEmpty, upstream.identity.peer == nil, let chain = try? reader.chain(of: upstream.service) {
            datacenters += chain.targets.values.map(\.datacenter)
            for case .resolver(let resolver) in chain.nodes.values where !chain.protocol.isHTTP {
                if resolver.requestTimeout != nil {
                    reasons.append("RequestTimeout of the service-resolver has no effect: the protocol is tcp")
                }
                if resolver.loadBalancer?.hashPolicies.contains(where: { $0.source != .sourceAddress }) == true {
                    reasons.append("HashPolicies other than SourceIP have no effect: the protocol is tcp")
                }
            }
        }
        for datacenter in datacenters.sorted() where !facts.reaches(datacenter) {
            let why: String =
                Place.peer(of: datacenter).map {
                    "the peer \($0) is unknown, or has no mesh. DestinationPeer and Peer must name an established peering"
                }
                ?? "the datacenter \(datacenter) can't be reached. Datacenter and Datacenters must name this one or a linked one"
            if datacenter == upstream.identity.datacenter {
                self.add([.unusable(upstream: upstream.service, why)])
            } else {
                reasons.append(why)
            }
        }
        self.note(reasons.sorted(), about: upstream.service)
    }
}

extension ProxySnapshot.Problem {
    static func unusable(upstream: String, _ reason: String) -> Self {
        Self(summary: "an upstream of a proxy can't be used", service: upstream, reason: reason)
    }
}
