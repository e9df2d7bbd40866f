import JSON
import Units

/// The protocol of a service.
public enum ServiceProtocol: String, Sendable, CaseIterable {
    case tcp, http, http2, grpc

    /// True when a proxy can read the requests, so that permissions can be enforced.
    public var isHTTP: Bool { self != .tcp }
}

/// The settings for the proxies of one service. `service-defaults` override `proxy-defaults`. The `mesh` entry applies
/// to all services.
public struct ServiceSettings: Sendable, Equatable {
    public var `protocol` = ServiceProtocol.tcp
    /// The timeout for connecting to the service's own port.
    public var localConnectTimeout = Nanoseconds.seconds(5)
    /// The time limit for a whole request; nil for the proxy's default (Envoy: 15 s), zero for no limit.
    public var localRequestTimeout: Nanoseconds?
    /// The time limit for a stream without traffic; nil for the proxy's default, zero for no limit.
    public var localIdleTimeout: Nanoseconds?
    /// The number of simultaneous connections to each instance; 0 for no limit.
    public var maxInboundConnections = 0
    /// The size of all headers of a request, in KiB; 0 for Envoy's default of 60.
    public var maxRequestHeadersKB: Int = 0
    /// Envoy refuses more.
    static let largestRequestHeadersKB: Int = 8192
    /// True spreads the connections evenly over the proxy's threads (Envoy's `exact_balance`).
    public var balancesInboundConnections = false
    /// The settings for services that have no entry in `upstreams`.
    public var upstreamDefaults = UpstreamSettings()
    /// By service name in lower case. The values already include the defaults.
    public var upstreams: [String: UpstreamSettings] = [:]
    /// The same for the services of peers, by peer.
    public var peerUpstreams: [String: [String: UpstreamSettings]] = [:]
    /// How callers in other datacenters reach this service, unless they have a mode of their own.
    public var meshGatewayMode: MeshGatewayMode = .direct
    /// The mode for this service's own calls.
    public var upstreamGatewayMode: MeshGatewayMode?
    public var expose = ExposedPaths()
    /// Where the service runs outside of the catalog. Nil if its instances are in the catalog.
    public var destination: ExternalDestination?
    public var accessLogs = AccessLogs()
    public var redirection = Redirection()
    /// True if `MutualTLSMode` is `permissive`: callers without a certificate may connect to the service's own port.
    public var isPermissive: Bool = false
    public var rateLimits = RateLimits()
    /// Those of the `proxy-defaults` come first.
    public var extensions: [EnvoyExtension] = []
    /// Nil if no collector of OpenTelemetry is named by its address.
    public var tracing: Tracing?
    public var tracingTexts = TracingTexts()
    /// The values of the `ProxyConfig` in `proxy-defaults`.
    public var proxyConfig: [String: JSONValue] = [:]
    public var mesh = MeshSettings()

    public init() {}

    init(proxyDefaults: EntryFields?, serviceDefaults: EntryFields?) {
        if let proxyDefaults { self.apply(proxyDefaults: proxyDefaults) }
        if let serviceDefaults { self.apply(serviceDefaults: serviceDefaults) }
    }

    public func upstream(_ service: String, peer: String? = nil) -> UpstreamSettings {
        if let peer { return self.peerUpstreams[peer]?[service.asciiLowercased] ?? self.upstreamDefaults }
        return self.upstreams[service.asciiLowercased] ?? self.upstreamDefaults
    }

    /// Applies the lowest layer. `Config` has its own names for settings that are fields in `service-defaults`.
    private mutating func apply(proxyDefaults fields: EntryFields) {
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
        self.maxRequestHeadersKB = config.integer("max_request_headers_kb") ?? 0
        self.balancesInboundConnections = config.text("balance_inbound_connections") == "exact_balance"
        if let timeout = config.milliseconds("connect_timeout_ms") { self.upstreamDefaults.connectTimeout = timeout }
        self.tracing = Tracing(config)
        self.tracingTexts.apply(written.values)
        self.proxyConfig = written.values
        self.meshGatewayMode = fields.meshGatewayMode ?? .direct
        self.extensions = EnvoyExtension.all(in: fields, isShared: true)
        self.expose = ExposedPaths(fields.object("Expose"))
        self.redirection.apply(fields)
        self.accessLogs = AccessLogs(fields.object("AccessLogs"))
        self.isPermissive = fields.text("MutualTLSMode") == "permissive"
    }

    private mutating func apply(serviceDefaults fields: EntryFields) {
        if let known = ServiceProtocol(rawValue: fields.text("Protocol").asciiLowercased) { self.protocol = known }
        if let timeout = fields.milliseconds("LocalConnectTimeoutMs") { self.localConnectTimeout = timeout }
        if let timeout = fields.milliseconds("LocalRequestTimeoutMs") { self.localRequestTimeout = timeout }
        if let limit = fields.integer("MaxInboundConnections") { self.maxInboundConnections = limit }
        if let size = fields.integer("MaxRequestHeadersKB") { self.maxRequestHeadersKB = size }
        if fields.has("BalanceInboundConnections") {
            self.balancesInboundConnections = fields.text("BalanceInboundConnections") == "exact_balance"
        }
        if !fields.object("Expose").isEmpty { self.expose = ExposedPaths(fields.object("Expose")) }
        self.redirection.apply(fields)
        if fields.has("MutualTLSMode") { self.isPermissive = fields.text("MutualTLSMode") == "permissive" }
        self.rateLimits = RateLimits(fields.object("RateLimits").object("InstanceLevel"))
        self.extensions += EnvoyExtension.all(in: fields)
        let outside = fields.object("Destination")
        if let port = outside.integer("Port") {
            self.destination = ExternalDestination(addresses: outside.texts("Addresses"), port: port)
        }
        let upstreams = fields.object("UpstreamConfig")
        self.upstreamDefaults.apply(upstreams.object("Defaults"))
        self.meshGatewayMode = fields.meshGatewayMode ?? self.meshGatewayMode
        self.upstreamGatewayMode = upstreams.object("Defaults").meshGatewayMode ?? fields.meshGatewayMode
        for override in upstreams.list("Overrides") {
            var settings = self.upstreamDefaults
            settings.apply(override)
            settings.meshGatewayMode = override.meshGatewayMode
            let name: String = override.text("Name").asciiLowercased
            if let peer = override.peer {
                self.peerUpstreams[peer, default: [:]][name] = settings
            } else {
                self.upstreams[name] = settings
            }
        }
    }
}

/// The hosts of a service outside of the catalog. A terminating gateway connects to them.
public struct ExternalDestination: Sendable, Equatable {
    /// IP addresses and host names.
    public var addresses: [String]
    public var port: Int
}

/// How a machine redirects connections to a service's proxy, so that the service does not need to know of it.
public struct Redirection: Sendable, Equatable {
    /// True if the proxy expects the connections of its service to any address.
    public var isOn = false
    /// Where the proxy accepts them, on the local host.
    public var outboundPort = 15_001
    /// True if callers that name the address of one instance reach exactly this one. Otherwise they reach any instance.
    public var isDialedDirectly = false

    public init() {}

    fileprivate mutating func apply(_ fields: EntryFields) {
        if fields.has("Mode") { self.isOn = fields.text("Mode") == "transparent" }
        let details = fields.object("TransparentProxy")
        if let port = details.integer("OutboundListenerPort"), port > 0 { self.outboundPort = port }
        if details.has("DialedDirectly") { self.isDialedDirectly = details.flag("DialedDirectly") }
    }
}

/// The paths that are reachable without the mesh and without a certificate.
public struct ExposedPaths: Sendable, Equatable {
    public struct Path: Sendable, Equatable {
        public var path: String
        public var localPathPort: Int
        public var listenerPort: Int
        public var `protocol`: ServiceProtocol
    }

    /// True exposes the paths of the service's HTTP and gRPC checks.
    public var checks = false
    public var paths: [Path] = []

    public init() {}

    fileprivate init(_ fields: EntryFields) {
        self.checks = fields.flag("Checks")
        self.paths = fields.list("Paths").map { path in
            Path(
                path: path.text("Path"), localPathPort: path.integer("LocalPathPort") ?? 0,
                listenerPort: path.integer("ListenerPort") ?? 0,
                protocol: ServiceProtocol(rawValue: path.text("Protocol").asciiLowercased) ?? .http)
        }
    }
}

public struct AccessLogs: Sendable, Equatable {
    public enum Sink: Sendable, Equatable {
        case standardOutput
        case standardError
        case file(String)
    }

    public var isEnabled = false
    /// True omits connections that match no rule of the listener.
    public var leavesOutListener = false
    public var sink = Sink.standardOutput
    /// A JSON object of names and Envoy's format commands; "" for the default.
    public var jsonFormat = ""
    /// "" for the default.
    public var textFormat = ""

    public init() {}

    fileprivate init(_ fields: EntryFields) {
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
