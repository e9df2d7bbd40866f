import EnvoyMessages
import EnvoyProtocol
import SwiftProtobuf

// All Envoys of an agent share their resources. These functions change a response for one whose version needs something else.

extension AdsResponse {
    /// For an Envoy that can't drain on demand, so that the `DrainFilter` has no effect. It asks each HTTP client to reconnect after
    /// 30 s, in the same gentle way.
    func withAgeLimit() throws -> AdsResponse {
        guard self.type == .listener else { return self }
        var response: AdsResponse = self
        for (place, message) in self.messages.enumerated() {
            var listener = try EnvoyListener(serializedBytes: message.resource.value)
            for chain in listener.filterChains.indices {
                try listener.filterChains[chain].changeLast(EnvoyHttpConnectionManager.self) { manager in
                    manager.commonHTTPProtocolOptions.maxConnectionDuration = Google_Protobuf_Duration(seconds: 30)
                    manager.http1SafeMaxConnectionDuration = true
                }
            }
            // The listener has its earlier chains now.
            response.resources[place].generations = nil
            response.resources[place].message.resource = try Google_Protobuf_Any(encoding: listener)
        }
        return response
    }

    /// For an Envoy that counts a connection as idle while it connects, and so gives up on a busy service before the connect timeout.
    /// The age of a connection counts from its opening, and bounds its idle time, too.
    func withAgeForIdleTime() throws -> AdsResponse {
        guard self.type == .cluster else { return self }
        let key: String = EnvoyUpstreamHttpProtocolOptions.protoMessageName
        let short: [Google_Protobuf_Duration] = [ProxyDefaults.localIdleTime, ProxyDefaults.externalIdleTime].map {
            .init($0)
        }
        var response: AdsResponse = self
        for (place, resource) in self.resources.enumerated() {
            var cluster = try EnvoyCluster(serializedBytes: resource.message.resource.value)
            guard let stored = cluster.typedExtensionProtocolOptions[key] else { continue }
            var options = try EnvoyUpstreamHttpProtocolOptions(serializedBytes: stored.value)
            guard short.contains(options.commonHTTPProtocolOptions.idleTimeout) else { continue }
            options.commonHTTPProtocolOptions.maxConnectionDuration = options.commonHTTPProtocolOptions.idleTimeout
            options.commonHTTPProtocolOptions.clearIdleTimeout()
            cluster.typedExtensionProtocolOptions[key] = try Google_Protobuf_Any(encoding: options)
            response.resources[place].message.resource = try Google_Protobuf_Any(encoding: cluster)
        }
        return response
    }
}
