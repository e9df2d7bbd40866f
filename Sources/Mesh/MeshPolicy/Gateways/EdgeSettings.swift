import JSON

/// The keys of `Config` that describe how clients reach an API or ingress gateway.
public struct EdgeSettings: Sendable, Equatable {
    public enum Key: String, Sendable, CaseIterable {
        case trustedProxies = "envoy_gateway_trusted_proxies"
        case trustedHops = "envoy_gateway_trusted_hops"
        case proxyProtocol = "envoy_gateway_proxy_protocol"
        case httpsRedirectPort = "envoy_gateway_https_redirect_port"

        /// Nil for a valid value.
        func problem(with value: JSONValue) -> String? {
            switch self {
            case .trustedProxies:
                if value.elements.count > 1000 { return "it must have at most 1000 ranges" }
                return value.elements.compactMap(\.text).first { AddressRange.orAddress($0) == nil }
                    .map { "\(quote($0)) is neither an IP address nor a range such as 10.0.0.0/8" }
            case .trustedHops: return (0...16).contains(value.integer ?? 0) ? nil : "it must be a number from 0 to 16"
            case .proxyProtocol: return nil
            case .httpsRedirectPort:
                return (0...65_535).contains(value.integer ?? 0) ? nil : "it must be a port from 1 to 65535, or 0"
            }
        }
    }

    static let fields: [EntryField] = [
        EntryField.texts(Key.trustedProxies.rawValue), EntryField.flags(Key.proxyProtocol.rawValue),
        EntryField.integers(Key.trustedHops.rawValue, Key.httpsRedirectPort.rawValue),
    ].flatMap { $0 }

    /// The load balancers that connect to the gateway, each range once.
    public let trustedProxies: [AddressRange]
    /// The number of HTTP proxies that append to `X-Forwarded-For`. With 0, no forwarded header is trusted.
    public let trustedHops: Int
    /// True if only trusted proxies may connect, and each connection begins with the PROXY protocol.
    public let usesProxyProtocol: Bool
    /// Nil if plain HTTP is served.
    public let httpsRedirectPort: Int?
    /// A sentence for each setting that lacks trusted proxies.
    public private(set) var problems: [String] = []

    /// Both arguments are the `values` of a `ProxyConfig`.
    public init(registration: [String: JSONValue], defaults: [String: JSONValue]) {
        var values: [String: JSONValue] = defaults
        // The shared number of hops describes another balancer. This one's clients could forge their headers with it.
        if registration[Key.proxyProtocol.rawValue] == .bool(true) { values[Key.trustedHops.rawValue] = nil }
        values.merge(registration) { _, own in own }
        var seen: Set<AddressRange> = []
        self.trustedProxies = (values[Key.trustedProxies.rawValue]?.elements ?? []).compactMap(\.text)
            .compactMap(AddressRange.orAddress).filter { seen.insert($0).inserted }
        let usesProxyProtocol: Bool = values[Key.proxyProtocol.rawValue] == .bool(true)
        self.usesProxyProtocol = usesProxyProtocol
        let hops: Int? = values[Key.trustedHops.rawValue]?.integer.map { Int($0) }
        // A balancer that uses the PROXY protocol passes the client's headers on unread.
        self.trustedHops = hops ?? (usesProxyProtocol ? 0 : 1)
        self.httpsRedirectPort = values[Key.httpsRedirectPort.rawValue]?.integer.flatMap { $0 > 0 ? Int($0) : nil }
        guard seen.isEmpty else { return }
        let advice: String = "name the load balancers in \(Key.trustedProxies.rawValue)"
        if usesProxyProtocol {
            self.problems.append("Config.\(Key.proxyProtocol.rawValue) closes all connections: \(advice)")
        }
        if let hops, hops > 0 { self.problems.append("Config.\(Key.trustedHops.rawValue) has no effect: \(advice)") }
    }
}
