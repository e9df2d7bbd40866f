import HCL
import Pattern
import Units

// Validates config entries. Errors contain the path of the field. Some settings are valid in Consul but have no effect
// in Serai. They are rejected with "not offered", because accepting them would be a false promise.

extension ConfigEntry {
    /// Checks the values of an entry that has the structure of its kind.
    public func validate() throws(ConfigEntryError) {
        try self.validateName()
        var checks = EntryChecks()
        switch self.kind {
        case .serviceDefaults: checks.serviceDefaults(self.fields)
        case .proxyDefaults: checks.proxyDefaults(self.fields)
        case .mesh: checks.mesh(self.fields)
        case .serviceIntentions: checks.intentions(self.fields)
        case .ingressGateway: checks.ingress(self.fields)
        case .serviceRouter: checks.router(self.fields)
        case .serviceSplitter: checks.splitter(self.fields)
        case .serviceResolver: checks.resolver(self.fields)
        case .terminatingGateway: checks.terminating(self.fields)
        case .apiGateway: checks.apiGateway(self.fields)
        case .httpRoute: checks.httpRoute(self.fields)
        case .tcpRoute: checks.tcpRoute(self.fields)
        case .fileSystemCertificate: checks.certificateFiles(self.fields)
        case .jwtProvider: checks.tokenProvider(self.fields)
        case .inlineCertificate, .exportedServices:
            // The API checks certificates. Exported services only take effect together with a peer, and there are none, so
            // storing them promises nothing.
            break
        }
        if let problem = checks.problem { throw .invalid(problem) }
    }

    private func validateName() throws(ConfigEntryError) {
        if self.name.isEmpty { throw .invalid("Name is required") }
        // The name is part of a URL path and of a document name.
        if self.name.utf8.count > 512 || self.name.utf8.contains(where: { $0 < 0x20 }) {
            throw .invalid("Name: must have at most 512 bytes, none of them a control character")
        }
    }
}

/// Remembers the first problem.
struct EntryChecks {
    private(set) var problem: String?

    mutating func demand(_ isRight: Bool, _ path: String, _ text: @autoclosure () -> String) {
        if !isRight && self.problem == nil { self.problem = path.isEmpty ? text() : "\(path): \(text())" }
    }

    mutating func notOffered(_ name: String, of fields: EntryFields, at path: String = "", _ why: String) {
        self.demand(!fields.has(name) || fields.value[name]?.isZero == true, path + name, "not offered: \(why)")
    }

    mutating func oneOf(_ choices: [String], _ name: String, of fields: EntryFields, at path: String = "") {
        let text = fields.text(name)
        self.demand(
            text.isEmpty || choices.contains(text), path + name,
            "\(quote(text)) is none of \(choices.joined(separator: ", "))")
    }

    mutating func notNegative(_ names: String..., of fields: EntryFields, at path: String = "") {
        for name in names {
            self.demand((fields.integer(name) ?? 0) >= 0, path + name, "must not be negative")
        }
    }

    mutating func port(_ name: String, of fields: EntryFields, at path: String) {
        self.demand((1...65535).contains(fields.integer(name) ?? 0), path + name, "must be a port from 1 to 65535")
    }

    mutating func expression(_ name: String, of fields: EntryFields, at path: String) {
        do throws(PatternError) {
            _ = try Pattern(wholeText: fields.text(name))
        } catch {
            self.demand(false, path + name, "\(quote(fields.text(name))) can't be read: \(error)")
        }
    }

    /// A text in which Envoy replaces commands.
    mutating func format(_ text: String, at path: String) {
        if let problem = FormatString.problem(in: text) { self.demand(false, path, problem) }
    }
}

// MARK: - Settings of proxies

extension EntryChecks {
    mutating func serviceDefaults(_ fields: EntryFields) {
        self.shared(fields)
        self.notNegative(
            "MaxInboundConnections", "LocalConnectTimeoutMs", "LocalRequestTimeoutMs", "MaxRequestHeadersKB", of: fields
        )
        self.oneOf(["exact_balance"], "BalanceInboundConnections", of: fields)
        self.rateLimits(fields.object("RateLimits").object("InstanceLevel"), at: "RateLimits.InstanceLevel.")
        self.notOffered("MaxRequestHeadersKB", of: fields, "proxies keep their own limit")
        if fields.has("Destination") { self.destination(fields.object("Destination")) }
        let upstreams = fields.object("UpstreamConfig")
        self.upstream(upstreams.object("Defaults"), at: "UpstreamConfig.Defaults.")
        self.demand(
            !upstreams.object("Defaults").has("Name"), "UpstreamConfig.Defaults.Name", "must be empty: it is for all")
        for (place, override) in upstreams.list("Overrides").enumerated() {
            let path = "UpstreamConfig.Overrides[\(place)]."
            self.demand(override.has("Name"), path + "Name", "is required")
            self.upstream(override, at: path)
        }
    }

    private mutating func upstream(_ fields: EntryFields, at path: String) {
        self.notNegative("ConnectTimeoutMs", of: fields, at: path)
        self.limits(fields.object("Limits"), at: path + "Limits.")
        self.health(fields.object("PassiveHealthCheck"), at: path + "PassiveHealthCheck.")
        self.oneOf(["exact_balance"], "BalanceOutboundConnections", of: fields, at: path)
        self.notOffered("Peer", of: fields, at: path, "there are no peers yet")
        for name in ["EnvoyListenerJSON", "EnvoyClusterJSON"] {
            self.notOffered(name, of: fields, at: path, "what proxies are sent can't be replaced by text")
        }
    }

    mutating func limits(_ fields: EntryFields, at path: String) {
        self.notNegative("MaxConnections", "MaxPendingRequests", "MaxConcurrentRequests", of: fields, at: path)
    }

    mutating func health(_ fields: EntryFields, at path: String) {
        self.notNegative("MaxFailures", of: fields, at: path)
        for name in ["EnforcingConsecutive5xx", "MaxEjectionPercent"] {
            self.demand((0...100).contains(fields.integer(name) ?? 0), path + name, "must be a percentage")
        }
    }

    private mutating func shared(_ fields: EntryFields) {
        self.oneOf(["direct", "transparent"], "Mode", of: fields)
        self.demand(
            (0...65_535).contains(fields.object("TransparentProxy").integer("OutboundListenerPort") ?? 0),
            "TransparentProxy.OutboundListenerPort", "must be a port from 1 to 65535")
        self.oneOf(["strict", "permissive"], "MutualTLSMode", of: fields)
        self.demand(
            fields.text("MutualTLSMode") != "permissive", "MutualTLSMode", "not offered: mutual TLS is always demanded")
        self.oneOf(["none", "local", "remote"], "Mode", of: fields.object("MeshGateway"), at: "MeshGateway.")
        self.notOffered("EnvoyExtensions", of: fields, "proxies get no extensions yet")
        var ports: Set<Int?> = []
        for (place, path) in fields.object("Expose").list("Paths").enumerated() {
            let at = "Expose.Paths[\(place)]."
            self.demand(path.text("Path").hasPrefix("/"), at + "Path", "must begin with '/'")
            self.port("LocalPathPort", of: path, at: at)
            self.port("ListenerPort", of: path, at: at)
            self.demand(
                ports.insert(path.integer("ListenerPort")).inserted, at + "ListenerPort",
                "another path has the same port")
            self.oneOf(["http", "http2"], "Protocol", of: path, at: at)
        }
    }

    mutating func proxyDefaults(_ fields: EntryFields) {
        let config = fields.object("Config")
        for name in ["envoy_public_listener_json", "envoy_local_cluster_json", "envoy_listener_tracing_json"] {
            self.notOffered(name, of: config, at: "Config.", "what proxies are sent can't be replaced by text")
        }
        self.tracing(config, at: "Config.")
        let read = EntryFields(fields.proxyConfig)
        self.tracing(read, at: "Config.")
        let address = read.text("bind_address")
        self.demand(
            ["", "localhost"].contains(address) || IPAddress(address) != nil, "Config.bind_address",
            "must be an IP address, not \(quote(address))")
        self.shared(fields)
        let logs = fields.object("AccessLogs")
        self.oneOf(["stdout", "stderr", "file"], "Type", of: logs, at: "AccessLogs.")
        self.demand(
            (logs.text("Type") == "file") == logs.has("Path"), "AccessLogs.Path", "is required for Type 'file' alone")
        self.demand(
            !logs.has("JSONFormat") || !logs.has("TextFormat"), "AccessLogs.TextFormat", "excludes JSONFormat")
        if logs.has("JSONFormat") {
            let json = try? HCLDocument.parse(Array(logs.text("JSONFormat").utf8), syntax: .json, file: "JSONFormat")
            self.demand(json?.fields != nil, "AccessLogs.JSONFormat", "must be a JSON object")
        }
        for name in ["JSONFormat", "TextFormat"] { self.format(logs.text(name), at: "AccessLogs." + name) }
        self.notOffered("FailoverPolicy", of: fields, "there is one datacenter")
        self.notOffered("PrioritizeByLocality", of: fields, "services have no locality yet")
    }

    mutating func mesh(_ fields: EntryFields) {
        self.notOffered("AllowEnablingPermissiveMutualTLS", of: fields, "mutual TLS is always demanded")
        for direction in ["Incoming", "Outgoing"] {
            self.tls(fields.object("TLS").object(direction), at: "TLS.\(direction).")
        }
        let path = "HTTP.Incoming.RequestNormalization."
        let normalization = fields.object("HTTP").object("Incoming").object("RequestNormalization")
        self.notOffered(
            "InsecureDisablePathNormalization", of: normalization, at: path,
            "another spelling of a path would get past the intentions")
        self.oneOf(
            ["IMPLEMENTATION_SPECIFIC_DEFAULT"] + RequestNormalization.EscapedSlashes.allCases.map(\.rawValue),
            "PathWithEscapedSlashesAction", of: normalization, at: path)
        self.oneOf(
            RequestNormalization.Underscores.allCases.map(\.rawValue), "HeadersWithUnderscoresAction",
            of: normalization, at: path)
    }

    mutating func tls(_ fields: EntryFields, at path: String) {
        for name in ["TLSMinVersion", "TLSMaxVersion"] {
            let text = fields.text(name)
            self.demand(
                ["", "TLS_AUTO", "TLSv1_2", "TLSv1_3"].contains(text), path + name,
                "\(quote(text)) is none of TLS_AUTO, TLSv1_2, TLSv1_3")
        }
        let range = TLSParameters(fields)
        if let minimum = range.minimum, let maximum = range.maximum {
            self.demand(minimum <= maximum, path + "TLSMinVersion", "is above TLSMaxVersion")
        }
        let suites = fields.texts("CipherSuites")
        for (place, name) in suites.enumerated() {
            self.demand(
                CipherSuite(rawValue: name) != nil, "\(path)CipherSuites[\(place)]",
                "\(quote(name)) is none of \(CipherSuite.allCases.map(\.rawValue).joined(separator: ", "))")
        }
        self.demand(
            suites.isEmpty || range.minimum != .v1_3, path + "CipherSuites",
            "can't be chosen where TLSMinVersion is TLSv1_3")
        self.demand(
            suites.isEmpty || range.cipherSuites.contains(where: \.fitsTheMesh), path + "CipherSuites",
            "must have one with ECDSA: certificates of the mesh are of that kind")
    }
}
