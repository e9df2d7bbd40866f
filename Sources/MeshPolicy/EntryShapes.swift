import HCL
import Units

// The fields of each kind in the API's order (see Consul's reference pages for configuration entries).

extension ConfigEntry.Kind {
    var shape: [EntryField] { Self.shapes[self] ?? [] }

    /// The paths of all fields that an entry of this kind can have, such as `Routes.Match.HTTP.PathExact`.
    package var fieldPaths: [String] { self.shape.paths }

    /// Created once.
    private static let shapes: [ConfigEntry.Kind: [EntryField]] = Dictionary(
        uniqueKeysWithValues: allCases.map { kind in
            let name = kind == .mesh ? [] : EntryField.text("Name")
            return (kind, EntryField.text("Kind").always + name.always + kind.ownFields + EntryField.textMap("Meta"))
        })

    private var ownFields: [EntryField] {
        switch self {
        case .serviceDefaults: Self.serviceDefaultsFields
        case .proxyDefaults: Self.proxyDefaultsFields
        case .mesh: Self.meshFields
        case .serviceIntentions: Self.intentionFields
        case .ingressGateway: Self.ingressFields
        case .serviceRouter: Self.routerFields
        case .serviceSplitter: Self.splitterFields
        case .serviceResolver: Self.resolverFields
        case .terminatingGateway: Self.terminatingFields
        case .apiGateway: Self.apiGatewayFields
        case .httpRoute: Self.httpRouteFields
        case .tcpRoute: Self.tcpRouteFields
        case .inlineCertificate, .fileSystemCertificate: EntryField.text("Certificate", "PrivateKey").always
        case .jwtProvider: Self.jwtProviderFields
        case .exportedServices: Self.exportedServicesFields
        }
    }

    /// Adds the same fields and values as Consul.
    func completed(_ fields: [HCLField]) -> [HCLField] {
        var fields = fields
        for place in fields.indices {
            if fields[place].name == "Name", let name = self.onlyName { fields[place].value = HCLValue(.text(name)) }
        }
        return switch self {
        case .serviceIntentions: Self.completedIntentions(fields)
        case .ingressGateway: Self.completedIngress(fields)
        case .serviceDefaults:
            fields.map { field in
                guard field.name == "Protocol", case .text(let text) = field.value.content else { return field }
                return HCLField(field.name, HCLValue(.text(text.asciiLowercased)))
            }
        case .serviceRouter: Self.completedRouter(fields)
        case .serviceSplitter: Self.completedSplitter(fields)
        case .apiGateway, .exportedServices, .fileSystemCertificate, .httpRoute, .inlineCertificate, .jwtProvider,
            .mesh, .proxyDefaults, .serviceResolver, .tcpRoute, .terminatingGateway:
            fields
        }
    }
}

// MARK: - Settings of proxies

extension ConfigEntry.Kind {
    private static let meshGateway = EntryField.object("MeshGateway", EntryField.text("Mode"))

    private static let transparentProxy = EntryField.object(
        "TransparentProxy", EntryField.integers("OutboundListenerPort"), EntryField.flags("DialedDirectly").keptZero)

    private static let expose = EntryField.object(
        "Expose", EntryField.flags("Checks"),
        EntryField.list(
            "Paths", EntryField.integers("ListenerPort"), EntryField.text("Path").always,
            EntryField.integers("LocalPathPort").always, EntryField.text("Protocol"),
            EntryField.flags("ParsedFromCheck").always))

    private static let extensions = EntryField.list(
        "EnvoyExtensions", EntryField.text("Name").always, EntryField.flags("Required"),
        EntryField.settings("Arguments"),
        EntryField.text("ConsulVersion", "EnvoyVersion"))

    static let limits = EntryField.integers("MaxConnections", "MaxPendingRequests", "MaxConcurrentRequests")

    static let passiveHealthCheck = EntryField.object(
        "PassiveHealthCheck", EntryField.durations("Interval"),
        EntryField.integers("MaxFailures"),
        EntryField.integers("EnforcingConsecutive5xx", "MaxEjectionPercent").keptZero,
        EntryField.durations("BaseEjectionTime"))

    private static let upstream =
        EntryField.text("Name", "Peer", "EnvoyListenerJSON", "EnvoyClusterJSON", "Protocol")
        + EntryField.integers("ConnectTimeoutMs") + EntryField.object("Limits", limits) + passiveHealthCheck
        + meshGateway
        + EntryField.text("BalanceOutboundConnections")

    private static let rateLimits = EntryField.object(
        "RateLimits",
        EntryField.object(
            "InstanceLevel", EntryField.integers("RequestsPerSecond", "RequestsMaxBurst"),
            EntryField.list(
                "Routes", EntryField.text("PathExact", "PathPrefix", "PathRegex"),
                EntryField.integers("RequestsPerSecond", "RequestsMaxBurst"))))

    private static let serviceDefaultsFields: [EntryField] = [
        EntryField.text("Protocol").always, EntryField.text("Mode"), transparentProxy, EntryField.text("MutualTLSMode"),
        meshGateway.always, expose.always, EntryField.text("ExternalSNI"),
        EntryField.object(
            "UpstreamConfig", EntryField.list("Overrides", upstream), EntryField.object("Defaults", upstream)),
        EntryField.object("Destination", EntryField.texts("Addresses"), EntryField.integers("Port")),
        EntryField.integers(
            "MaxInboundConnections", "LocalConnectTimeoutMs", "LocalRequestTimeoutMs", "MaxRequestHeadersKB"),
        EntryField.text("BalanceInboundConnections"), rateLimits, extensions,
    ].flatMap { $0 }

    private static let proxyDefaultsFields: [EntryField] = [
        EntryField.settings("Config").always, EntryField.text("Mode"), transparentProxy,
        EntryField.text("MutualTLSMode"),
        meshGateway.always, expose.always,
        EntryField.object(
            "AccessLogs", EntryField.flags("Enabled", "DisableListenerLogs"),
            EntryField.text("Type", "Path", "JSONFormat", "TextFormat")),
        extensions,
        EntryField.object("FailoverPolicy", EntryField.text("Mode"), EntryField.texts("Regions")),
        EntryField.object("PrioritizeByLocality", EntryField.text("Mode")),
    ].flatMap { $0 }

    static let tlsRange = EntryField.text("TLSMinVersion", "TLSMaxVersion") + EntryField.texts("CipherSuites")

    private static let meshFields: [EntryField] = [
        EntryField.object("TransparentProxy", EntryField.flags("MeshDestinationsOnly")).always,
        EntryField.flags("AllowEnablingPermissiveMutualTLS", "ValidateClusters"),
        EntryField.object("TLS", EntryField.object("Incoming", tlsRange), EntryField.object("Outgoing", tlsRange)),
        EntryField.object(
            "HTTP", EntryField.flags("SanitizeXForwardedClientCert"),
            EntryField.object(
                "Incoming",
                EntryField.object(
                    "RequestNormalization", EntryField.flags("InsecureDisablePathNormalization"),
                    EntryField.flags("MergeSlashes").keptZero,
                    EntryField.text("PathWithEscapedSlashesAction", "HeadersWithUnderscoresAction")))),
        EntryField.object("Peering", EntryField.flags("PeerThroughMeshGateways")),
    ].flatMap { $0 }

    static func headerChanges(_ name: String) -> [EntryField] {
        EntryField.object(name, EntryField.textMap("Add"), EntryField.textMap("Set"), EntryField.texts("Remove"))
    }
}

// MARK: - Intentions

extension ConfigEntry.Kind {
    static let jwt = EntryField.object(
        "JWT",
        EntryField.list(
            "Providers", EntryField.text("Name").always,
            EntryField.list("VerifyClaims", EntryField.texts("Path"), EntryField.text("Value")))
    ).keptEmpty

    private static let intentionFields: [EntryField] = [
        EntryField.list(
            "Sources", EntryField.text("Name").always, EntryField.text("Peer", "Action"),
            EntryField.list(
                "Permissions", EntryField.text("Action").always,
                EntryField.object(
                    "HTTP", EntryField.text("PathExact", "PathPrefix", "PathRegex"),
                    EntryField.list(
                        "Header", EntryField.text("Name").always, EntryField.flags("Present"),
                        EntryField.text("Exact", "Prefix", "Suffix", "Contains", "Regex"),
                        EntryField.flags("IgnoreCase", "Invert")),
                    EntryField.texts("Methods")), jwt), EntryField.integers("Precedence").always,
            EntryField.text("LegacyID"), EntryField.text("Type").always, EntryField.text("Description"),
            EntryField.textMap("LegacyMeta"), EntryField.text("LegacyCreateTime", "LegacyUpdateTime")
        ).always,
        jwt,
    ].flatMap { $0 }
}

// MARK: - Issuers of tokens

extension ConfigEntry.Kind {
    private static let jwtProviderFields: [EntryField] = [
        EntryField.object(
            "JSONWebKeySet", EntryField.object("Local", EntryField.text("JWKS", "Filename")),
            EntryField.object(
                "Remote", EntryField.text("URI"), EntryField.integers("RequestTimeoutMs"),
                EntryField.durations("CacheDuration"), EntryField.flags("FetchAsynchronously", "UseSNI"),
                EntryField.object(
                    "RetryPolicy", EntryField.integers("NumRetries"),
                    EntryField.object("RetryPolicyBackOff", EntryField.durations("BaseInterval", "MaxInterval"))),
                EntryField.object(
                    "JWKSCluster", EntryField.text("DiscoveryType"), EntryField.durations("ConnectTimeout"),
                    EntryField.object(
                        "TLSCertificates",
                        EntryField.object(
                            "CaCertificateProviderInstance", EntryField.text("InstanceName", "CertificateName")),
                        EntryField.object(
                            "TrustedCA",
                            EntryField.text("Filename", "EnvironmentVariable", "InlineString", "InlineBytes")
                        ))))), EntryField.text("Issuer"), EntryField.texts("Audiences"),
        EntryField.list(
            "Locations",
            EntryField.object("Header", EntryField.text("Name", "ValuePrefix"), EntryField.flags("Forward")),
            EntryField.object("QueryParam", EntryField.text("Name")),
            EntryField.object("Cookie", EntryField.text("Name"))),
        EntryField.object("Forwarding", EntryField.text("HeaderName"), EntryField.flags("PadForwardPayloadHeader")),
        EntryField.integers("ClockSkewSeconds"), EntryField.object("CacheConfig", EntryField.integers("Size")),
    ].flatMap { $0 }
}

// MARK: - Kinds without effect

extension ConfigEntry.Kind {
    private static let exportedServicesFields = EntryField.list(
        "Services", EntryField.text("Name").always, EntryField.list("Consumers", EntryField.text("Peer"))
    ).always
}
