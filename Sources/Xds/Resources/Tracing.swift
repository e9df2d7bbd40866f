import EnvoyProtocol
import LocalAgent
import MeshPolicy
import SwiftProtobuf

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

extension EnvoyHttpConnectionManager.Tracing {
    init(_ tracing: Tracing, by service: String) throws {
        self.init()
        var collector = EnvoyOpenTelemetryConfig()
        collector.grpcService.envoyGrpc.clusterName = EncodedResource.collector
        collector.serviceName = service
        self.randomSampling.value = tracing.percent
        self.provider.name = "envoy.tracers.opentelemetry"
        self.provider.typedConfig = try Google_Protobuf_Any(encoding: collector)
    }
}
