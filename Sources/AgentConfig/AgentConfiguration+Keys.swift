/// All keys of configuration files: one row for each key that Consul 1.22 has and for each of our own. The table in
/// `docs/reference/configuration.md` is generated from this list.
enum ConfigurationKeys {
    static let all: [ConfigurationKey] =
        identity + addresses + tls + joining + logging + raft + limits + dns + http + webUI + checks + policy + access
        + audit + registrations
        + consulOnly

    private static let identity: [ConfigurationKey] = [
        .used("server", .flag, default: "false", "this node is a server; otherwise it is a client agent"),
        .used("bootstrap", .flag, default: "false", "the same as `bootstrap_expect = 1`"),
        .used("bootstrap_expect", .count, "number of servers that create the cluster together"),
        .used("data_dir", .text, "required: folder for all data that must survive a restart"),
        .used("node_name", .text, default: "host name", "name of this node"),
        .live("node_meta", .textMap, "metadata of the node; up to 64 pairs"),
        .used(
            "tagged_addresses", .textMap, "further addresses of the node; `lan` and `wan` are the advertised address"),
        .used("datacenter", .text, default: "`dc1`", "name of the datacenter"),
        .used("locality.region", .text, "region of all services of this agent that do not set their own"),
        .used("locality.zone", .text, "zone within the region"),
        .used(
            "leave_on_terminate", .flag, default: "client agents: true; servers: false",
            "leave the cluster on SIGTERM"),
        .used(
            "skip_leave_on_interrupt", .flag, default: "client agents: false; servers: true",
            "do not leave the cluster on SIGINT"),
    ]

    private static let addresses: [ConfigurationKey] = [
        .used("bind_addr", .text, default: "`0.0.0.0`", "IP address for server RPC; can be a template"),
        .used(
            "client_addr", .text, default: "`127.0.0.1`",
            "addresses for HTTP, DNS and xDS, separated by spaces; can contain templates"),
        .used(
            "advertise_addr", .text, default: "`bind_addr`, or the only private address",
            "address at which other nodes reach this one; can be a template"),
        .used(
            "addresses.http", .text, default: "`client_addr`",
            "address for HTTP; `unix:///path` is a Unix socket"),
        .used("addresses.dns", .text, default: "`client_addr`", "address for DNS"),
        .used(
            "addresses.grpc", .text, default: "`client_addr`",
            "address for xDS; `unix:///path` is a Unix socket"),
        .used("addresses.https", .text, default: "`client_addr`", "address for HTTPS"),
        .used("addresses.grpc_tls", .text, default: "`client_addr`", "address for xDS with TLS"),
        .used("ports.http", .count, default: "8500", "port for HTTP; -1 turns it off"),
        .used("ports.dns", .count, default: "8600", "port for DNS; -1 turns it off"),
        .used("ports.grpc", .count, default: "off", "port for xDS, which configures Envoy; usually 8502"),
        .used("ports.server", .count, default: "8300", "port for server RPC"),
        .used(
            "ports.https", .count, default: "off",
            "port for HTTPS, usually 8501; without a certificate in `tls.https`, the cluster's CA signs one"),
        .used(
            "ports.grpc_tls", .count, default: "off",
            "port for xDS with TLS, usually 8503; without a certificate in `tls.grpc`, the cluster's CA signs one"),
        .ignored("ports.serf_lan", noGossip), .ignored("ports.serf_wan", noGossip),
        .used(
            "ports.sidecar_min_port", .count, default: "21000",
            "first port for sidecars that do not set one; with 0 every sidecar must set its port"),
        .used("ports.sidecar_max_port", .count, default: "21255", "last port for such sidecars"),
        .ignored("ports.expose_min_port", exposedPorts), .ignored("ports.expose_max_port", exposedPorts),
    ]

    private static let tls: [ConfigurationKey] = httpsTLS + otherTLS

    private static let httpsTLS: [ConfigurationKey] =
        ["tls.https.", "tls.defaults.", ""].flatMap { place -> [ConfigurationKey] in
            func words(_ text: String, isForXds: Bool = true) -> String {
                switch place {
                case "tls.https.": text
                case "tls.defaults." where isForXds: "default for `tls.https` and `tls.grpc`"
                default: "default for `tls.https`"
                }
            }
            return [
                .live("\(place)cert_file", .text, words("PEM file with the certificate and its intermediates")),
                .live("\(place)key_file", .text, words("PEM file with the private key")),
                .live("\(place)ca_file", .text, words("PEM file with the CAs of client certificates")),
                .live("\(place)ca_path", .text, words("folder with such files", isForXds: false)),
                .live("\(place)verify_incoming", .flag, words("clients must present a certificate")),
                .live(
                    "\(place)tls_min_version", .text,
                    words("`TLSv1_2` or `TLSv1_3`; older versions mean `TLSv1_2`", isForXds: false)),
            ]
        }

    private static let otherTLS: [ConfigurationKey] = [
        .used(
            "tls.grpc.cert_file", .text,
            "for `ports.grpc_tls`: PEM file with the certificate and its intermediates"),
        .used("tls.grpc.key_file", .text, "PEM file with the private key"),
        .used("tls.grpc.ca_file", .text, "PEM file with the CAs of client certificates"),
        .used("tls.grpc.verify_incoming", .flag, default: "false", "clients must present a certificate"),
        .live(
            "tls.internal_rpc.ca_file", .text, default: "`tls.defaults`", "only for `enable_agent_tls_for_checks`"),
        .live(
            "tls.internal_rpc.ca_path", .text, default: "`tls.defaults`", "only for `enable_agent_tls_for_checks`"),
        .live(
            "tls.internal_rpc.cert_file", .text, default: "`tls.defaults`",
            "only for `enable_agent_tls_for_checks`"),
        .live(
            "tls.internal_rpc.key_file", .text, default: "`tls.defaults`", "only for `enable_agent_tls_for_checks`"),
        .live("verify_incoming_https", .flag, "the same as `tls.https.verify_incoming`"),
        .used("unix_sockets.user", .text, "owner of the Unix sockets for HTTP: a name or a number"),
        .used("unix_sockets.group", .text, "group of these sockets: a name or a number"),
        .used("unix_sockets.mode", .text, "mode of these sockets in octal digits, such as `0660`"),
    ]

    private static let joining: [ConfigurationKey] = [
        .used("retry_join", .texts, "servers to join: `host`, `host:port` or `[v6]:port`; can contain templates"),
        .used("start_join", .texts, "the same as `retry_join`"),
        .used("join_token", .text, "token that lets this node join the cluster; only in Serai"),
        .used("join_token_file", .text, "file with this token; only in Serai"),
        .used(
            "retry_max", .count, default: "0",
            "how many `retry_interval`s a starting node looks for a server before it exits with code 1; 0: no limit"),
        .used(
            "retry_interval", .duration, default: "30s",
            "unit of `retry_max`; the node asks servers more often than this"),
    ]

    private static let logging: [ConfigurationKey] = [
        .live("log_level", .text, default: "`info`", "`trace`, `debug`, `info`, `warn` or `error`"),
        .used("log_json", .flag, default: "false", "write each log line as a JSON object"),
        .used("log_file", .text, "also write the log to this file; a path that ends with `/` is a folder"),
        .used(
            "log_rotate_bytes", .count, default: "0",
            "size at which the log file is renamed to `NAME-TIME.log`; 0: no limit"),
        .used("log_rotate_duration", .duration, default: "24h", "age at which it is renamed"),
        .used("log_rotate_max_files", .count, default: "0", "how many renamed files are kept; 0: all, -1: none"),
        .used("pid_file", .text, "file with the process id while the agent runs"),
    ]

    private static let raft: [ConfigurationKey] = [
        .used(
            "raft.heartbeat_interval", .duration, default: "100ms × `raft_multiplier`",
            "how often the leader sends heartbeats; only in Serai"),
        .used(
            "raft.election_timeout_min", .duration, default: "1s × `raft_multiplier`",
            "a follower without heartbeats starts an election after a random time from here …; only in Serai"),
        .used(
            "raft.election_timeout_max", .duration, default: "2s × `raft_multiplier`", "… to here; only in Serai"),
        .used(
            "raft.snapshot_threshold", .count, default: "65536",
            "entries between two snapshots; with more than twice as many rows in the state, half the number of rows. "
                + "Fewer are enough if they have 256 MiB and are larger than the last snapshot; only in Serai"),
        .used(
            "raft.trailing_logs", .count, default: "10240",
            "entries that are kept behind a snapshot for followers that lag; only in Serai"),
        .used("raft_snapshot_threshold", .count, "the same as `raft.snapshot_threshold`"),
        .used("raft_trailing_logs", .count, "the same as `raft.trailing_logs`"),
        .used(
            "autopilot.cleanup_dead_servers", .flag, default: "true",
            "remove a dead server after it has been replaced. The `autopilot` keys count only when the cluster is created; "
                + "later use `serai operator autopilot set-config`"),
        .used(
            "autopilot.last_contact_threshold", .duration, default: "200ms, at least two heartbeats",
            "a server that is silent for longer is unhealthy"),
        .used(
            "autopilot.max_trailing_logs", .count, default: "250", "a server that is more entries behind is unhealthy"),
        .used("autopilot.min_quorum", .count, default: "0", "number of voting servers that always remain"),
        .used(
            "autopilot.server_stabilization_time", .duration, default: "10s",
            "how long a replacement must be healthy before the dead server is removed"),
        .used(
            "reconnect_timeout", .duration, default: "72h",
            "on servers: how long an agent can be silent before its node and services leave the catalog"),
        .used(
            "journal_retention", .duration, default: "24h",
            "on servers: how long the journal of changes goes back; the same on each; only in Serai"),
        .used(
            "performance.raft_multiplier", .count, default: "1",
            "1 to 10: multiplies the timings that `raft` does not set; for slow networks"),
        .used(
            "performance.event_loops", .count, default: "processors − 1, at least 1",
            "threads that serve connections; more threads answer more reads at once and make each write more expensive; "
                + "only in Serai"),
        .used(
            "performance.leave_drain_time", .duration, default: "5s",
            "how long a stopping agent waits for running requests"),
        .ignored("performance.rpc_hold_timeout", "a request always waits up to 7 s for a leader"),
        .ignored("performance.grpc_keepalive_interval", notYet), .ignored("performance.grpc_keepalive_timeout", notYet),
        .ignored("performance.enable_xds_load_balancing", "each agent configures the proxies on its own machine"),
    ]

    private static let limits: [ConfigurationKey] = [
        .used("session_ttl_min", .duration, default: "10s", "minimum TTL of a session"),
        .used("default_query_time", .duration, default: "300s", "how long a blocking query waits without `?wait`"),
        .used("max_query_time", .duration, default: "600s", "maximum of `?wait`"),
        .used("limits.rpc_handshake_timeout", .duration, default: "5s", "time for the TLS handshake of RPC"),
        .used(
            "limits.kv_max_value_size", .count, default: "524288",
            "bytes of one value in the key-value store; up to 14 MiB"),
        .used("limits.txn_max_req_len", .count, default: "524288", "bytes of one transaction; up to 14 MiB"),
        .used(
            "limits.http_max_conns_per_client", .count, default: "0",
            "HTTP connections from one address; more are answered with 429. 0: only the total is limited, to 16384. "
                + "Consul's default is 200"),
        .ignored("limits.rpc_max_conns_per_client", "a node has one connection to each server"),
        .ignored("limits.rpc_client_timeout", "each request has its own timeout"),
        .ignored("limits.https_handshake_timeout", "the timeout is always 5 s"), .ignored("limits.rpc_rate", notYet),
        .ignored("limits.rpc_max_burst", notYet), .ignored("limits.request_limits", notYet),
    ]

    private static let dns: [ConfigurationKey] = [
        .used("domain", .text, default: "`consul`", "domain of all DNS names"),
        .used("alt_domain", .text, "a second domain with the same names"),
        .live("dns_config.node_ttl", .duration, default: "0s", "TTL of answers about nodes"),
        .live(
            "dns_config.service_ttl", .textMap, default: "0s",
            "TTL of answers about services, by service name; `*` and `prefix*` match several, the longest counts"),
        .live("dns_config.only_passing", .flag, default: "false", "leave out instances with a warning"),
        .live("dns_config.udp_answer_limit", .count, default: "3", "records in a UDP answer without EDNS"),
        .live("dns_config.a_record_limit", .count, default: "0", "A and AAAA records in an answer; 0: no limit"),
        .live(
            "dns_config.enable_additional_node_meta_txt", .flag, default: "true",
            "add the metadata of nodes as TXT records"),
        .live("dns_config.soa.refresh", .count, default: "3600", "seconds, in the SOA record"),
        .live("dns_config.soa.retry", .count, default: "600", "seconds, in the SOA record"),
        .live("dns_config.soa.expire", .count, default: "86400", "seconds, in the SOA record"),
        .live(
            "dns_config.soa.min_ttl", .count, default: "0",
            "seconds, in the SOA record: how long resolvers remember that a name does not exist"),
        .live("dns_config.enable_truncate", .flag, default: "false", "set the TC bit if instances were left out"),
        .live("dns_config.disable_compression", .flag, default: "false", "do not compress names"),
        .used(
            "dns_config.allow_stale", .flag, default: "true",
            "every server answers from its own state; with false it asks the leader first"),
        .used(
            "dns_config.max_stale", .duration, default: "87600h",
            "a server that has not heard from a leader for longer asks for one before it answers"),
        .used(
            "recursors", .texts,
            "DNS servers for all other names: addresses or host names; without any, such questions are refused"),
        .used("dns_config.recursor_timeout", .duration, default: "2s", "timeout of each recursor"),
        .used(
            "dns_config.recursor_strategy", .text, default: "`sequential`",
            "order of recursors: `sequential` or `random`"),
        .ignored("dns_config.use_cache", "answers come from the current state"),
        .ignored("dns_config.cache_max_age", "answers come from the current state"),
        .ignored("dns_config.prefer_namespace", enterprise),
    ]

    private static let http: [ConfigurationKey] = [
        .used(
            "disable_coordinates", .flag, default: "false",
            "this node measures no round-trip times and serves no coordinates"),
        .used(
            "disable_http_unprintable_char_filter", .flag, default: "false", "accept paths with unprintable characters"),
        .used("http_config.response_headers", .textMap, "headers for every answer that does not have them"),
        .used(
            "http_config.allowed_hosts", .texts,
            "names under which browsers may use this agent: [The web interface](../guides/ui.md#under-another-name)"),
        .used("http_config.block_endpoints", .texts, "paths with one of these prefixes are answered with 403"),
        .used(
            "http_config.allow_write_http_from", .texts, default: "all",
            "address ranges that may write, such as `10.0.0.0/8`; writes from other addresses are answered with 403"),
        .ignored("http_config.use_cache", notYet), .ignored("http_config.max_header_bytes", notYet),
        .ignored("http_config.read_timeout", notYet), .ignored("http_config.read_header_timeout", notYet),
        .ignored("http_config.write_timeout", notYet), .ignored("http_config.idle_timeout", notYet),
    ]

    private static let webUI: [ConfigurationKey] = [
        .used(
            "ui_config.enabled", .flag, default: "false; with `-dev`: true",
            "serve the [web interface](../guides/ui.md)"),
        .used("ui_config.content_path", .text, default: "`/ui/`", "path of the web interface"),
        .used(
            "ui_config.dashboard_url_templates", .textMap,
            "`service`: address of a dashboard for one service, with `{{Service.Name}}` and `{{Datacenter}}`"),
        .used(
            "ui_config.metrics_proxy.base_url", .text,
            "address of the Prometheus from which the web interface has requests and failures"),
        .used(
            "ui_config.metrics_proxy.path_allowlist", .texts, default: "`/api/v1/query`, `/api/v1/query_range`",
            "paths below it that may be asked"),
        .used(
            "ui_config.metrics_proxy.add_headers", .any,
            "headers for these requests: a list of objects with `name` and `value`"),
        .used("ui_config.metrics_provider", .text, default: "`prometheus`", "can only be `prometheus`"),
        .used("ui", .flag, "the same as `ui_config.enabled`"),
        .used("ui_content_path", .text, "the same as `ui_config.content_path`"),
    ]

    private static let checks: [ConfigurationKey] = [
        .used("enable_script_checks", .flag, default: "false", "allow script checks from files and from the API"),
        .used(
            "enable_local_script_checks", .flag, default: "`enable_script_checks`", "allow script checks from files"),
        .used(
            "check_update_interval", .duration, default: "5m",
            "how often an output that changed alone is written to the log, if no server accepts it otherwise; 0s: always "
                + "at once"),
        .used(
            "catalog_wait", .duration, default: "5s",
            "how long a registration or a new check status waits for the catalog while no server is reachable; 0s: never "
                + "wait; only in Serai"),
        .used("check_output_max_size", .count, default: "4096", "bytes of a check's output that are kept"),
        .live(
            "enable_agent_tls_for_checks", .flag, default: "false",
            "checks over TLS trust `ca_file` or `ca_path` instead of the system's CAs and present `cert_file`, all from "
                + "`tls.internal_rpc` or `tls.defaults`"),
        .live("discard_check_output", .flag, default: "false", "do not keep outputs of checks"),
    ]

    private static let policy: [ConfigurationKey] = [
        .used(
            "default_intention_policy", .text, default: "`deny`",
            "`allow` or `deny` for calls that no intention matches; must be the same on every node"),
        .used("connect.ca_provider", .text, default: "`consul`", "only `consul` exists"),
        .used(
            "connect.ca_config.leaf_cert_ttl", .duration, default: "72h",
            "lifetime of service certificates. The `ca_config` keys count only when the mesh's CA is created; later use "
                + "`serai connect ca set-config`"),
        .used(
            "connect.ca_config.cluster_id", .text, default: "the cluster's id",
            "the trust domain is this id and `.consul`, and never changes; set it to continue the CA of another cluster"
        ),
        .used("connect.ca_config.intermediate_cert_ttl", .duration, default: "8760h", "lifetime of the intermediate"),
        .used("connect.ca_config.root_cert_ttl", .duration, default: "87600h", "lifetime of the root"),
        .used(
            "connect.ca_config.csr_max_per_second", .count, default: "50",
            "certificates that one server signs in a second; 0: no limit"),
        .used(
            "connect.ca_config.private_key", .text,
            "key in PEM for [your own CA](../guides/mesh/certificates.md#use-your-own-ca)"),
        .used("connect.ca_config.root_cert", .text, "its root certificate in PEM"),
        .used("connect.ca_config.intermediate_cert", .text, "its intermediate certificate in PEM"),
        .used(
            "config_entries.bootstrap", .any,
            "configuration entries that a server creates at its start if they do not exist"),
    ]

    private static let registrations: [ConfigurationKey] = [
        .live(
            "service", .blocks("<service>"),
            "a service on this machine; see [Services and checks](#services-and-checks)"),
        .live("services", .blocks("<service>"), "the same"),
        .live("check", .blocks("<check>"), "a check of this machine, or of a service with `service_id`"),
        .live("checks", .blocks("<check>"), "the same"),
        .live("watches", .blocks("<watch>"), "a program or URL that is called for changes; see [Watches](#watches)"),
    ]
}
