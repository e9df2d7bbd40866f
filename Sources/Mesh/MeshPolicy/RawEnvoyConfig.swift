import JSON
import Units

/// Some keys of a proxy's `Config` hold JSON that Envoy gets as it is. Such a text can bring a script or a module.
public enum RawEnvoyConfig {
    /// True if such a text has more than collectors, metrics and plain forwarding need.
    /// - Parameter proxyJSON: the `Proxy` of a registration.
    public static func mayRunCode(proxyJSON: [UInt8]) -> Bool {
        guard !proxyJSON.isEmpty, let block = try? JSONValue.parse(proxyJSON) else { return false }
        return block.hasField { (name: String, value: JSONValue) -> Bool in
            guard let text = value.text, Self.keys.contains(name.asciiLowercased) else { return false }
            // Another parser may be more lenient. A text without a colon has no field for any of them.
            guard let messages = try? JSONValue.parseWhole(Array("[\(text)]".utf8)) else {
                return text.utf8.contains(UInt8(ascii: ":"))
            }
            return messages.hasField { Self.mayRunCode($0, $1) }
        }
    }

    private static func mayRunCode(_ name: String, _ value: JSONValue) -> Bool {
        guard name == "@type" else { return Self.loadingFields.contains(name.asciiLowercased.filter { $0 != "_" }) }
        let type: Substring = value.text?.split(separator: "/").last ?? ""
        // Envoy knows no message outside of these packages. `xds` and `udpa` can wrap any other one.
        let isKnown: Bool = ["envoy.", "xds.", "udpa."].contains { type.hasPrefix($0) }
        return isKnown && !Self.harmlessPackages.contains { type.hasPrefix("envoy.\($0).") }
    }

    private static let keys: Set<String> = Set(ProxyConfig.bootstrapKeys.filter { $0.hasSuffix("_json") }).union(
        TracingTexts.keys)

    /// These load filters or routes from a server or a file, where nobody checks them.
    private static let loadingFields: Set<String> = ["configsource", "scopedroutes"]

    private static let harmlessPackages: [String] = [
        "config.metrics", "config.trace", "extensions.access_loggers.stream", "extensions.clusters.dns",
        "extensions.filters.http.health_check", "extensions.filters.http.router",
        "extensions.filters.network.http_connection_manager", "extensions.filters.network.tcp_proxy",
        "extensions.network.dns_resolver.cares", "extensions.stat_sinks.graphite_statsd",
        "extensions.stat_sinks.open_telemetry", "extensions.tracers.fluentd", "extensions.tracers.opentelemetry",
        "extensions.transport_sockets.tls.v3", "extensions.upstreams.http.v3",
    ]
}

extension JSONValue {
    /// It looks at all levels, and at each of several fields with one name.
    fileprivate func hasField(where isWanted: (String, JSONValue) -> Bool) -> Bool {
        for element in self.elements where element.hasField(where: isWanted) { return true }
        guard case .object(let fields) = self else { return false }
        for field in fields where isWanted(field.name, field.value) || field.value.hasField(where: isWanted) {
            return true
        }
        return false
    }
}
