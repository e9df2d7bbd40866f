import EnvoyProtocol
import JSON
import MeshPolicy
import SwiftProtobuf
import Testing
import Xds

/// test_mesh_traces.py shows that a real Envoy reads each field as it was written.
struct TracingTests {
    private static let provider = #"{"name":"own","typed_config":{"@type":"type.googleapis.com/own.Config"}}"#
    private static let bootstrap = ["envoy_tracing_json": #"{"http":\#(TracingTests.provider)}"#]
    private static let address = ["opentelemetry_address": "collector:4317", "opentelemetry_percent": "5"]

    private func json(_ config: [String: String]) -> String {
        String(decoding: JSONValue(config.mapValues { JSONValue.string($0) }).encoded(), as: UTF8.self)
    }

    private func snapshot(_ shared: [String: String], own: [String: String] = [:], logs: String = "{}") throws
        -> ProxySnapshot
    {
        let config = self.json(shared.merging(["protocol": "http"]) { $1 })
        var scene = SettingsScene(#"{"Kind":"proxy-defaults","Config":\#(config),"AccessLogs":\#(logs)}"#)
        scene.blocks["api"] = #"{"DestinationServiceName":"api","LocalServicePort":8080,"Config":\#(self.json(own))}"#
        return try #require(try scene.snapshots()["api"])
    }

    private func manager(_ snapshot: ProxySnapshot) throws -> EnvoyHttpConnectionManager {
        let set = try snapshot.resources()
        return try set.requests(try #require(set[.listener].keys.first))
    }

    private func listener(_ text: String) -> [String: String] { ["envoy_listener_tracing_json": text] }

    @Test func theProviderOfTheBootstrapTracesOnlySampledRequests() throws {
        #expect(try !self.manager(try self.snapshot([:])).hasTracing)
        let tracing = try self.manager(try self.snapshot(Self.bootstrap)).tracing
        #expect(tracing.hasRandomSampling && tracing.randomSampling.value == 0 && tracing.provider.name == "own")
        let datadog = #"{"http":{"name":"envoy.tracers.datadog","config":{"collector_cluster":"d"}}}"#
        let checked = try self.manager(try self.snapshot(Self.bootstrap, own: ["envoy_tracing_json": datadog])).tracing
        #expect(checked.hasRandomSampling && !checked.hasProvider)
    }

    @Test func theTextOfARegistrationReplacesThatOfTheDefaults() throws {
        let shared = self.listener(#"{"random_sampling":{"value":7},"provider":\#(Self.provider)}"#)
        let usual = try self.manager(try self.snapshot(shared)).tracing
        #expect(usual.randomSampling.value == 7 && usual.provider.name == "own")
        let own = try self.manager(
            try self.snapshot(shared, own: self.listener(#"{"randomSampling":{"value":"0.5"}}"#)))
        #expect(own.tracing.randomSampling.value == 0.5 && !own.tracing.hasProvider)
        #expect(try self.manager(try self.snapshot(shared, own: self.listener("{"))).tracing == usual)
    }

    @Test func emptyTextsOfARegistrationEndItsTraces() throws {
        let shared: [String: String] = Self.bootstrap.merging(self.listener("{}")) { $1 }
        let snapshot = try self.snapshot(shared, own: shared.mapValues { _ in "" })
        #expect(try !self.manager(snapshot).hasTracing)
        #expect(!snapshot.problems.contains { $0.reason.contains("tracing_json") })
    }

    @Test func theCollectorOfOpenTelemetryServesListenersWithoutAProvider() throws {
        let tagged = try self.manager(try self.snapshot(Self.address, own: self.listener(#"{"verbose":true}"#))).tracing
        #expect(tagged.provider.name == "envoy.tracers.opentelemetry" && tagged.randomSampling.value == 5)
        let own = try self.snapshot(Self.address, own: self.listener(#"{"provider":\#(Self.provider)}"#))
        #expect(try self.manager(own).tracing.provider.name == "own")
        let both = try self.snapshot(Self.address, own: Self.bootstrap)
        #expect(try self.manager(both).tracing.provider.name == "envoy.tracers.opentelemetry")
        #expect(both.problems.contains { $0.reason.contains("envoy_tracing_json has no effect") })
    }

    @Test func aRefusedListenerLosesOnlyItsTracesOrItsLog() throws {
        let logs = #"{"Enabled":true,"Type":"file","Path":"/a"}"#
        func listener(_ shared: [String: String], _ logs: String) throws -> EncodedResource {
            try #require(try self.snapshot(shared, logs: logs).resources()[.listener].values.first)
        }
        let forms = [try listener([:], logs), try listener(Self.bootstrap, "{}"), try listener([:], "{}")]
        #expect(try listener(Self.bootstrap, logs).plainer.map(\.version) == forms.map(\.version))
    }
}
