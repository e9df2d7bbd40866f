import EnvoyMessages
import EnvoyProtocol
import LocalAgent
import MeshPolicy
import SwiftProtobuf
import Units

extension EncodedResource {
    fileprivate static let collector = "opentelemetry"

    /// The cluster of the collector for traces.
    static func collector(_ tracing: Tracing) throws -> EncodedResource {
        var cluster = EnvoyCluster()
        cluster.name = Self.collector
        cluster.type = .strictDns
        cluster.dnsLookupFamily = .v4Preferred
        // Otherwise a name server that does not answer would hold up the whole proxy.
        cluster.waitForWarmOnInit = Google_Protobuf_BoolValue(false)
        cluster.connectTimeout = Google_Protobuf_Duration(.seconds(5))
        cluster.loadAssignment = EnvoyClusterLoadAssignment(
            Self.collector, [[MeshInstance(address: tracing.host, port: tracing.port, weight: 1)]])
        try cluster.speak(.grpc)
        return try EncodedResource(Self.collector, cluster)
    }
}

extension ProxySnapshot {
    /// How HTTP listeners trace requests. The provider is that of the listeners' text, or else the collector of
    /// `opentelemetry_address`. Without both, it is that of the text for the bootstrap configuration.
    var listenerTracing: EnvoyHttpConnectionManager.Tracing? {
        get throws {
            let texts = self.settings.tracingTexts
            if texts.isEmpty, self.settings.tracing == nil { return nil }
            var message = try EnvoyHttpConnectionManager.Tracing(serializedBytes: texts.listener ?? [])
            if !message.hasProvider, let tracing = self.settings.tracing {
                var collector = EnvoyOpenTelemetryConfig()
                collector.grpcService.envoyGrpc.clusterName = EncodedResource.collector
                collector.serviceName = self.identity.service
                if !message.hasRandomSampling { message.randomSampling.value = tracing.percent }
                message.provider.name = "envoy.tracers.opentelemetry"
                message.provider.typedConfig = try Google_Protobuf_Any(encoding: collector)
            } else if !message.hasProvider {
                try message.merge(serializedBytes: texts.uncheckedProvider)
                // As in Consul, only the requests are traced that arrive marked as sampled.
                if texts.listener == nil { message.randomSampling.value = 0 }
            }
            return message
        }
    }

    /// A sentence if one setting for traces makes another one useless, or lacks it.
    var unusedTracing: [String] {
        let (texts, hasAddress) = (self.settings.tracingTexts, self.settings.tracing != nil)
        if texts.hasListenerProvider { return [] }
        if texts.hasBootstrapProvider, hasAddress {
            return ["Config.\(TracingTexts.bootstrapKey) has no effect: spans go to opentelemetry_address"]
        }
        guard texts.listener != nil, !texts.hasBootstrapProvider, !hasAddress else { return [] }
        return [
            "Config.\(TracingTexts.listenerKey) sends no spans: it has no provider, and \(TracingTexts.bootstrapKey) is not set"
        ]
    }
}
