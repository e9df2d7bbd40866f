import EnvoyProtocol
import SwiftProtobuf

/// Moves HTTP clients off an earlier filter chain, whose pooled connections would keep their settings for ever.
///
/// Each chain begins with a Lua filter that has no script. Once the chain has a successor, the filter gets one. The next response then
/// has `Connection: close`, or comes with a GOAWAY. Running requests and streams go on.
enum DrainFilter {
    private static let prefix: String = "drain:"

    /// Envoy 1.36 lacks this function.
    private static let script: String = """
        function envoy_on_request(request)
          local stream = request:streamInfo()
          if stream.drainConnectionUponCompletion then stream:drainConnectionUponCompletion() end
        end
        """

    /// Chains with the same settings share one resource, whichever service they lead to.
    static func filter(for manager: EnvoyHttpConnectionManager, sources: String) throws -> EnvoyHttpFilter {
        var settings: EnvoyHttpConnectionManager = manager
        (settings.statPrefix, settings.routeSpecifier) = (sources, nil)
        var filter = EnvoyHttpFilter()
        filter.name = try Self.prefix + settings.shortHash
        filter.configDiscovery = EnvoyExtensionConfigSource(of: EnvoyLua.self)
        filter.configDiscovery.defaultConfig = try Google_Protobuf_Any(encoding: EnvoyLua())
        filter.configDiscovery.applyDefaultConfigWithoutWarming = true
        return filter
    }

    /// The resources for those of the names that are such filters.
    static func resources(_ names: Set<String>, listeners: AdsSession.Subscription) -> [EncodedResource] {
        let used: [EncodedResource] =
            listeners.held.values.compactMap(\.resource) + (listeners.underway.map { Array($0.resources.values) } ?? [])
        return names.filter { $0.hasPrefix(Self.prefix) }.compactMap { name in
            var content = EnvoyLua()
            if !used.contains(where: { $0.generations?.drainFilters.contains(name) == true }) {
                content.defaultSourceCode.inlineString = Self.script
            }
            // Only messages with required fields fail to encode.
            return try? EncodedResource.filter(name, content)
        }
    }
}
