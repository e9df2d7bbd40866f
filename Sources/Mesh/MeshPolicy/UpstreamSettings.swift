import Units

/// How a service's proxy connects to another service.
public struct UpstreamSettings: Sendable, Equatable {
    /// Nil for the protocol that the other service declares.
    public var `protocol`: ServiceProtocol?
    public var connectTimeout = Nanoseconds.seconds(5)
    public var limits = ConnectionLimits()
    /// Nil for Envoy's defaults.
    public var passiveHealthCheck: PassiveHealthCheck?
    public var balancesConnections = false
    /// Nil unless it was written for this one upstream.
    public var meshGatewayMode: MeshGatewayMode?

    public init() {}

    mutating func apply(_ fields: EntryFields) {
        if let known = ServiceProtocol(rawValue: fields.text("Protocol").asciiLowercased) { self.protocol = known }
        if let timeout = fields.milliseconds("ConnectTimeoutMs") { self.connectTimeout = timeout }
        self.limits.apply(fields.object("Limits"))
        if fields.has("PassiveHealthCheck") {
            self.passiveHealthCheck = PassiveHealthCheck(fields.object("PassiveHealthCheck"))
        }
        if fields.has("BalanceOutboundConnections") {
            self.balancesConnections = fields.text("BalanceOutboundConnections") == "exact_balance"
        }
    }
}

/// The limits of one proxy for one service (Envoy's circuit breakers); nil for the proxy's default.
public struct ConnectionLimits: Sendable, Equatable {
    public var maxConnections: Int?
    public var maxPendingRequests: Int?
    public var maxConcurrentRequests: Int?

    public init() {}

    mutating func apply(_ fields: EntryFields) {
        if let limit = fields.integerOrZero("MaxConnections") { self.maxConnections = limit }
        if let limit = fields.integerOrZero("MaxPendingRequests") { self.maxPendingRequests = limit }
        if let limit = fields.integerOrZero("MaxConcurrentRequests") { self.maxConcurrentRequests = limit }
    }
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
    /// The number of consecutive responses with 502, 503 or 504.
    public var maxGatewayFailures: Int?
    /// In percent.
    public var enforcingGatewayFailures: Int?

    public init() {}

    /// - Parameter defaults: apply to the fields that are not set.
    init(_ fields: EntryFields, over defaults: PassiveHealthCheck = PassiveHealthCheck()) {
        self.interval = fields.duration("Interval") ?? defaults.interval
        self.maxFailures =
            fields.integerOrZero("Consecutive5xx") ?? fields.integer("MaxFailures") ?? defaults.maxFailures
        self.maxGatewayFailures = fields.integerOrZero("ConsecutiveGatewayFailure") ?? defaults.maxGatewayFailures
        self.enforcingGatewayFailures =
            fields.integerOrZero("EnforcingConsecutiveGatewayFailure") ?? defaults.enforcingGatewayFailures
        self.enforcingConsecutive5xx =
            fields.integerOrZero("EnforcingConsecutive5xx") ?? defaults.enforcingConsecutive5xx
        self.maxEjectionPercent = fields.integerOrZero("MaxEjectionPercent") ?? defaults.maxEjectionPercent
        self.baseEjectionTime = fields.duration("BaseEjectionTime") ?? defaults.baseEjectionTime
    }
}
