import APIModel

// The keys of service, check and watch definitions. They may be in snake_case or in the API's spelling, and their case
// does not matter.
extension ConfigurationKeys {
    static let definitions = ownDefinitions.merging(definitions(of: ProxyBlock.shape)) { own, _ in own }

    private static let ownDefinitions: [String: ConfigurationVocabulary] = [
        "<service>": .init(service, takesCamelCase: true), "<check>": .init(check, takesCamelCase: true),
        "<weights>": .init(weights, takesCamelCase: true), "<address>": .init(address, takesCamelCase: true),
        "<connect>": .init(connect, takesCamelCase: true), "<locality>": .init(locality, takesCamelCase: true),
        "<port>": .init(port, takesCamelCase: true),
        "<watch>": .init(watch), "<handler>": .init(handler), "<sink>": .init(auditSink),
        // This block's keys are in the list of all keys, but they may be written in the API's spelling too.
        "connect.ca_config": .init(takesCamelCase: true),
    ]

    static let service: [ConfigurationKey] = [
        .live("name", .text, "required"),
        .live("id", .text, default: "the name", "must be unique on the agent"),
        .live("kind", .text, "`connect-proxy` and the like"),
        .live("tags", .texts, "tags of the instance"),
        .live("port", .count, "port of the instance"),
        .live(
            "ports", .blocks("<port>"),
            "several ports, instead of `port`: `name`, `port`, and `default` for one of them"),
        .live("address", .text, default: "the node's", "address of the instance"),
        .live("socket_path", .text, "Unix socket, instead of a port"),
        .live(
            "tagged_addresses", .map("<address>"),
            "further addresses: `address` and `port` by name, such as `lan` and `wan`"),
        .live("meta", .textMap, "metadata; up to 64 pairs"),
        .live(
            "enable_tag_override", .flag, default: "false",
            "tags that are changed in the catalog stay; the agent does not reset them"),
        .live("weights", .block("<weights>"), default: "1 and 1", "`passing` and `warning`: weights in SRV records"),
        .live("check", .blocks("<check>"), "checks of the service"),
        .live("checks", .blocks("<check>"), "the same"),
        .live("token", .text, "token for this service's writes to the catalog"),
        .live("proxy", .block("<\(ProxyBlock.goType)>"), "configuration of a proxy, with its upstreams"),
        .live(
            "connect", .block("<connect>"),
            "`sidecar_service`: a sidecar for this service; `native`: the service speaks mutual TLS itself"),
        .live("locality", .block("<locality>"), default: "the agent's", "`region` and `zone`"),
        .refused("namespace", enterprise), .refused("partition", enterprise),
    ]

    static let check: [ConfigurationKey] = [
        .live("name", .text, "name of the check"),
        .live("id", .text, default: "the name; in a service `service:ID`", "must be unique on the agent"),
        .live("check_id", .text, "the same as `id`"),
        .live("notes", .text, "text for people"),
        .live("service_id", .text, "service that the check belongs to"),
        .live(
            "status", .text, default: "`critical`", "status until the first result: `passing`, `warning` or `critical`"),
        .live("token", .text, "token for this check's writes to the catalog"),
        .live(
            "ttl", .duration, "the application reports its status; the check is critical without a report for this time"
        ),
        .live("args", .texts, "program and arguments; exit code 0: passing, 1: warning, others: critical"),
        .live("script_args", .texts, "the same as `args`"),
        .live("docker_container_id", .text, "run `args` in this container"),
        .live("shell", .text, "shell in the container"),
        .live("http", .text, "URL; status 2xx: passing, 429: warning, others: critical"),
        .live("method", .text, default: "`GET`", "HTTP method"),
        .live("header", .textsMap, "headers of the request"),
        .live("body", .text, "body of the request"),
        .live("disable_redirects", .flag, default: "false", "do not follow redirects"),
        .live("tcp", .text, "`host:port` of a TCP service"),
        .live("tcp_use_tls", .flag, default: "false", "connect with TLS"),
        .live("udp", .text, "`host:port` of a UDP service"),
        .live("grpc", .text, "`host:port` or `host:port/service`, for the health protocol of gRPC"),
        .live("grpc_use_tls", .flag, default: "false", "connect with TLS"),
        .live("h2ping", .text, "`host:port`, for an HTTP/2 ping"),
        .live("h2ping_use_tls", .flag, default: "true", "connect with TLS"),
        .live("alias_node", .text, "repeat the status of this node"),
        .live("alias_service", .text, "repeat the status of this service"),
        .live("os_service", .text, "systemd unit"),
        .live("tls_server_name", .text, "expected name in the certificate"),
        .live("tls_skip_verify", .flag, default: "false", "do not verify the certificate"),
        .live("interval", .duration, "time between two probes; at least 1s"),
        .live("timeout", .duration, default: "10s; scripts 30s", "timeout of one probe"),
        .live(
            "deregister_critical_service_after", .duration, default: "never",
            "remove the service when the check was critical for so long; at least 1s"),
        .live("success_before_passing", .count, default: "0", "successes in a row before the check is passing"),
        .live(
            "failures_before_warning", .count, default: "`failures_before_critical`",
            "failures in a row before the check is warning"),
        .live("failures_before_critical", .count, default: "0", "failures in a row before the check is critical"),
        .live("output_max_size", .count, default: "`check_output_max_size`", "bytes of the output that are kept"),
        .refused("script", "write the program and its arguments as a list in `args`"),
        .refused("namespace", enterprise), .refused("partition", enterprise),
    ]

    private static let weights: [ConfigurationKey] = [.live("passing", .count, ""), .live("warning", .count, "")]
    private static let address: [ConfigurationKey] = [.live("address", .text, ""), .live("port", .count, "")]
    private static let port: [ConfigurationKey] = [
        .live("name", .text, ""), .live("port", .count, ""), .live("default", .flag, ""),
    ]
    private static let locality: [ConfigurationKey] = [.live("region", .text, ""), .live("zone", .text, "")]

    private static let connect: [ConfigurationKey] = [
        .live("native", .flag, ""), .live("sidecar_service", .block("<service>"), ""),
    ]

    /// Keys that files may have besides the fields of an object of the API, by the object's type.
    private static let furtherKeys: [String: [ConfigurationKey]] = [
        ProxyBlock.goType: [.live("envoy_extensions", .any, ""), .live("access_logs", .any, "")],
        ProxyBlock.NamedPort.goType: [.live("default", .flag, "")],
        ProxyBlock.Expose.goType: [.live("port", .count, "")],
    ]

    /// The vocabularies of an object of the API, and of all objects within it.
    private static func definitions(of object: ObjectShape) -> [String: ConfigurationVocabulary] {
        var found: [String: ConfigurationVocabulary] = [:]
        func add(_ part: ObjectShape) -> String {
            found.merge(self.definitions(of: part)) { known, _ in known }
            return "<\(part.goType)>"
        }
        let keys = object.fields.filter { !$0.traits.contains(.notInFiles) }.map { field in
            let shape: ConfigurationShape =
                switch field.kind {
                case .text: .text
                case .integer: .count
                case .flag: .flag
                case .settings: .any
                case .object(let part): .block(add(part))
                case .objects(let part): .blocks(add(part))
                }
            return ConfigurationKey.live(field.snakeCaseName, shape, "")
        }
        found["<\(object.goType)>"] = .init(keys + (self.furtherKeys[object.goType] ?? []), takesCamelCase: true)
        return found
    }

    static let watch: [ConfigurationKey] = [
        .live(
            "type", .text,
            """
            `key`, `keyprefix`, `services`, `nodes`, `service`, `checks`, `event`, `connect_roots`, `connect_leaf` or `agent_service`; \
            required
            """),
        .live("key", .text, "for type `key`"),
        .live("prefix", .text, "for type `keyprefix`"),
        .live("service", .text, "for types `service`, `checks` and `connect_leaf`"),
        .live("service_id", .text, "for type `agent_service`"),
        .live("tag", .texts, "for type `service`: only instances with all these tags"),
        .live("passingonly", .flag, default: "false", "for type `service`: only healthy instances"),
        .live("state", .text, default: "`any`", "for type `checks`: only checks with this status"),
        .live("name", .text, default: "all", "for type `event`: only events with this name"),
        .live("filter", .text, "filter expression, as in the HTTP API"),
        .live("stale", .flag, default: "false", "any server may answer"),
        .live("token", .text, "token for the requests"),
        .live("handler_type", .text, default: "`script`", "`script` or `http`"),
        .live("args", .texts, "program and arguments; gets JSON on standard input and the index in `CONSUL_INDEX`"),
        .live("handler", .text, "command line for `/bin/sh -c`; `args` is safer"),
        .live(
            "http_handler_config", .block("<handler>"),
            "for type `http`: `path`, `method`, `timeout`, `header`, `tls_skip_verify`"),
        .live("datacenter", .text, "only the datacenter of this agent"),
    ]

    private static let handler: [ConfigurationKey] = [
        .live("path", .text, ""), .live("method", .text, ""), .live("timeout", .duration, ""),
        .live("header", .textsMap, ""), .live("tls_skip_verify", .flag, ""),
    ]
}
