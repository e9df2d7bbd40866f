import Units

extension ConfigEntry {
    public static let noMeshGateways = "there are no mesh gateways, and services are called directly"

    /// The settings that are stored but never used, with a sentence for each. An error would break programs that write them, so
    /// the server and the command line show a warning.
    public var settingsWithoutEffect: [String] {
        var unused = UnusedSettings()
        switch self.kind {
        case .exportedServices:
            unused.note(
                true, "an entry of this kind", "there is no other cluster or partition that could use the services")
        case .proxyDefaults:
            unused.shared(self.fields)
            unused.found += self.fields.proxyConfig.withoutEffect
        case .serviceDefaults: unused.serviceDefaults(self.fields)
        case .mesh:
            unused.note(
                ["PeerThroughMeshGateways"], of: self.fields.object("Peering"), at: "Peering.",
                "clusters can't be peered")
        case .serviceRouter: unused.router(self.fields)
        case .serviceResolver: unused.resolver(self.fields)
        case .jwtProvider: unused.tokenProvider(self.fields)
        case .apiGateway: unused.apiGateway(self.fields)
        case .httpRoute: unused.httpRoute(self.fields)
        case .ingressGateway: unused.ingress(self.fields)
        case .terminatingGateway: unused.terminating(self.fields)
        case .fileSystemCertificate, .inlineCertificate, .serviceIntentions, .serviceSplitter, .tcpRoute: break
        }
        if [.serviceDefaults, .serviceRouter, .serviceSplitter, .serviceResolver].contains(self.kind) {
            unused.note(self.name == Intention.anyone, "the Name \"*\"", "an entry of this kind is for one service")
        }
        return unused.found
    }
}

/// Collects the settings without effect of one entry.
struct UnusedSettings {
    var found: [String] = []

    mutating func note(_ isUnused: Bool, _ path: String, _ why: String) {
        if isUnused { self.found.append("\(path) has no effect: \(why)") }
    }

    /// Notes those of the fields that are set.
    mutating func note(_ names: [String], of fields: EntryFields, at path: String = "", _ why: String) {
        for name in names { self.note(fields.value[name]?.isBlank == false, path + name, why) }
    }
}

// MARK: - Settings of proxies

extension UnusedSettings {
    fileprivate mutating func shared(_ fields: EntryFields) {
        self.meshGateway(fields, at: "")
        self.note(["Checks"], of: fields.object("Expose"), at: "Expose.", "agents check services directly")
    }

    fileprivate mutating func serviceDefaults(_ fields: EntryFields) {
        self.shared(fields)
        self.spoken(fields, at: "")
        let upstreams = fields.object("UpstreamConfig")
        self.meshGateway(upstreams.object("Defaults"), at: "UpstreamConfig.Defaults.")
        self.spoken(upstreams.object("Defaults"), at: "UpstreamConfig.Defaults.")
        let overrides = upstreams.list("Overrides")
        for (place, upstream) in overrides.enumerated() {
            let (path, name) = ("UpstreamConfig.Overrides[\(place)]", upstream.text("Name").asciiLowercased)
            self.meshGateway(upstream, at: path + ".")
            self.spoken(upstream, at: path + ".")
            self.note(name == Intention.anyone, path, "settings for all upstreams belong into UpstreamConfig.Defaults")
            self.note(
                overrides[(place + 1)...].contains { $0.text("Name").asciiLowercased == name }, path,
                "a later one has the same Name")
        }
        self.note(["ExternalSNI"], of: fields, "services outside of the mesh need a terminating gateway")
        if fields.text("Protocol") == ServiceProtocol.tcp.rawValue {
            self.note(["LocalRequestTimeoutMs"], of: fields, "proxies read no requests if the protocol is tcp")
        }
        let limits = fields.object("RateLimits").object("InstanceLevel")
        self.burst(limits, at: "RateLimits.InstanceLevel.")
        for (place, route) in limits.list("Routes").enumerated() {
            self.burst(route, at: "RateLimits.InstanceLevel.Routes[\(place)].")
        }
    }

    private mutating func meshGateway(_ fields: EntryFields, at path: String) {
        self.note(
            !["", "none"].contains(fields.object("MeshGateway").text("Mode")), path + "MeshGateway.Mode",
            ConfigEntry.noMeshGateways)
    }

    private mutating func spoken(_ fields: EntryFields, at path: String) {
        let text = fields.text("Protocol")
        self.note(
            !text.isEmpty && ServiceProtocol(rawValue: text.asciiLowercased) == nil, path + "Protocol",
            "\(quote(text)) is none of \(ServiceProtocol.allCases.map(\.rawValue).joined(separator: ", "))")
    }

    private mutating func burst(_ fields: EntryFields, at path: String) {
        guard let burst = fields.integer("RequestsMaxBurst") else { return }
        self.note(
            fields.integer("RequestsPerSecond").map { $0 > burst } ?? true, path + "RequestsMaxBurst",
            "it needs a RequestsPerSecond that is not larger")
    }
}

// MARK: - Chains and tokens

extension UnusedSettings {
    fileprivate mutating func router(_ fields: EntryFields) {
        for (place, route) in fields.list("Routes").enumerated() {
            let match = route.object("Match").object("HTTP")
            self.note(
                match.has("CaseInsensitive") && !match.has("PathExact") && !match.has("PathPrefix"),
                "Routes[\(place)].Match.HTTP.CaseInsensitive",
                "it is for PathExact and PathPrefix. Begin an expression with (?i) instead")
        }
    }

    fileprivate mutating func resolver(_ fields: EntryFields) {
        let target = fields.object("Redirect").text("Service").asciiLowercased
        if target.isEmpty || target == fields.text("Name").asciiLowercased { return }
        self.note(
            ["DefaultSubset", "Subsets", "ConnectTimeout", "RequestTimeout", "LoadBalancer"], of: fields,
            "after the Redirect, the service-resolver of \(quote(target)) counts")
    }

    fileprivate mutating func tokenProvider(_ fields: EntryFields) {
        let (remote, path) = (fields.object("JSONWebKeySet").object("Remote"), "JSONWebKeySet.Remote.")
        let why = "agents fetch the keys, with their own time limits and retries"
        self.note(["RequestTimeoutMs", "RetryPolicy"], of: remote, at: path, why)
        self.note(
            ["DiscoveryType", "ConnectTimeout"], of: remote.object("JWKSCluster"), at: path + "JWKSCluster.", why)
        if case .written("")? = TokenProvider.Keys(fields.object("JSONWebKeySet")) {
            self.note(true, "JSONWebKeySet.Local.JWKS", "it has no list \"keys\", so every token is refused")
        }
        let forwarding = fields.object("Forwarding")
        if !forwarding.has("HeaderName") {
            self.note(["PadForwardPayloadHeader"], of: forwarding, at: "Forwarding.", "it needs a HeaderName")
        }
    }
}
