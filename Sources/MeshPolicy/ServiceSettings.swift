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
    /// True spreads the connections evenly over the proxy's threads (Envoy's `exact_balance`).
    public var balancesInboundConnections = false
    /// The settings for services that have no entry in `upstreams`.
    public var upstreamDefaults = UpstreamSettings()
    /// By service name in lower case. The values already include the defaults.
    public var upstreams: [String: UpstreamSettings] = [:]
    public var expose = ExposedPaths()
    /// Where the service runs outside of the catalog. Nil if its instances are in the catalog.
    public var destination: OutsideDestination?
    public var accessLogs = AccessLogs()
    public var redirection = Redirection()
    public var rateLimits = RateLimits()
    /// Nil if requests are not traced.
    public var tracing: Tracing?
    /// The values of the `ProxyConfig` in `proxy-defaults`.
    public var proxyConfig: [String: JSONValue] = [:]
    public var mesh = MeshSettings()

    public init() {}

    public func upstream(_ service: String) -> UpstreamSettings {
        self.upstreams[service.asciiLowercased] ?? self.upstreamDefaults
    }
}

/// The hosts of a service outside of the catalog. A terminating gateway connects to them.
public struct OutsideDestination: Sendable, Equatable {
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
}

/// How a service's proxy connects to another service.
public struct UpstreamSettings: Sendable, Equatable {
    /// Nil for the protocol that the other service declares.
    public var `protocol`: ServiceProtocol?
    public var connectTimeout = Nanoseconds.seconds(5)
    public var limits = ConnectionLimits()
    /// Nil for Envoy's defaults.
    public var passiveHealthCheck: PassiveHealthCheck?
    public var balancesConnections = false

    public init() {}
}

/// The limits of one proxy for one service (Envoy's circuit breakers); nil for the proxy's default.
public struct ConnectionLimits: Sendable, Equatable {
    public var maxConnections: Int?
    public var maxPendingRequests: Int?
    public var maxConcurrentRequests: Int?

    public init() {}
}

/// When an instance is excluded because of its failures (Envoy's outlier detection); nil for the proxy's default.
public struct PassiveHealthCheck: Sendable, Equatable {
    public var interval: Nanoseconds?
    /// The number of consecutive failures.
    public var maxFailures: Int?
    /// In percent.
    public var enforcingConsecutive5xx: Int?
    /// In percent of the instances.
    public var maxEjectionPercent: Int?
    public var baseEjectionTime: Nanoseconds?

    public init() {}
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
}

/// The `mesh` entry, which applies to every proxy.
public struct MeshSettings: Sendable, Equatable {
    public var incomingTLS = TLSParameters()
    public var outgoingTLS = TLSParameters()
    public var normalization = RequestNormalization()
    /// True closes redirected connections to addresses outside of the mesh.
    public var closesOtherDestinations = false
    /// True removes `X-Forwarded-Client-Cert` instead of appending to it.
    public var sanitizesForwardedClientCertificate = false

    public init() {}
}

/// Empty values mean the proxy's defaults.
public struct TLSParameters: Sendable, Equatable {
    public enum Version: String, Sendable, Comparable, CaseIterable {
        case v1_2 = "TLSv1_2"
        case v1_3 = "TLSv1_3"

        public static func < (left: Version, right: Version) -> Bool { left.rawValue < right.rawValue }
    }

    public var minimum: Version?
    public var maximum: Version?
    /// For TLS 1.2, with Envoy's names.
    public var cipherSuites: [CipherSuite] = []

    public init() {}
}
