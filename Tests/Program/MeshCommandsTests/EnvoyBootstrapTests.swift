import Foundation
import MeshCommands
import Testing

struct EnvoyBootstrapTests {
    private var settings: EnvoyBootstrap {
        EnvoyBootstrap(
            proxyID: "web-sidecar-proxy", service: "web", datacenter: "dc1",
            agent: .address(.init(host: "127.0.0.1", port: 8502)))
    }

    private func read(_ settings: EnvoyBootstrap) throws -> [String: Any] {
        try #require(try JSONSerialization.jsonObject(with: Data(try settings.json().utf8)) as? [String: Any])
    }

    /// Returns the value at `path`. Its parts are field names and array indexes.
    private func at(_ path: String, _ json: [String: Any]) -> Any? {
        path.split(separator: "/").reduce(json as Any?) { value, part in
            if let list = value as? [Any] { return Int(part).flatMap { $0 < list.count ? list[$0] : nil } }
            return (value as? [String: Any])?[String(part)]
        }
    }

    /// Without this setting, each message of the proxy would have 61 KB.
    @Test func theProxySaysOnceWhoItIs() throws {
        let json = try self.read(self.settings)
        #expect(self.at("dynamic_resources/ads_config/set_node_on_first_message_only", json) as? Bool == true)
        #expect(self.at("dynamic_resources/ads_config/api_type", json) as? String == "DELTA_GRPC")
        #expect(self.at("node/id", json) as? String == "web-sidecar-proxy")
        #expect(self.at("node/cluster", json) as? String == "web")
        #expect(self.at("static_resources/clusters/0/name", json) as? String == "local_agent")
        #expect(self.at("static_resources/listeners/0", json) == nil)
    }

    /// Envoy adds to its histograms only when it flushes, by default every 5 s.
    @Test func envoyFlushesAsOftenAsItsUserSays() throws {
        var settings = self.settings
        let json = try self.read(settings)
        #expect(self.at("stats_sinks/0/name", json) as? String == "envoy.stat_sinks.metrics_service")
        #expect(self.at("stats_flush_interval", json) == nil)
        for (written, seconds) in [("7s", "7s"), ("1m", "60s"), ("1050ms", "1.050s")] {
            settings.config["envoy_stats_flush_interval"] = .text(written)
            #expect(self.at("stats_flush_interval", try self.read(settings)) as? String == seconds)
        }
    }

    @Test func keysAreReadInAnyCaseAndTheProxysOwnCount() {
        let merged = EnvoySetting.merged(
            ["Envoy_Statsd_URL": .text("own")], over: ["envoy_statsd_url": .text("shared"), "PROTOCOL": .text("http")])
        #expect(merged == ["envoy_statsd_url": .text("own"), "protocol": .text("http")])
    }

    @Test func aTagOfTheUserReplacesOursAndNeedsNoValue() throws {
        var settings = self.settings
        settings.config = ["envoy_stats_tags": .list(["local_cluster=shop", "canary"])]
        let tags = try #require(self.at("stats_config/stats_tags", try self.read(settings)) as? [[String: String]])
        #expect(tags.filter { $0["tag_name"] == "local_cluster" }.map { $0["fixed_value"] } == ["shop"])
        #expect(tags.last == ["tag_name": "canary", "fixed_value": "1"])
    }

    @Test func anAgentThatIsBackIsFoundWithinSeconds() throws {
        let path = "dynamic_resources/ads_config/grpc_services/0/envoy_grpc/retry_policy/retry_back_off/max_interval"
        #expect(self.at(path, try self.read(self.settings)) as? String == "2s")
    }

    @Test(arguments: [
        ("1.36.4", true), ("1.36.5", false), ("1.37.0", true), ("1.37.1", false), ("1.9.9", true), ("2.0.0", false),
        ("", false), ("new", false),
    ])
    func envoysThatJoinHeadersAreKnown(version: String, joins: Bool) {
        #expect(EnvoyVersion.joinsHeaders(version) == joins)
    }

    @Test func aGatewayHasAnEndAndASidecarNone() throws {
        var settings = self.settings
        #expect(self.at("overload_manager", try self.read(settings)) == nil)
        settings.memory = 1 << 30
        let monitors = "overload_manager/resource_monitors"
        let json = try self.read(settings)
        #expect(self.at("\(monitors)/0/typed_config/max_heap_size_bytes", json) as? Int == 1 << 30)
        #expect(self.at("\(monitors)/1/typed_config/max_active_downstream_connections", json) as? Int == 50_000)
        // Operators must be able to connect when the limit is reached and they look for the reason.
        #expect(self.at("admin/ignore_global_conn_limit", json) as? Bool == true)
    }

    @Test func theTokenIsSentAlong() throws {
        var settings = self.settings
        let path = "dynamic_resources/ads_config/grpc_services/0/initial_metadata"
        #expect(self.at(path, try self.read(settings)) == nil)
        settings.token = "secret"
        #expect(self.at(path + "/0/value", try self.read(settings)) as? String == "secret")
    }

    @Test func prometheusFindsWhatEnvoyCounts() throws {
        var settings = self.settings
        settings.config = ["envoy_prometheus_bind_addr": .text("0.0.0.0:9102")]
        let json = try self.read(settings)
        #expect(
            self.at("static_resources/listeners/0/name", json) as? String == "envoy_prometheus_metrics_listener")
        #expect(self.at("static_resources/clusters/1/name", json) as? String == "self_admin")
    }

    /// An earlier version may have stored any text.
    @Test func aWrongTextAboutTracesIsNamedAndLeftOut() throws {
        var settings = self.settings
        settings.config = ["envoy_tracing_json": .text(#"{"http":{"name":"a","config":{}}}"#)]
        #expect(self.at("tracing", try self.read(settings)) == nil)
        #expect(settings.withoutEffect.map { $0.hasPrefix("Config.envoy_tracing_json has no effect: http.") } == [true])
    }

    @Test func whatCantBeReadIsNamed() {
        for (key, value) in [
            ("envoy_prometheus_bind_addr", "here"), ("envoy_extra_static_clusters_json", "{"),
            ("envoy_statsd_url", "tcp://127.0.0.1:1"), ("envoy_stats_flush_interval", "5"),
        ] {
            var settings = self.settings
            settings.config = [key: .text(value)]
            let error = #expect(throws: (any Error).self) { try settings.json() }
            #expect("\(error.map { "\($0)" } ?? "")".contains(key))
        }
    }

    /// Envoy defines these expressions: it removes the first group from the metric's name, and the second is the label's value.
    @Test func labelsAreCutOutOfNames() throws {
        let json = try self.read(self.settings)
        let tags = try #require(self.at("stats_config/stats_tags", json) as? [[String: Any]])
        func value(_ tag: String, _ name: String) throws -> String? {
            let text = try #require(tags.first { $0["tag_name"] as? String == tag }?["regex"] as? String)
            let expression = try NSRegularExpression(pattern: text)
            let match = expression.firstMatch(in: name, range: NSRange(location: 0, length: name.utf16.count))
            return match.map { (name as NSString).substring(with: $0.range(at: 2)) }
        }
        let cluster = "cluster.api.default.dc1.internal.11111111-2222-3333-4444-555555555555.consul.upstream_rq_total"
        #expect(try value("consul.destination.service", cluster) == "api")
        #expect(try value("consul.destination.datacenter", cluster) == "dc1")
        #expect(try value("consul.destination.target", cluster) == "api.default.dc1")
        #expect(try value("consul.destination.service_subset", cluster) == nil)
        #expect(try value("consul.destination.service", "cluster.local_app.upstream_rq_total") == nil)
        for prefix in ["", "1a2b3c4d~"] {
            let subset = cluster.replacingOccurrences(of: ".api.", with: ".\(prefix)v1.api.")
            #expect(try value("consul.destination.service", subset) == "api")
            #expect(try value("consul.destination.datacenter", subset) == "dc1")
            #expect(try value("consul.destination.service_subset", subset) == "v1")
        }
        let upstream = "http.upstream.api.default.default.dc1.downstream_rq_total"
        #expect(try value("consul.upstream.service", upstream) == "api")
        #expect(try value("consul.upstream.datacenter", upstream) == "dc1")
    }

    @Test func whatTheUserSaysOfDrainingGoesBeforeOurs() {
        #expect(
            EnvoyProcess.arguments([]) == [
                "--disable-hot-restart", "--drain-time-s", "3", "--drain-strategy", "immediate",
            ])
        #expect(
            EnvoyProcess.arguments(["--drain-time-s=60", "--restart-epoch", "1"]) == [
                "--drain-strategy", "immediate", "--drain-time-s=60", "--restart-epoch", "1",
            ])
    }
}
