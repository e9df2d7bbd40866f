import LocalAgent
import Terminal

extension EnvoyBootstrap {
    /// Envoy extracts tags from a metric's name. It removes the first group of the regular expression from the name and
    /// uses the second as the tag's value. Prometheus shows the dots as underscores: `consul_destination_service`.
    func tags() throws -> [Any] {
        var tags: [Fields] = []
        for (name, expression) in Self.destinationTags {
            tags.append(["tag_name": "consul.destination.\(name)", "regex": expression])
            if !self.omitsOldTags { tags.append(["tag_name": "consul.\(name)", "regex": expression]) }
        }
        for (name, expression) in Self.upstreamTags {
            tags.append(["tag_name": "consul.upstream.\(name)", "regex": expression])
        }
        for (name, value) in [
            ("local_cluster", self.service), ("consul.source.service", self.service),
            ("consul.source.namespace", "default"), ("consul.source.partition", "default"),
            ("consul.source.datacenter", self.datacenter),
        ] {
            tags.append(["tag_name": name, "fixed_value": value])
        }
        // Envoy refuses two tags with one name. The user's takes precedence.
        let own = try self.ownTags()
        let names = Set(own.compactMap { $0["tag_name"] as? String })
        return tags.filter { !names.contains($0["tag_name"] as? String ?? "") } + own
    }

    /// The setting `envoy_stats_tags`, for example `["team=shop"]`. A name alone has the value 1.
    private func ownTags() throws -> [Fields] {
        let pairs: [String]
        switch self.config["envoy_stats_tags"] {
        case nil: pairs = []
        case .list(let list)?: pairs = list
        case .text(let text)?: pairs = text.isEmpty ? [] : [text]
        case .other?: throw CommandFailure("Config.envoy_stats_tags of the proxy must be a list of name=value")
        }
        return try pairs.map { pair in
            let parts = pair.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
            guard let name = parts.first, !name.isEmpty else {
                throw CommandFailure("Config.envoy_stats_tags of the proxy must be name=value, not \"\(pair)\"")
            }
            return ["tag_name": name, "fixed_value": parts.count == 2 ? parts[1] : "1"]
        }
    }

    /// For names such as `cluster.api.default.dc1.internal.<uuid>.consul.upstream_rq_total`. The hash of a customized
    /// chain and a subset can stand before the service: `cluster.1a2b3c4d~v1.api.default.…`.
    private static let destinationTags: [(String, String)] = {
        let parts = ["service", "namespace", "datacenter", "routing_type"]
        let any = "[^.]+"
        let domain = #"[^.]+\.consul"#
        let prefix = #"(?:[^.]+~)?(?:[^.]+\.)?"#
        func expression(_ pieces: [String], after prefix: String) -> String {
            #"^cluster\.("# + prefix + pieces.joined(separator: #"\."#) + #"\.)"#
        }
        var tags: [(String, String)] = []
        for (position, name) in parts.enumerated() {
            var pieces = Array(repeating: any, count: parts.count)
            pieces[position] = "(\(any))"
            tags.append((name, expression(pieces + [domain], after: prefix)))
        }
        tags.append(("trust_domain", expression([any, any, any, any, "(\(domain))"], after: prefix)))
        tags.append(("service_subset", expression([any, any, any, any, domain], after: #"(?:[^.]+~)?([^.]+)\."#)))
        tags.append(("target", #"^cluster\.(((?:[^.]+\.)?[^.]+\.[^.]+\.[^.]+)\.[^.]+\.[^.]+\.consul\.)"#))
        tags.append(("full_target", #"^cluster\.(((?:[^.]+\.)?[^.]+\.[^.]+\.[^.]+\.[^.]+\.[^.]+\.consul)\.)"#))
        return tags
    }()

    /// For names such as `http.upstream.api.default.default.dc1.downstream_rq_total`.
    private static let upstreamTags: [(String, String)] = ["service", "namespace", "partition", "datacenter"]
        .enumerated().map {
            position, name in
            var pieces = Array(repeating: "[^.]+", count: 4)
            pieces[position] = "([^.]+)"
            return (name, #"^(?:tcp|http)\.upstream\.("# + pieces.joined(separator: #"\."#) + #"\.)"#)
        }
}

/// Builds parts of Envoy's configuration as JSON.
enum EnvoyJSON {
    typealias Fields = [String: Any]

    static func typed(_ type: String, _ fields: Fields) -> Fields {
        fields.merging(["@type": "type.googleapis.com/" + type]) { $1 }
    }

    static func address(_ address: EnvoyBootstrap.Address) -> Fields {
        ["socket_address": ["address": address.host, "port_value": address.port] as Fields]
    }

    static func fileLog(_ path: String) -> Fields {
        [
            "name": "envoy.access_loggers.file",
            "typed_config": self.typed("envoy.extensions.access_loggers.file.v3.FileAccessLog", ["path": path]),
        ]
    }

    static func cluster(_ name: String, _ address: EnvoyBootstrap.Address) -> Fields {
        self.cluster(name, self.address(address))
    }

    static func cluster(_ name: String, _ address: Fields) -> Fields {
        let endpoint: Fields = ["endpoint": ["address": address]]
        return [
            "name": name, "type": "STATIC", "connect_timeout": "5s",
            "load_assignment": ["cluster_name": name, "endpoints": [["lb_endpoints": [endpoint]]]] as Fields,
        ]
    }

    /// A listener that answers only some paths, with the responses of another cluster. They must match exactly: the admin
    /// interface resolves `..`, so a prefix would open all of it, with the token in `/config_dump`.
    /// - Parameter paths: for each path of the listener, the one at the cluster.
    static func listener(
        _ name: String, _ address: EnvoyBootstrap.Address, paths: [String: String], to cluster: String,
        tls: EnvoyBootstrap.Metrics.TLS? = nil, filters: [Fields] = []
    ) -> Fields {
        let routes = paths.sorted { $0.key < $1.key }.map { path, target -> Fields in
            ["match": ["path": path], "route": ["cluster": cluster, "prefix_rewrite": target]]
        }
        let rest: Fields = ["match": ["prefix": "/"], "direct_response": ["status": 404]]
        let host: Fields = ["name": name, "domains": ["*"], "routes": routes + [rest]]
        let router = "envoy.extensions.filters.http.router.v3.Router"
        let manager = self.typed(
            "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager",
            [
                "stat_prefix": name, "route_config": ["name": name, "virtual_hosts": [host]] as Fields,
                // HAProxy checks with HTTP/1.0.
                "http_protocol_options": ["accept_http_10": true, "default_host_for_http_10": "localhost"] as Fields,
                "http_filters": filters + [
                    ["name": "envoy.filters.http.router", "typed_config": self.typed(router, [:])] as Fields
                ],
            ])
        let filter: Fields = ["name": "envoy.filters.network.http_connection_manager", "typed_config": manager]
        var chain: Fields = ["filters": [filter]]
        if let tls { chain["transport_socket"] = self.serverSocket(tls) }
        return [
            "name": name, "address": self.address(address), "filter_chains": [chain],
            "ignore_global_conn_limit": true,
        ]
    }

    /// `/ready`. Load balancers may send a PROXY header. The agent fails it during maintenance, and it works without the agent.
    static func readyListener(_ address: EnvoyBootstrap.Address) -> Fields {
        let lua: String = "envoy.extensions.filters.http.lua.v3.Lua"
        let source: Fields = ["ads": Fields(), "resource_api_version": "V3"]
        let discovery: Fields = [
            "config_source": source, "type_urls": ["type.googleapis.com/" + lua],
            "default_config": self.typed(lua, [:]), "apply_default_config_without_warming": true,
        ]
        let maintenance: Fields = ["name": ConnectionChecks.readinessFilter, "config_discovery": discovery]
        var listener: Fields = self.listener(
            "envoy_ready_listener", address, paths: ["/ready": "/ready"], to: "self_admin", filters: [maintenance])
        let header: Fields = self.typed(
            "envoy.extensions.filters.listener.proxy_protocol.v3.ProxyProtocol",
            ["allow_requests_without_proxy_protocol": true])
        let filter: Fields = ["name": "envoy.filters.listener.proxy_protocol", "typed_config": header]
        listener["listener_filters"] = [filter]
        return listener
    }

    private static func serverSocket(_ tls: EnvoyBootstrap.Metrics.TLS) -> Fields {
        let certificate: Fields = [
            "certificate_chain": ["filename": tls.certificateFile], "private_key": ["filename": tls.keyFile],
        ]
        let context: Fields = ["tls_certificates": [certificate], "validation_context": ["trusted_ca": tls.authority]]
        let type = "envoy.extensions.transport_sockets.tls.v3.DownstreamTlsContext"
        return ["name": "tls", "typed_config": self.typed(type, ["common_tls_context": context])]
    }
}
