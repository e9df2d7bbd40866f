import HCL
import Units

// What `service-defaults` and `proxy-defaults` may contain. `ServiceSettings` reads them. `ProxyConfig` has the keys of `Config`.

extension ConfigEntry.Kind {
    static let serviceDefaultsFields: [EntryField] = [
        EntryField.text("Protocol").always,
        mode, transparentProxy, mutualTLSMode, meshGateway.always, expose.always,
        EntryField.text("ExternalSNI").checked(.text { DiscoveryChain.Target.problem(ofServerName: $0) }),
        EntryField.object(
            "UpstreamConfig", EntryField.list("Overrides", EntryField.text("Name").checked(.required), upstream),
            EntryField.object(
                "Defaults", EntryField.text("Name").checked(.text { _ in "must be empty: it is for all" }), upstream)),
        EntryField.object(
            "Destination", EntryField.texts("Addresses").checked(.required("must have at least one address")),
            EntryField.integers("Port").checked(.port)),
        EntryField.integers("MaxInboundConnections").checked(.notNegative).ignored(by: .allGateways),
        EntryField.integers("LocalConnectTimeoutMs", "LocalRequestTimeoutMs").checked(.notNegative),
        EntryField.integers("MaxRequestHeadersKB").checked(.range(0...ServiceSettings.largestRequestHeadersKB)),
        EntryField.text("BalanceInboundConnections").checked(.oneOf(["exact_balance"])),
        rateLimits.ignored(by: .allGateways),
        EnvoyExtension.fields,
    ].flatMap { $0 }

    static let proxyDefaultsFields: [EntryField] = [
        EntryField.settings("Config").always,
        mode, transparentProxy, mutualTLSMode, meshGateway.always, expose.always,
        EntryField.object(
            "AccessLogs", EntryField.flags("Enabled", "DisableListenerLogs"),
            EntryField.text("Type").checked(.oneOf(["stdout", "stderr", "file"])), EntryField.text("Path"),
            EntryField.text("JSONFormat").checked(.jsonObject, .format), EntryField.text("TextFormat").checked(.format)),
        EnvoyExtension.fields,
        EntryField.object("FailoverPolicy", EntryField.text("Mode"), EntryField.texts("Regions"))
            .checked(.notOffered("failover follows the written order")),
        prioritizeByLocality,
    ].flatMap { $0 }

    static let prioritizeByLocality: [EntryField] = EntryField.object(
        "PrioritizeByLocality", EntryField.text("Mode").checked(.oneOf(["none", "failover"])))

    private static let mode = EntryField.text("Mode").checked(.oneOf(["direct", "transparent"]))

    private static let transparentProxy = EntryField.object(
        "TransparentProxy", EntryField.integers("OutboundListenerPort").checked(.optionalPort),
        EntryField.flags("DialedDirectly").keptZero)

    private static let mutualTLSMode = EntryField.text("MutualTLSMode").checked(.oneOf(["strict", "permissive"]))

    private static let meshGateway = EntryField.object(
        "MeshGateway", EntryField.text("Mode").checked(.oneOf(["none", "local", "remote"])))

    private static let expose = EntryField.object(
        "Expose", EntryField.flags("Checks"),
        EntryField.list(
            "Paths", EntryField.integers("ListenerPort").checked(.port),
            EntryField.text("Path").always.checked(.absolutePath),
            EntryField.integers("LocalPathPort").always.checked(.port),
            EntryField.text("Protocol").checked(.oneOf(["http", "http2"])), EntryField.flags("ParsedFromCheck").always))

    /// An ingress gateway has its own limits and health checks for each service.
    private static let upstream: [EntryField] = [
        EntryField.text("Peer").checked(.peerName),
        EntryField.text("EnvoyListenerJSON", "EnvoyClusterJSON").checked(.noReplacementByText),
        EntryField.text("Protocol"),
        EntryField.integers("ConnectTimeoutMs").checked(.notNegative),
        EntryField.object("Limits", limits.keptZero).ignored(by: .ingressGateways),
        passiveHealthCheck.ignored(by: .ingressGateways),
        EntryField.object("MeshGateway", EntryField.text("Mode")),
        EntryField.text("BalanceOutboundConnections").checked(.oneOf(["exact_balance"])),
    ].flatMap { $0 }

    /// As in Consul, 0 is a limit for an upstream, and means the default at an ingress gateway.
    static let limits = EntryField.integers("MaxConnections", "MaxPendingRequests", "MaxConcurrentRequests")
        .checked(.notNegative)

    static let passiveHealthCheck = EntryField.object(
        "PassiveHealthCheck", EntryField.durations("Interval"),
        EntryField.integers("MaxFailures").checked(.notNegative),
        EntryField.integers("EnforcingConsecutive5xx", "MaxEjectionPercent").keptZero.checked(.percentage),
        EntryField.durations("BaseEjectionTime").keptZero,
        EntryField.integers("Consecutive5xx", "ConsecutiveGatewayFailure").keptZero.checked(.notNegative),
        EntryField.integers("EnforcingConsecutiveGatewayFailure").keptZero.checked(.percentage))

    private static let rateLimits = EntryField.object(
        "RateLimits",
        EntryField.object(
            "InstanceLevel", EntryField.integers("RequestsPerSecond", "RequestsMaxBurst").checked(.notNegative),
            EntryField.list(
                "Routes", EntryField.text("PathExact", "PathPrefix").checked(.absolutePath),
                EntryField.text("PathRegex").checked(.expression),
                EntryField.integers("RequestsPerSecond").checked(.range(1...Int.max, "is required")),
                EntryField.integers("RequestsMaxBurst").checked(.notNegative))))
}

extension FieldRule {
    /// A text in which Envoy replaces commands.
    fileprivate static let format = FieldRule.text { FormatString.problem(in: $0, readsEnvironment: true) }

    fileprivate static let jsonObject = FieldRule.text { text in
        let json = try? HCLDocument.parse(Array(text.utf8), syntax: .json, file: "JSONFormat")
        return json?.fields == nil ? "must be a JSON object" : nil
    }
}

// MARK: - Further checks

extension EntryChecks {
    mutating func serviceDefaults(_ fields: EntryFields) {
        self.exposedPaths(fields)
        self.extensions(fields)
        for (place, route) in fields.object("RateLimits").object("InstanceLevel").list("Routes").enumerated() {
            self.demand(
                ["PathExact", "PathPrefix", "PathRegex"].count { route.has($0) } == 1,
                "RateLimits.InstanceLevel.Routes[\(place)]",
                "exactly one of PathExact, PathPrefix and PathRegex must be set")
        }
        self.demand(
            fields.object("UpstreamConfig").object("Defaults").peer == nil, "UpstreamConfig.Defaults.Peer",
            "must be empty: it is for all")
        self.outsideAddresses(fields.object("Destination").texts("Addresses"))
    }

    mutating func proxyDefaults(_ fields: EntryFields) {
        let config = fields.object("Config")
        for name in ["envoy_public_listener_json", "envoy_local_cluster_json"] {
            self.check(.noReplacementByText, name, of: config, at: "Config.")
        }
        self.tracing(config, at: "Config.")
        let written = fields.proxyConfig
        if let refusal = written.refusal { self.demand(false, "", refusal) }
        let read = EntryFields(written)
        self.tracing(read, at: "Config.")
        let address = read.text("bind_address")
        self.demand(
            ["", "localhost"].contains(address) || IPAddress(address) != nil, "Config.bind_address",
            "must be an IP address, not \(quote(address))")
        self.exposedPaths(fields)
        self.extensions(fields)
        let logs = fields.object("AccessLogs")
        self.demand(
            (logs.text("Type") == "file") == logs.has("Path"), "AccessLogs.Path", "is required for Type 'file' alone")
        self.demand(
            !logs.has("JSONFormat") || !logs.has("TextFormat"), "AccessLogs.TextFormat", "excludes JSONFormat")
    }

    private mutating func exposedPaths(_ fields: EntryFields) {
        var ports: Set<Int?> = []
        for (place, path) in fields.object("Expose").list("Paths").enumerated() {
            self.demand(
                ports.insert(path.integer("ListenerPort")).inserted, "Expose.Paths[\(place)].ListenerPort",
                "another path has the same port")
        }
    }

    /// The hosts of a service outside of the catalog.
    private mutating func outsideAddresses(_ addresses: [String]) {
        var known: Set<String> = []
        for (place, address) in addresses.enumerated() {
            let path = "Destination.Addresses[\(place)]"
            let isHost = !address.hasPrefix("*") && !address.contains(":") && Self.isHost(address)
            self.demand(
                isHost || IPAddress(address) != nil, path, "\(quote(address)) is neither a host name nor an IP address")
            self.demand(known.insert(address.asciiLowercased).inserted, path, "\(quote(address)) is there twice")
        }
    }
}

// MARK: - Settings without effect

extension UnusedSettings {
    mutating func proxyDefaults(_ fields: EntryFields) {
        self.shared(fields)
        self.found += fields.proxyConfig.withoutEffect
    }

    mutating func serviceDefaults(_ fields: EntryFields) {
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
                overrides[(place + 1)...].contains { $0.nameAndPeer == upstream.nameAndPeer }, path,
                "a later one has the same Name")
        }
        if fields.text("Protocol") == ServiceProtocol.tcp.rawValue {
            self.note(["LocalRequestTimeoutMs"], of: fields, "proxies read no requests if the protocol is tcp")
        }
        let limits = fields.object("RateLimits").object("InstanceLevel")
        self.burst(limits, at: "RateLimits.InstanceLevel.")
        for (place, route) in limits.list("Routes").enumerated() {
            self.burst(route, at: "RateLimits.InstanceLevel.Routes[\(place)].")
        }
    }

    private mutating func shared(_ fields: EntryFields) {
        self.extensions(fields)
    }

    private mutating func meshGateway(_ fields: EntryFields, at path: String) {
        guard let problem = MeshGatewayMode.problem(of: fields.object("MeshGateway").text("Mode")) else { return }
        self.note(true, path + "MeshGateway.Mode", problem)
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
