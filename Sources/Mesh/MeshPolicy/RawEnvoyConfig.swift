import JSON
import Units

/// Some keys of a proxy's `Config` hold JSON that Envoy gets as it is. Such a text can bring a script or a module, or
/// read the proxy's secrets.
public enum RawEnvoyConfig {
    /// True if such a text has more than collectors, metrics and plain forwarding need, or if the block can't be read.
    /// - Parameter proxyJSON: the `Proxy` of a registration.
    public static func mayRunCode(proxyJSON: [UInt8]) -> Bool {
        guard let block = try? JSONValue.parse(proxyJSON) else { return !proxyJSON.isEmpty }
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
        guard name == "@type" else { return Self.reachesOutside(plain(name), value) }
        // Envoy splits bytes. A slash can be a part of a longer character.
        let bytes: [UInt8] = Array((value.text ?? "").utf8)
        let type: String = .init(decoding: bytes.split(separator: UInt8(ascii: "/")).last ?? [], as: UTF8.self)
        // Envoy knows no message outside of these packages. `xds` and `udpa` can wrap any other one.
        let isKnown: Bool = ["envoy.", "xds.", "udpa."].contains { type.hasPrefix($0) }
        return isKnown && !Self.harmlessPackages.contains { type.hasPrefix("envoy.\($0).") }
    }

    /// The files and variables of a proxy hold its token, and a response or a trace can carry them out.
    private static func reachesOutside(_ name: String, _ value: JSONValue) -> Bool {
        if Self.loadingFields.contains(name) || Self.exposingFields.contains(name) { return true }
        switch value {
        case .string(let text): return Array(text.utf8).firstRange(of: Array("%ENVIRONMENT".utf8)) != nil
        case .array(let elements): return elements.contains { Self.reachesOutside(name, $0) }
        case .object(let fields):
            // The tag of a span. With a text as its value, this is a usual label.
            if name == "environment" { return fields.contains { Self.namesSecret($0.name, $0.value) } }
            return !Self.certificateFields.contains(name) && fields.contains { plain($0.name) == "filename" }
        case .null, .bool, .number: return false
        }
    }

    private static func namesSecret(_ field: String, _ value: JSONValue) -> Bool {
        guard plain(field) == "name" else { return false }
        let variable: [UInt8] = Array((value.text ?? "").asciiLowercased.utf8)
        return Self.secretWords.contains { variable.firstRange(of: Array($0.utf8)) != nil }
    }

    private static let secretWords: [String] = ["auth", "credential", "jwt", "key", "pass", "secret", "token"]

    private static let keys: Set<String> = Set(ProxyConfig.bootstrapKeys.filter { $0.hasSuffix("_json") }).union(
        TracingTexts.keys)

    /// These load filters or routes from a server or a file, where nobody checks them.
    private static let loadingFields: Set<String> = ["configsource", "scopedroutes"]

    private static let exposingFields: Set<String> = ["environmentvariable", "keylog"]

    /// Envoy only uses the files of these for handshakes.
    private static let certificateFields: Set<String> = [
        "certificatechain", "crl", "ocspstaple", "password", "pkcs12", "privatekey", "trustedca",
    ]

    private static let harmlessPackages: [String] = [
        "config.metrics", "config.trace", "extensions.access_loggers.stream", "extensions.clusters.dns",
        "extensions.filters.http.health_check", "extensions.filters.http.router",
        "extensions.filters.network.http_connection_manager", "extensions.filters.network.tcp_proxy",
        "extensions.network.dns_resolver.cares", "extensions.stat_sinks.graphite_statsd",
        "extensions.stat_sinks.open_telemetry", "extensions.tracers.fluentd", "extensions.tracers.opentelemetry",
        "extensions.transport_sockets.tls.v3", "extensions.upstreams.http.v3",
    ]
}

/// Envoy takes `key_log` and `keyLog`.
private func plain(_ name: String) -> String { name.asciiLowercased.filter { $0 != "_" } }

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
