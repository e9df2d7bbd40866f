import FoundationEssentials
import Glibc
import JSON
import MeshPolicy
import Terminal
import Units

/// The configuration that Envoy starts with. It says where Envoy gets all other configuration, and how Envoy names its
/// metrics. The structure is the same as Consul's, so that existing dashboards find their labels.
public struct EnvoyBootstrap: Sendable {
    public struct Address: Sendable, Equatable {
        public var host: String
        public var port: Int

        public init(host: String, port: Int) {
            self.host = host
            self.port = port
        }
    }

    /// The address where the agent serves xDS.
    public enum Agent: Sendable, Equatable {
        case address(Address)
        case socket(path: String)

        var text: String {
            switch self {
            case .address(let address): address.text
            case .socket(let path): "unix://\(path)"
            }
        }
    }

    /// How `envoy_prometheus_bind_addr` is served.
    public struct Metrics: Sendable {
        struct TLS: Sendable {
            var certificateFile: String
            var keyFile: String
            /// Envoy's `DataSource` with the CAs of clients.
            var authority: [String: String]
        }

        var path = "/metrics"
        /// The port of the service's own metrics, which are served instead of Envoy's.
        var backendPort: Int?
        var tls: TLS?
    }

    public var proxyID: String
    /// The service that the proxy represents, or a gateway's own name.
    public var service: String
    public var datacenter: String
    public var agent: Agent
    /// The PEM certificate of the CA that signed the agent's certificate. Nil for plain text.
    public var agentAuthority: String?
    public var token = ""
    public var admin = Address(host: "127.0.0.1", port: 19000)
    public var adminLog = "/dev/null"
    /// Replaces `adminLog`.
    var accessLogs: AccessLogs?
    /// This address answers 200 when the proxy is ready. Load balancers in front of gateways use it.
    public var ready: Address?
    /// The memory limit of a gateway in bytes, so that external clients can't use up the machine's memory. Nil for a sidecar.
    public var memory: UInt64?
    public var metrics = Metrics()
    public var omitsOldTags = false
    /// The registration's `Proxy.Config`, merged over the `Config` of `proxy-defaults`. Keys are in lower case.
    public var config: [String: EnvoySetting] = [:]

    public init(proxyID: String, service: String, datacenter: String, agent: Agent) {
        self.proxyID = proxyID
        self.service = service
        self.datacenter = datacenter
        self.agent = agent
    }

    /// - Throws: `CommandFailure` with the name of a setting that can't be parsed.
    public func json() throws -> String {
        try JSONText.indented(JSONValue(tree: self.content()))
    }

    typealias Fields = [String: Any]

    private func content() throws -> Fields {
        let log: Fields = self.accessLogs.map(EnvoyJSON.accessLog) ?? EnvoyJSON.fileLog(self.adminLog)
        var content: Fields = [
            "admin": [
                "access_log": [log], "address": EnvoyJSON.address(self.admin),
                "ignore_global_conn_limit": true,
            ] as Fields,
            "node": [
                "id": self.proxyID, "cluster": self.service,
                "metadata": ["namespace": "default", "partition": "default", "serai_wasm": EnvoyProcess.allowsWasm]
                    as Fields,
            ] as Fields,
            "layered_runtime": [
                "layers": [
                    ["name": "base", "static_layer": ["re2.max_program_size.error_level": 1_048_576]] as Fields
                ]
            ],
            "static_resources": [
                "clusters": try self.clusters(), "listeners": try self.listeners(),
            ],
            "stats_config": ["use_all_default_tags": true, "stats_tags": try self.tags()] as Fields,
            "dynamic_resources": self.dynamicResources,
        ]
        if let memory { content["overload_manager"] = EnvoyJSON.overloadManager(memory: memory) }
        content["stats_sinks"] = try self.sinks() + [self.agentSink]
        // Envoy adds to its histograms only when it flushes. So its default of 5 s stays, although the agent needs less.
        if let interval = try self.flushInterval() { content["stats_flush_interval"] = interval }
        if let tracing = try? self.tracing() { content["tracing"] = tracing }
        return content
    }

    /// Without `set_node_on_first_message_only`, each message of the proxy would have 61 KB. The back-off is set
    /// because Envoy's default reconnect delay reaches 30 s, and new denials would take effect that late.
    private var dynamicResources: Fields {
        let source: Fields = ["ads": Fields(), "resource_api_version": "V3", "initial_fetch_timeout": "0s"]
        let retries: Fields = ["retry_back_off": ["base_interval": "0.2s", "max_interval": "2s"]]
        return [
            "lds_config": source, "cds_config": source,
            "ads_config": [
                "api_type": "DELTA_GRPC", "transport_api_version": "V3", "set_node_on_first_message_only": true,
                "grpc_services": [self.agentService(["retry_policy": retries])],
            ] as Fields,
        ]
    }

    /// How Envoy calls the agent.
    private func agentService(_ more: Fields = [:]) -> Fields {
        var service: Fields = ["envoy_grpc": more.merging(["cluster_name": "local_agent"]) { first, _ in first }]
        if !self.token.isEmpty {
            service["initial_metadata"] = [["key": "x-consul-token", "value": self.token]]
        }
        return service
    }

    /// The agent counts who calls whom.
    private var agentSink: Fields {
        let settings: Fields = [
            "grpc_service": self.agentService(), "transport_api_version": "V3", "report_counters_as_deltas": true,
        ]
        return [
            "name": "envoy.stat_sinks.metrics_service",
            "typed_config": EnvoyJSON.typed("envoy.config.metrics.v3.MetricsServiceConfig", settings),
        ]
    }

    // MARK: - Settings

    private func text(_ key: String) -> String? {
        guard case .text(let text)? = self.config[key], !text.isEmpty else { return nil }
        return text
    }

    /// A sentence for each setting that is left out. Stored entries have such values, so Envoy must still start.
    public var withoutEffect: [String] {
        let keys: [String] = ProxyConfig.bootstrapKeys.filter { $0 != "envoy_stats_tags" } + [TracingTexts.bootstrapKey]
        var found: [String] = keys.compactMap { key -> String? in
            switch self.config[key] {
            case nil, .text?: nil
            case .list?, .other?: "Config.\(key) has no effect: it must be text"
            }
        }
        do throws(ConfigEntryError) {
            _ = try self.tracing()
        } catch {
            found.append("Config.\(TracingTexts.bootstrapKey) has no effect: \(error.text)")
        }
        return found
    }

    private func tracing() throws(ConfigEntryError) -> JSONValue? {
        guard let text = self.text(TracingTexts.bootstrapKey) else { return nil }
        return try TracingTexts.bootstrap(text)
    }

    /// In seconds, which is the only unit that Envoy reads. The limits are Envoy's.
    private func flushInterval() throws -> String? {
        guard let text = self.text("envoy_stats_flush_interval") else { return nil }
        guard let time = GoDuration.parse(text), time >= .milliseconds(1), time < .seconds(300) else {
            throw CommandFailure(
                "Config.envoy_stats_flush_interval of the proxy must be from 1ms to below 5m, not \"\(text)\"")
        }
        let milliseconds = time.rawValue / 1_000_000
        let fraction = milliseconds % 1000 == 0 ? "" : "." + String(1000 + milliseconds % 1000).dropFirst()
        return "\(milliseconds / 1000)\(fraction)s"
    }

    /// Parses a setting that contains one or several Envoy messages as JSON text.
    private func messages(_ key: String) throws -> [Any] {
        guard let text = self.text(key) else { return [] }
        for candidate in [text, "[\(text)]"] {
            if let list = try? JSONDecoder().decode([JSONValue].self, from: Data(candidate.utf8)) { return list }
        }
        throw CommandFailure("Config.\(key) of the proxy is not JSON")
    }

    private func address(_ key: String) throws -> Address? {
        guard let text = self.text(key) else { return nil }
        guard let address = Address(text) else {
            throw CommandFailure("Config.\(key) of the proxy must be an IP address with a port, not \"\(text)\"")
        }
        return address
    }

    // MARK: - Static resources

    private func clusters() throws -> [Any] {
        var clusters: [Any] = [self.agentCluster]
        if let port = self.metrics.backendPort {
            clusters.append(EnvoyJSON.cluster("prometheus_backend", Address(host: "127.0.0.1", port: port)))
        }
        if try !self.listeners().isEmpty { clusters.append(EnvoyJSON.cluster("self_admin", self.admin.reachable)) }
        return clusters + (try self.messages("envoy_extra_static_clusters_json"))
    }

    /// The addresses of the listeners that don't come from the agent.
    var staticAddresses: [Address] {
        get throws {
            try [self.ready, self.address("envoy_prometheus_bind_addr"), self.address("envoy_stats_bind_addr")]
                .compactMap { $0 }
        }
    }

    /// True if a listener may pass requests to the admin interface.
    var callsAdmin: Bool {
        let keys = ["envoy_prometheus_bind_addr", "envoy_stats_bind_addr", "envoy_extra_static_listeners_json"]
        return self.ready != nil || keys.contains { self.config[$0] != nil }
    }

    private var agentCluster: Fields {
        let address: Fields =
            switch self.agent {
            case .address(let address): EnvoyJSON.address(address)
            case .socket(let path): ["pipe": ["path": path]]
            }
        var cluster = EnvoyJSON.cluster("local_agent", address)
        cluster["connect_timeout"] = "1s"
        let options = "envoy.extensions.upstreams.http.v3.HttpProtocolOptions"
        cluster["typed_extension_protocol_options"] = [
            options: EnvoyJSON.typed(options, ["explicit_http_config": ["http2_protocol_options": Fields()]])
        ]
        if let authority = self.agentAuthority {
            let context: Fields = [
                "alpn_protocols": ["h2"], "validation_context": ["trusted_ca": ["inline_string": authority]],
            ]
            cluster["transport_socket"] =
                [
                    "name": "tls",
                    "typed_config": EnvoyJSON.typed(
                        "envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext", ["common_tls_context": context]),
                ] as Fields
        }
        return cluster
    }

    private func listeners() throws -> [Any] {
        var listeners: [Any] = []
        if let address = try self.address("envoy_prometheus_bind_addr") {
            let (isOwn, path) = (self.metrics.backendPort == nil, self.metrics.path)
            listeners.append(
                EnvoyJSON.listener(
                    "envoy_prometheus_metrics_listener", address, paths: [path: isOwn ? "/stats/prometheus" : path],
                    to: isOwn ? "self_admin" : "prometheus_backend", tls: self.metrics.tls)
            )
        }
        if let address = try self.address("envoy_stats_bind_addr") {
            let paths = ["/stats": "/stats", "/stats/prometheus": "/stats/prometheus"]
            listeners.append(EnvoyJSON.listener("envoy_metrics_listener", address, paths: paths, to: "self_admin"))
        }
        if let ready { listeners.append(EnvoyJSON.readyListener(ready)) }
        return listeners + (try self.messages("envoy_extra_static_listeners_json"))
    }

    private func sinks() throws -> [Any] {
        var sinks: [Any] = []
        for (key, name, type) in [
            ("envoy_statsd_url", "envoy.stat_sinks.statsd", "envoy.config.metrics.v3.StatsdSink"),
            ("envoy_dogstatsd_url", "envoy.stat_sinks.dog_statsd", "envoy.config.metrics.v3.DogStatsdSink"),
        ] {
            guard let text = self.text(key) else { continue }
            let target = try Self.sinkAddress(text, key: key)
            sinks.append(["name": name, "typed_config": EnvoyJSON.typed(type, ["address": target])] as Fields)
        }
        return sinks + (try self.messages("envoy_extra_stats_sinks_json"))
    }

    /// Parses `udp://…` or `unix://…`. `$NAME` stands for a whole address, and `${HOST_IP}` for its host.
    private static func sinkAddress(_ text: String, key: String) throws -> Fields {
        let variables = ProcessInfo.processInfo.environment
        var place = text.hasPrefix("$") ? variables[String(text.dropFirst())] ?? "" : text
        if let host = variables["HOST_IP"] { place = place.replacing("${HOST_IP}", with: host) }
        if place.hasPrefix("unix:///") { return ["pipe": ["path": String(place.dropFirst("unix://".count))]] }
        guard place.hasPrefix("udp://"), let address = Address(String(place.dropFirst("udp://".count))) else {
            throw CommandFailure(
                "Config.\(key) of the proxy must be an address such as udp://127.0.0.1:8125, not \"\(place)\"")
        }
        return ["socket_address": ["address": address.host, "port_value": address.port, "protocol": "UDP"] as Fields]
    }
}

/// A value in the opaque `Config` block. The bootstrap reads only text and lists of text.
public enum EnvoySetting: Sendable, Equatable {
    case text(String)
    case list([String])
    case other

    init(json: JSONValue) {
        switch json {
        case .null: self = .text("")
        case .string(let text): self = .text(text)
        case .array(let elements) where elements.allSatisfy { $0.text != nil }:
            self = .list(elements.compactMap(\.text))
        case .bool, .number, .array, .object: self = .other
        }
    }

    /// Merges two blocks, and writes all keys in lower case. If a block has a key twice, the one in lower case counts.
    public static func merged(_ own: [String: Self], over shared: [String: Self]) -> [String: Self] {
        var merged: [String: Self] = [:]
        for block in [shared, own] {
            for (key, value) in block.sorted(by: { $0.key < $1.key }) { merged[key.asciiLowercased] = value }
        }
        return merged
    }
}
