import HCL
import Units

extension ServiceSettings {
    /// Applies the lowest layer. `Config` has its own names for settings that are fields in `service-defaults`.
    mutating func take(proxyDefaults fields: EntryFields) {
        let written = fields.proxyConfig
        let config = EntryFields(written)
        if let known = ServiceProtocol(rawValue: config.text("protocol").asciiLowercased) { self.protocol = known }
        if let timeout = config.milliseconds("local_connect_timeout_ms") { self.localConnectTimeout = timeout }
        if config.has("local_request_timeout_ms") {
            self.localRequestTimeout = config.milliseconds("local_request_timeout_ms") ?? .zero
        }
        if config.has("local_idle_timeout_ms") {
            self.localIdleTimeout = config.milliseconds("local_idle_timeout_ms") ?? .zero
        }
        self.maxInboundConnections = config.integer("max_inbound_connections") ?? 0
        self.balancesInboundConnections = config.text("balance_inbound_connections") == "exact_balance"
        if let timeout = config.milliseconds("connect_timeout_ms") { self.upstreamDefaults.connectTimeout = timeout }
        self.tracing = Tracing(config)
        self.proxyConfig = written.values
        self.expose = ExposedPaths(fields.object("Expose"))
        self.redirection.take(fields)
        self.accessLogs = AccessLogs(fields.object("AccessLogs"))
    }

    mutating func take(serviceDefaults fields: EntryFields) {
        if let known = ServiceProtocol(rawValue: fields.text("Protocol").asciiLowercased) { self.protocol = known }
        if let timeout = fields.milliseconds("LocalConnectTimeoutMs") { self.localConnectTimeout = timeout }
        if let timeout = fields.milliseconds("LocalRequestTimeoutMs") { self.localRequestTimeout = timeout }
        if let limit = fields.integer("MaxInboundConnections") { self.maxInboundConnections = limit }
        if fields.has("BalanceInboundConnections") {
            self.balancesInboundConnections = fields.text("BalanceInboundConnections") == "exact_balance"
        }
        if !fields.object("Expose").isEmpty { self.expose = ExposedPaths(fields.object("Expose")) }
        self.redirection.take(fields)
        self.rateLimits = RateLimits(fields.object("RateLimits").object("InstanceLevel"))
        let outside = fields.object("Destination")
        if let port = outside.integer("Port") {
            self.destination = OutsideDestination(addresses: outside.texts("Addresses"), port: port)
        }
        let upstreams = fields.object("UpstreamConfig")
        self.upstreamDefaults.take(upstreams.object("Defaults"))
        for override in upstreams.list("Overrides") {
            var settings = self.upstreamDefaults
            settings.take(override)
            self.upstreams[override.text("Name").asciiLowercased] = settings
        }
    }
}

extension Redirection {
    fileprivate mutating func take(_ fields: EntryFields) {
        if fields.has("Mode") { self.isOn = fields.text("Mode") == "transparent" }
        let details = fields.object("TransparentProxy")
        if let port = details.integer("OutboundListenerPort"), port > 0 { self.outboundPort = port }
        if details.has("DialedDirectly") { self.isDialedDirectly = details.flag("DialedDirectly") }
    }
}

extension UpstreamSettings {
    fileprivate mutating func take(_ fields: EntryFields) {
        if let known = ServiceProtocol(rawValue: fields.text("Protocol").asciiLowercased) { self.protocol = known }
        if let timeout = fields.milliseconds("ConnectTimeoutMs") { self.connectTimeout = timeout }
        self.limits.take(fields.object("Limits"))
        if fields.has("PassiveHealthCheck") {
            self.passiveHealthCheck = PassiveHealthCheck(fields.object("PassiveHealthCheck"))
        }
        if fields.has("BalanceOutboundConnections") {
            self.balancesConnections = fields.text("BalanceOutboundConnections") == "exact_balance"
        }
    }
}

extension ConnectionLimits {
    mutating func take(_ fields: EntryFields) {
        if let limit = fields.integer("MaxConnections") { self.maxConnections = limit }
        if let limit = fields.integer("MaxPendingRequests") { self.maxPendingRequests = limit }
        if let limit = fields.integer("MaxConcurrentRequests") { self.maxConcurrentRequests = limit }
    }
}

extension PassiveHealthCheck {
    init(_ fields: EntryFields) {
        self.init()
        self.interval = fields.duration("Interval")
        self.maxFailures = fields.integer("MaxFailures")
        self.enforcingConsecutive5xx = fields.integerOrZero("EnforcingConsecutive5xx")
        self.maxEjectionPercent = fields.integerOrZero("MaxEjectionPercent")
        self.baseEjectionTime = fields.duration("BaseEjectionTime")
    }
}

extension ExposedPaths {
    fileprivate init(_ fields: EntryFields) {
        self.init()
        self.checks = fields.flag("Checks")
        self.paths = fields.list("Paths").map { path in
            Path(
                path: path.text("Path"), localPathPort: path.integer("LocalPathPort") ?? 0,
                listenerPort: path.integer("ListenerPort") ?? 0,
                protocol: ServiceProtocol(rawValue: path.text("Protocol").asciiLowercased) ?? .http)
        }
    }
}

extension AccessLogs {
    fileprivate init(_ fields: EntryFields) {
        self.init()
        self.isEnabled = fields.flag("Enabled")
        self.leavesOutListener = fields.flag("DisableListenerLogs")
        self.sink =
            switch fields.text("Type") {
            case "stderr": .standardError
            case "file": .file(fields.text("Path"))
            default: .standardOutput
            }
        self.jsonFormat = fields.text("JSONFormat")
        self.textFormat = fields.text("TextFormat")
    }
}

extension MeshSettings {
    init(_ fields: EntryFields) {
        self.init()
        let tls = fields.object("TLS")
        self.incomingTLS = TLSParameters(tls.object("Incoming"))
        self.outgoingTLS = TLSParameters(tls.object("Outgoing"))
        self.closesOtherDestinations = fields.object("TransparentProxy").flag("MeshDestinationsOnly")
        let http = fields.object("HTTP")
        self.sanitizesForwardedClientCertificate = http.flag("SanitizeXForwardedClientCert")
        let normalization = http.object("Incoming").object("RequestNormalization")
        if normalization.has("MergeSlashes") { self.normalization.mergesSlashes = normalization.flag("MergeSlashes") }
        let escaped = normalization.text("PathWithEscapedSlashesAction")
        if let action = RequestNormalization.EscapedSlashes(rawValue: escaped) {
            self.normalization.escapedSlashes = action
        } else if escaped == "IMPLEMENTATION_SPECIFIC_DEFAULT" {
            // This names Envoy's default, not ours.
            self.normalization.escapedSlashes = .keep
        }
        if let action = RequestNormalization.Underscores(rawValue: normalization.text("HeadersWithUnderscoresAction")) {
            self.normalization.underscores = action
        }
    }
}

extension TLSParameters {
    init(_ fields: EntryFields) {
        self.init()
        self.minimum = Version(rawValue: fields.text("TLSMinVersion"))
        self.maximum = Version(rawValue: fields.text("TLSMaxVersion"))
        self.cipherSuites = fields.texts("CipherSuites").compactMap { CipherSuite(rawValue: $0) }
    }
}
