import EnvoyMessages
import EnvoyProtocol
import JSON
import MeshPolicy
import SwiftProtobuf

/// The filter of Envoy that ends the streams of a caller who has lost access, and no others. It also counts the streams of each
/// caller. Wasm/ has its program.
///
/// Envoy's own means is to drain a filter chain. That ends the streams of all callers, and takes ten minutes unless Envoy's command
/// line says otherwise. It remains for an Envoy that can't run the filter.
public struct RevocationFilter {
    public let name: String
    public let readsRequests: Bool

    /// Begins each `name`.
    public static let prefix: String = "revocation:"
    private static let requestsPrefix: String = Self.prefix + "requests:"
    private static let connectionsPrefix: String = Self.prefix + "connections:"

    /// - Parameter rules: the name of the resource that admits new streams.
    public init(following rules: String, readsRequests: Bool) {
        (self.name, self.readsRequests) =
            ((readsRequests ? Self.requestsPrefix : Self.connectionsPrefix) + rules, readsRequests)
    }

    /// Nil for the name of another filter.
    public init?(name: String) {
        (self.name, self.readsRequests) = (name, name.hasPrefix(Self.requestsPrefix))
        guard self.readsRequests || name.hasPrefix(Self.connectionsPrefix) else { return nil }
    }

    /// The name of the resource that admits new streams: a route configuration for requests, and a secret for connections.
    public var rules: String {
        String(self.name.trimmingPrefix(self.readsRequests ? Self.requestsPrefix : Self.connectionsPrefix))
    }

    /// The reference for a filter chain. This must be the first filter, because it knows only the streams that have reached it.
    public var source: EnvoyExtensionConfigSource {
        get throws {
            var source = EnvoyExtensionConfigSource()
            (source.configSource, source.defaultConfig) = (.stream, try self.idle)
            source.typeUrls = [self.plugin([:]).typeURL, source.defaultConfig.typeURL]
            return source
        }
    }

    /// - Parameter service: the one whose callers it counts, in the form that `MetricsMessage` reads.
    public func settings(_ marks: CallerMarks, counting service: String) -> Google_Protobuf_Any {
        let code = JSONValue(["local": JSONValue(["inline_bytes": .string(filterModule)])])
        let plugin: [String: JSONValue] = [
            "name": .string((self.readsRequests ? "r" : "c") + service),
            "root_id": .string(marks.table(for: self.name)),
            // The rules still check each new stream.
            "failure_policy": .string("FAIL_OPEN"),
            "vm_config": JSONValue(["vm_id": .string("revocation"), "code": code]),
        ]
        return Google_Protobuf_Any(self.plugin(plugin))
    }

    /// Settings without an effect, for an Envoy that can't run the program.
    public var idle: Google_Protobuf_Any {
        get throws {
            var connections = EnvoyNetworkRBAC()
            connections.statPrefix = "revocation"
            return try self.readsRequests ? .init(encoding: EnvoyHTTPRBAC()) : .init(encoding: connections)
        }
    }

    private func plugin(_ config: [String: JSONValue]) -> EnvoyExtension.Settings {
        .init("filters.\(self.readsRequests ? "http" : "network").wasm.v3.Wasm", ["config": JSONValue(config)])
    }
}
