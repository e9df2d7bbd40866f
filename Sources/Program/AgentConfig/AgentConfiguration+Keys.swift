import ClusterAPI
import DNSServer
import Fairness
import HTTPAPI
import LocalAgent
import Raft
import Replica
import Units

/// All keys of configuration files: one row for each key that Consul 1.22 has and for each of our own. The agent reads
/// and checks keys and flags by this list, and the tables in `docs/reference/configuration.md` are generated from it.
///
/// A row that has only a type and no property belongs to keys that depend on each other. `made` in
/// `AgentConfiguration+Load.swift` calls the code that reads those.
enum ConfigurationKeys {
    static let all: [ConfigurationKey] = sections.flatMap(\.keys) + consulOnly

    /// The titles are the headings in the reference.
    static let sections: [(title: String, keys: [ConfigurationKey])] = [
        ("The node", identity), ("Addresses and ports", addresses), ("TLS and Unix sockets", tls), ("Joining", joining),
        ("The log", logging), ("Raft and autopilot", raft), ("Limits", limits), ("DNS", dns), ("HTTP", http),
        ("The web interface", webUI), ("Running checks", checks), ("The mesh", policy), ("Access control", access),
        ("Audit", audit), ("Metrics", telemetry), ("Backups", backups), ("Joining with a JWT", autoConfig),
        ("Kubernetes", kubernetes), ("Definitions", registrations),
    ]

    private static let identity: [ConfigurationKey] = [
        .used(
            "server", .flag(\.server), default: "false", "this node is a server; otherwise it is a client agent",
            flags: ["server": "run as a server"]),
        .used(
            "bootstrap", .flag, default: "false", "the same as `bootstrap_expect = 1`",
            flags: ["bootstrap": "the same as -bootstrap-expect 1"]),
        .used(
            "bootstrap_expect", .count(\.bootstrapExpect, .notNegative),
            "number of servers that create the cluster together",
            flags: ["bootstrap-expect": "number of servers that create the cluster together"]),
        .used(
            "data_dir", .text(\.dataDirectory), "required: directory for all data that must survive a restart",
            flags: ["data-dir": "directory for data that must survive a restart"]),
        .used(
            "node_name", .text(\.nodeName, .nodeName), default: "host name", "name of this node",
            flags: ["node": "this node's name, the host's by default"]),
        .live(
            "node_id", .text(\.nodeID), "a UUID that the catalog shows as [the id of this node](#the-id-of-a-node)",
            flags: ["node-id": "a UUID that the catalog shows as this node's id"]),
        .live(
            "node_meta", .textMap(\.nodeMeta, .nodeMeta), "metadata of the node; up to 64 pairs",
            flags: ["node-meta": "key:value of the node; repeatable"]),
        .used(
            "tagged_addresses", .textMap(\.taggedAddresses),
            "further addresses of the node; `lan` and `wan` are the advertised address"),
        .used(
            "advertise_addr_ipv4", .taggedAddress("lan_ipv4"),
            "the node's address in DNS for A, beside an advertised one of IPv6; can be a template"),
        .used("advertise_addr_ipv6", .taggedAddress("lan_ipv6"), "the same for AAAA, beside one of IPv4"),
        .used(
            "datacenter", .text(\.datacenter, .label, as: { $0.lowercased() }), default: "`dc1`",
            "name of the datacenter", flags: ["datacenter": "name of the datacenter, dc1 by default"]),
        .used(
            "drill", .flag(\.isDrill), default: "false",
            "this node is part of a restore drill: it talks to no other nodes, datacenters or peers, and makes no scheduled backups"
        ),
        .used("locality.region", .text, "region of all services of this agent that do not set their own"),
        .used("locality.zone", .text, "zone within the region"),
        .used(
            "leave_on_terminate", .flag, default: "client agents: true; servers: false",
            "leave the cluster on SIGTERM"),
        .used(
            "skip_leave_on_interrupt", .flag, default: "client agents: false; servers: true",
            "do not leave the cluster on SIGINT"),
        .used(
            "auto_reload_config", .flag, default: "false",
            "[reload](#reload) when a configuration file, a certificate or its key changes",
            flags: ["auto-reload-config": "reload when a configuration file, a certificate or its key changes"]),
    ]

    private static let addresses: [ConfigurationKey] = [
        .used(
            "bind_addr", .address(\.bindAddress), default: "`0.0.0.0`", "IP address for server RPC; can be a template",
            flags: ["bind": "address for server RPC"]),
        .used(
            "client_addr", .addresses(\.clientAddresses), default: "`127.0.0.1`",
            "addresses for HTTP, DNS and xDS, separated by spaces; can contain templates",
            flags: ["client": "addresses for HTTP, DNS and xDS, separated by spaces"]),
        .used(
            "advertise_addr", .address(\.advertiseAddress), default: "`bind_addr`, or the only private address",
            "address at which other nodes reach this one; can be a template",
            flags: ["advertise": "address at which other nodes reach this one"]),
        .used(
            "advertise_addr_wan", .taggedAddress("wan"), default: "`advertise_addr`",
            "the node's tagged address `wan`; can be a template",
            flags: ["advertise-wan": "the node's address for clients in other datacenters"]),
        .used("advertise_addr_wan_ipv4", .taggedAddress("wan_ipv4"), "the same in DNS for A"),
        .used("advertise_addr_wan_ipv6", .taggedAddress("wan_ipv6"), "the same in DNS for AAAA"),
        .used(
            "translate_wan_addrs", .flag(\.http.translatesAddresses), default: "false",
            "show the `wan` addresses of other datacenters in HTTP and DNS"),
        .used(
            "addresses.http", .addresses(\.addresses.http), default: "`client_addr`",
            "address for HTTP; `unix:///path` is a Unix socket"),
        .used("addresses.dns", .addresses(\.addresses.dns), default: "`client_addr`", "address for DNS"),
        .used(
            "addresses.grpc", .addresses(\.addresses.grpc), default: "`client_addr`",
            "address for xDS; `unix:///path` is a Unix socket"),
        .used("addresses.https", .addresses(\.addresses.https), default: "`client_addr`", "address for HTTPS"),
        .used(
            "addresses.grpc_tls", .addresses(\.addresses.grpcTLS), default: "`client_addr`", "address for xDS with TLS"),
        .used(
            "ports.http", .port(\.ports.http), default: "8500", "port for HTTP; -1 turns it off",
            flags: ["http-port": "HTTP port, 8500 by default; -1 turns it off"]),
        .used(
            "ports.dns", .port(\.ports.dns), default: "8600", "port for DNS; -1 turns it off",
            flags: ["dns-port": "DNS port, 8600 by default; -1 turns it off"]),
        .used(
            "ports.grpc", .port(\.ports.grpc), default: "off", "port for xDS, which configures Envoy; usually 8502",
            flags: ["grpc-port": "xDS port; off by default"]),
        .used(
            "ports.server", .requiredPort(\.ports.server), default: "8300", "port for server RPC",
            flags: ["server-port": "server RPC port, 8300 by default"]),
        .used(
            "ports.https", .port(\.ports.https), default: "off",
            "port for HTTPS, usually 8501; without a certificate in `tls.https`, the cluster's CA signs one",
            flags: ["https-port": "HTTPS port; off by default"]),
        .used(
            "ports.grpc_tls", .port(\.ports.grpcTLS), default: "off",
            "port for xDS with TLS, usually 8503; without a certificate in `tls.grpc`, the cluster's CA signs one",
            flags: ["grpc-tls-port": "xDS port with TLS; off by default"]),
        ConfigurationKey(
            path: "ports.serf_lan", shape: .any, support: .ignored,
            about: "there is no gossip; only in `retry_join` this port stands for `ports.server`",
            setting: .count(\.ports.gossip)),
        .ignored("ports.serf_wan", noGossip),
        .used(
            "ports.sidecar_min_port", .count, default: "21000",
            "first port for sidecars that do not set one; with 0 every sidecar must set its port"),
        .used("ports.sidecar_max_port", .count, default: "21255", "last port for such sidecars"),
        .used(
            "ports.expose_min_port", .requiredPort(\.ports.exposeMin), default: "21500",
            "first port at which sidecars expose checks"),
        .used("ports.expose_max_port", .requiredPort(\.ports.exposeMax), default: "21755", "last port for such checks"),
    ]

    private static let joining: [ConfigurationKey] = [
        .used(
            "retry_join", .servers(\.retryJoin, .hosts),
            "servers to join: `host`, `host:port` or `[v6]:port`, which can contain templates; or `provider=aws …` or "
                + "`exec=PROGRAM` to [find them](../guides/joining.md)",
            flags: [
                "join": "the same as -retry-join",
                "retry-join": "address of a server to join, provider=aws … or exec=PROGRAM; repeatable",
            ]),
        .used("start_join", .servers(\.retryJoin), "the same as `retry_join`"),
        .used(
            "join_token", .text(\.joinToken, as: { Secret($0) }),
            "token that lets this node join the cluster; only in Serai",
            flags: ["join-token": "token for joining the cluster; other users can see it"]),
        .used(
            "join_token_file", .optionalText(\.joinTokenFile), "file with this token; only in Serai",
            flags: ["join-token-file": "file with this token"]),
        .used(
            "retry_max", .count(\.retryMax), default: "0",
            "how many `retry_interval`s a starting node looks for a server before it exits with code 1; 0: no limit",
            flags: ["retry-max": "how many -retry-interval without a server until the agent exits"]),
        .used(
            "retry_interval", .duration(\.retryInterval, .positive), default: "30s",
            "unit of `retry_max`, and the [interval](../guides/joining.md#when-a-node-asks) between cloud auto-join queries; the node retries "
                + "servers more often than this",
            flags: ["retry-interval": "unit of -retry-max, 30s by default"]),
    ]

    private static let logging: [ConfigurationKey] = [
        .live(
            "log_level", .choice(\.logLevel, "trace, debug, info, warn or error", parse: { .init(named: $0) }),
            default: "`info`", "`trace`, `debug`, `info`, `warn` or `error`",
            flags: ["log-level": "trace, debug, info, warn or error"]),
        .used(
            "log_json", .flag(\.logJSON), default: "false", "write each log line as a JSON object",
            flags: ["log-json": "log as JSON"]),
        .used(
            "log_file", .text(\.logFile.path),
            "also write the log to this file, or to `consul.log` in this directory. SIGHUP opens it again",
            flags: ["log-file": "also write the log to this file"]),
        .used(
            "log_rotate_bytes", .count(\.logFile.rotateBytes), default: "0",
            "size at which the log file is renamed to `NAME-TIME.log`; 0: no limit",
            flags: ["log-rotate-bytes": "size at which the log file is renamed"]),
        .used(
            "log_rotate_duration", .durationUnlessZero(\.logFile.rotateDuration), default: "24h",
            "age at which it is renamed", flags: ["log-rotate-duration": "age at which it is renamed, 24h by default"]),
        .used(
            "log_rotate_max_files", .count(\.logFile.maximumFiles), default: "0",
            "how many renamed files are kept; 0: all, -1: none",
            flags: ["log-rotate-max-files": "renamed files that are kept; 0: all"]),
        .used(
            "enable_syslog", .flag(\.usesSyslog), default: "false",
            "also send the log to this machine's syslog, under the name `consul`",
            flags: ["syslog": "also send the log to syslog"]),
        .used(
            "syslog_facility",
            .choice(
                \.syslogFacility, "a facility such as LOCAL0 or DAEMON",
                parse: { $0.isEmpty ? .local0 : .init(rawValue: $0.lowercased()) }
            ),
            default: "`LOCAL0`", "facility of these lines"),
        .used(
            "pid_file", .optionalText(\.pidFile), "file with the process id while the agent runs",
            flags: ["pid-file": "file for the process id"]),
    ]

    private static let raft: [ConfigurationKey] = [
        .used(
            "raft.heartbeat_interval", .duration(\.replica.raft.heartbeatInterval, .atLeast(.milliseconds(10))),
            default: "100ms × `raft_multiplier`", "how often the leader sends heartbeats; only in Serai"),
        .used(
            "raft.election_timeout_min", .duration(\.replica.raft.electionTimeoutMin),
            default: "1s × `raft_multiplier`",
            "a follower without heartbeats starts an election after a random time from here …; only in Serai"),
        .used(
            "raft.election_timeout_max", .duration(\.replica.raft.electionTimeoutMax),
            default: "2s × `raft_multiplier`", "… to here; only in Serai"),
        .live(
            "raft.snapshot_threshold", .count(\.replica.snapshotThreshold, .atLeast(16)), default: "65536",
            "entries between two snapshots; with more than twice as many rows in the state, half the number of rows. "
                + "Fewer are enough if they have 256 MiB and are larger than the last snapshot. From 131,072 rows on, an "
                + "eighth of this value is enough when the last snapshot is 40 s old for each 100,000 rows. From 16,384 "
                + "rows on, a 32nd may be enough while the log is quiet; only in Serai",
            alias: "raft_snapshot_threshold"),
        .live(
            "raft.trailing_logs", .count(\.replica.trailingLogs, .notNegative), default: "10240",
            "entries that are kept behind a snapshot for followers that lag; only in Serai", alias: "raft_trailing_logs"
        ),
        .live("raft_snapshot_threshold", .count, "the same as `raft.snapshot_threshold`"),
        .live("raft_trailing_logs", .count, "the same as `raft.trailing_logs`"),
        .used(
            "autopilot.cleanup_dead_servers", .flag(\.autopilot.cleanupDeadServers), default: "true",
            "remove a dead server after it has been replaced. The `autopilot` keys count only when the cluster is created; "
                + "later use `serai operator autopilot set-config`"),
        .used(
            "autopilot.last_contact_threshold", .duration, default: "200ms, at least two heartbeats",
            "a server that is silent for longer is unhealthy"),
        .used(
            "autopilot.max_trailing_logs", .unsigned(\.autopilot.maxTrailingLogs), default: "250",
            "a server that is more entries behind is unhealthy"),
        .used(
            "autopilot.min_quorum", .unsigned(\.autopilot.minQuorum), default: "0",
            "number of voting servers that always remain"),
        .used(
            "autopilot.server_stabilization_time", .duration(\.autopilot.serverStabilizationTime), default: "10s",
            "how long a replacement must be healthy before the dead server is removed"),
        .used(
            "reconnect_timeout", .durationUnlessZero(\.replica.reconnectTimeout), default: "72h",
            "on servers: how long an agent can be silent before its node and services leave the catalog"),
        .live(
            "advertise_reconnect_timeout", .duration(\.advertisedReconnectTimeout),
            "on client agents: a shorter `reconnect_timeout` for this node"),
        .used(
            "journal_retention", .duration(\.journalRetention), default: "24h",
            "on servers: retention period of the change journal; the same on each; only in Serai"),
        .used(
            "journal_value_bytes", .bytes(\.journalBudget, .range(0...1 << 30)), default: "67108864",
            "on servers: bytes of old values that the journal keeps for `serai undo`; 0 keeps none; up to 1 GiB; only in Serai"
        ),
        .used(
            "performance.raft_multiplier", .count, default: "1",
            "1 to 10: multiplies the timings that `raft` does not set; for slow networks"),
        .used(
            "performance.event_loops", .count(\.performance.eventLoops, .range(1...1024)),
            default: "CPU cores − 1, at least 1",
            "threads that serve connections; more threads raise read throughput and make each write more expensive; "
                + "only in Serai"),
        .used(
            "performance.leave_drain_time", .duration(\.performance.leaveDrainTime), default: "5s",
            "how long a stopping agent waits for running requests"),
        .ignored("performance.rpc_hold_timeout", "a request always waits up to 7 s for a leader"),
        .ignored("performance.grpc_keepalive_interval", ownPings),
        .ignored("performance.grpc_keepalive_timeout", ownPings),
        .ignored("performance.enable_xds_load_balancing", "each agent configures the proxies on its own machine"),
    ]

    private static let limits: [ConfigurationKey] = [
        .used(
            "session_ttl_min", .duration(\.http.sessionTTLMinimum, .positive), default: "10s",
            "minimum TTL of a session"),
        .used(
            "default_query_time", .duration(\.http.defaultWait, .positive), default: "300s",
            "how long a blocking query waits without `?wait`",
            flags: ["default-query-time": "how long a blocking query waits without ?wait"]),
        .used(
            "max_query_time", .duration(\.http.maximumWait), default: "600s", "maximum of `?wait`",
            flags: ["max-query-time": "maximum of ?wait"]),
        .used(
            "limits.rpc_handshake_timeout", .duration(\.rpcHandshakeTimeout), default: "5s",
            "time for the TLS handshake of RPC"),
        .used(
            "limits.kv_max_value_size", .bytes(\.http.kvMaximumValue, .upTo(mebibytes: 14)), default: "524288",
            "bytes of one value in the key-value store; up to 14 MiB"),
        .used(
            "limits.txn_max_req_len", .bytes(\.http.txnMaximumBody, .upTo(mebibytes: 14)), default: "524288",
            "bytes of one transaction; up to 14 MiB"),
        .used(
            "limits.http_max_conns_per_client", .count(\.http.maximumConnectionsPerClient, as: { max($0, 0) }),
            default: "0",
            "HTTP connections from one address; more are rejected with 429. 0: only the total is limited, to 32768. "
                + "Consul's default is 200"),
        .ignored("limits.rpc_max_conns_per_client", "a node has at most two connections to each server"),
        .ignored("limits.rpc_client_timeout", "each request has its own timeout"),
        .ignored("limits.https_handshake_timeout", "the timeout is always 5 s"),
        .live(
            "limits.rpc_rate", .number(\.http.rates.rpc), default: "-1",
            "HTTP requests per second that the clients of this node may make of the servers; 0 or -1: no [limit](limits.md#rate-limits)"
        ),
        .live(
            "limits.rpc_max_burst", .count(\.http.rates.rpcBurst, as: { $0 > 0 ? $0 : 1000 }), default: "1000",
            "requests that `limits.rpc_rate` allows at once"),
        .live(
            "limits.request_limits.mode", .choice(\.http.rates.mode, "disabled, permissive or enforcing"),
            default: "`disabled`",
            "what a server does with requests above its two rates: `enforcing` refuses them, and `permissive` only reports them"
        ),
        .live(
            "limits.request_limits.read_rate", .number(\.http.rates.read), default: "-1",
            "reads per second that a server accepts; -1: no limit"),
        .live(
            "limits.request_limits.write_rate", .number(\.http.rates.write), default: "-1",
            "writes per second that a server accepts; -1: no limit"),
    ]

    private static let dns: [ConfigurationKey] = [
        .used(
            "domain", .domain(\.domain, .domain), default: "`consul`", "domain of all DNS names",
            flags: ["domain": "domain of all DNS names, consul by default"]),
        .used(
            "alt_domain", .domain(\.alternativeDomain, .domainOrEmpty), "a second domain with the same names",
            flags: ["alt-domain": "a second domain for DNS names"]),
        .live("dns_config.node_ttl", .seconds(\.dns.nodeTimeToLive), default: "0s", "TTL of answers about nodes"),
        .live(
            "dns_config.service_ttl", .secondsByName(\.dns.serviceTimeToLive), default: "0s",
            "TTL of answers about services, by service name; `*` and `prefix*` match several, the longest counts"),
        .live(
            "dns_config.only_passing", .flag(\.dns.onlyPassing), default: "false", "leave out instances with a warning"),
        .live(
            "dns_config.prefer_locality", .flag(\.dns.prefersLocality), default: "false",
            "give only the instances in the agent's zone, or else in its region, while any is healthy; only in Serai"),
        .live(
            "dns_config.udp_answer_limit", .count(\.dns.udpAnswerLimit, .atLeast(1)), default: "3",
            "records in a UDP answer without EDNS"),
        .live(
            "dns_config.a_record_limit", .count(\.dns.addressRecordLimit, .notNegative), default: "0",
            "A and AAAA records in an answer; 0: no limit"),
        .live(
            "dns_config.enable_additional_node_meta_txt", .flag(\.dns.nodeMetaInAdditional), default: "true",
            "add the metadata of nodes as TXT records"),
        .live(
            "dns_config.soa.refresh", .clamped(\.dns.authorityRefresh), default: "3600", "seconds, in the SOA record"),
        .live("dns_config.soa.retry", .clamped(\.dns.authorityRetry), default: "600", "seconds, in the SOA record"),
        .live("dns_config.soa.expire", .clamped(\.dns.authorityExpire), default: "86400", "seconds, in the SOA record"),
        .live(
            "dns_config.soa.min_ttl", .clamped(\.dns.authorityMinimum), default: "0",
            "seconds, in the SOA record: how long resolvers remember that a name does not exist"),
        .live(
            "dns_config.enable_truncate", .flag(\.dns.marksLimitedAnswers), default: "false",
            "set the TC bit if instances were left out"),
        .live(
            "dns_config.disable_compression", .negatedFlag(\.dns.compressesNames), default: "false",
            "do not compress names"),
        .live(
            "dns_config.allow_stale", .flag(\.dnsListener.allowsStale), default: "true",
            "every server answers from its own state; with false it asks the leader first"),
        .live(
            "dns_config.max_stale", .duration(\.dnsListener.maximumStaleness), default: "87600h",
            "a server that has not heard from a leader for longer asks for one before it answers"),
        .live(
            "recursors", .recursors(\.dnsListener.recursion.recursors),
            "DNS servers for all other names: addresses or host names; without any, such queries are refused",
            flags: ["recursor": "DNS server for all other names; repeatable"]),
        .live(
            "dns_config.recursor_timeout", .duration(\.dnsListener.recursion.timeout), default: "2s",
            "timeout of each recursor"),
        .live(
            "dns_config.recursor_strategy", .choice(\.dnsListener.recursion.strategy, "sequential or random"),
            default: "`sequential`", "order of recursors: `sequential` or `random`"),
        .ignored("dns_config.use_cache", "answers come from the current state"),
        .ignored("dns_config.cache_max_age", "answers come from the current state"),
        .ignored("dns_config.prefer_namespace", enterprise),
    ]

    private static let http: [ConfigurationKey] = [
        .used(
            "disable_coordinates", .negatedFlag(\.hasCoordinates), default: "false",
            "this node measures no round-trip times and serves no coordinates"),
        .used(
            "peering.enabled", .flag(\.allowsPeering), default: "true",
            "with `false`, this server makes no peerings and has no connections to peers"),
        .used(
            "disable_http_unprintable_char_filter", .negatedFlag(\.http.refusesUnprintablePaths), default: "false",
            "accept paths with unprintable characters"),
        .used(
            "http_config.response_headers", .headers(\.http.responseHeaders),
            "headers for every response that does not have them"),
        .used(
            "http_config.allowed_hosts", .texts(\.http.allowedHosts, as: { Set($0.map(\.asciiLowercased)) }),
            "names under which browsers may use this agent: [The web interface](../guides/ui.md#under-another-name)"),
        .used(
            "http_config.block_endpoints", .texts(\.http.blockedPaths),
            "paths with one of these prefixes are rejected with 403"),
        .used(
            "http_config.allow_write_http_from", .texts(\.allowWriteFrom, .addressRanges), default: "all",
            "address ranges that may write, such as `10.0.0.0/8`; writes from other addresses are rejected with 403",
            flags: ["allow-write-http-from": "address range that may write; repeatable"]),
        .ignored(
            "http_config.use_cache",
            "a request with `?cached` is always served from the agent's cache; leave the parameter out"),
        .ignored("http_config.max_header_bytes", "headers may always have 80 KiB"),
        .ignored("http_config.read_timeout", ownTimeouts), .ignored("http_config.read_header_timeout", ownTimeouts),
        .ignored("http_config.write_timeout", ownTimeouts), .ignored("http_config.idle_timeout", ownTimeouts),
    ]

    private static let checks: [ConfigurationKey] = [
        .used(
            "enable_script_checks", .flag(\.local.allowsScripts), default: "false",
            "allow script checks from files and from the API",
            flags: ["enable-script-checks": "allow script checks from files and from the API"]),
        .used(
            "enable_local_script_checks", .flag, default: "`enable_script_checks`", "allow script checks from files",
            flags: ["enable-local-script-checks": "allow script checks from configuration files"]),
        .used(
            "check_update_interval", .duration(\.local.checkUpdateInterval), default: "5m",
            "how often a check's output is written to the Raft log if only the output changed; from 5m on only if no server accepts it "
                + "otherwise; 0s: at once"),
        .used(
            "check_deregister_interval_min", .lowerLimit(\.local.minimumDeregisterAfter), default: "1m",
            "a shorter `deregister_critical_service_after` is raised to this"),
        .used(
            "catalog_wait", .duration(\.local.catalogWait), default: "5s",
            "how long a registration or a new check status waits for the catalog while no server is reachable; 0s: never "
                + "wait; only in Serai"),
        .used(
            "check_output_max_size", .count(\.local.checkOutputLimit, .upTo(mebibytes: 1)), default: "4096",
            "bytes of a check's output that are kept; more than 65536 count as 65536",
            flags: ["check_output_max_size": "bytes of a check's output that are kept"]),
        .live(
            "enable_agent_tls_for_checks", .flag, default: "false",
            "checks over TLS trust `ca_file` or `ca_path` instead of the system's CAs and present `cert_file`, all from "
                + "`tls.internal_rpc` or `tls.defaults`"),
        .live(
            "discard_check_output", .flag(\.local.discardsCheckOutput), default: "false",
            "do not keep outputs of checks"),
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
