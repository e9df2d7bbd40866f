extension ConfigurationKeys {
    static let noGossip = "there is no gossip; servers and agents use one port with mutual TLS"
    static let ownTLS = "RPC is always mutual TLS under the cluster's own CA"
    private static let grpcTLS = "xDS always accepts TLS 1.2 and 1.3, and one file with the CAs of client certificates"
    static let enterprise = "it is an Enterprise feature"
    private static let asTokens = "policies and roles are kept as long as the tokens that have them"
    static let noFederation = "datacenters are linked by serai datacenter join"
    static let ownTimeouts: String =
        "a client may pause for 30 s in a request, for 60 s in a response, and for 10 min between them"
    static let ownPings: String = "the agent always pings a silent Envoy"
    static let oneStore = "the log is always SQLite"
    static let notForUsers = "it is an internal setting, in Consul too"
    static let notYet = "not in this version"

    /// Keys that Consul has and we don't support.
    static let consulOnly: [ConfigurationKey] =
        oldRows + oldAccess + mesh + tlsElsewhere + gossip + federation + output + node + consensus

    private static let oldAccess: [ConfigurationKey] = [
        .ignored("acl.policy_ttl", asTokens), .ignored("acl.role_ttl", asTokens),
        .ignored("acl.enable_token_replication", noFederation),
        .ignored("acl.msp_disable_bootstrap", notForUsers),
        .ignored("acl.tokens.managed_service_provider", notForUsers),
        .ignored("acl_enforce_version_8", "rules for nodes and agents always apply"),
    ]

    private static let mesh: [ConfigurationKey] = [
        .ignored("connect.enabled", "the mesh is always on"),
        .ignored("connect.enable_mesh_gateway_wan_federation", noFederation),
        .ignored("connect.enable_serverless_plugin", notYet),
        .ignored("connect.test_ca_leaf_root_change_spread", notForUsers),
        .ignored("connect.ca_config.disable_cross_signing", notForUsers),
        .ignored("connect.ca_config.csr_max_concurrent", "a signature takes less than a millisecond"),
        .ignored("connect.ca_config.rotation_period", "it has no effect in Consul either"),
        .ignored("connect.ca_config.existing_arn", otherCA), .ignored("connect.ca_config.delete_on_exit", otherCA),
        .ignored("xds", "update_max_per_second", "changes are sent at once"),
        .ignored("peering.test_allow_peer_registrations", notForUsers),
        .ignored("enable_central_service_config", "configuration entries always apply"),
    ]

    private static let otherCA = "it is for the CA provider `aws-pca`, which is not offered"

    private static let tlsElsewhere: [ConfigurationKey] = [
        .ignored("tls.internal_rpc.verify_incoming", ownTLS), .ignored("tls.internal_rpc.verify_outgoing", ownTLS),
        .ignored("tls.internal_rpc.verify_server_hostname", ownTLS),
        .ignored("tls.internal_rpc.tls_cipher_suites", ownTLS), .ignored("tls.internal_rpc.tls_min_version", ownTLS),
        .ignored("tls.internal_rpc.use_auto_cert", ownTLS),
        .ignored("tls.grpc.ca_path", grpcTLS), .ignored("tls.grpc.verify_outgoing", grpcTLS),
        .ignored("tls.grpc.verify_server_hostname", grpcTLS), .ignored("tls.grpc.tls_cipher_suites", grpcTLS),
        .ignored("tls.grpc.tls_min_version", grpcTLS),
        .ignored("tls.defaults.verify_outgoing", ownTLS), .ignored("tls.defaults.verify_server_hostname", ownTLS),
        .ignored("tls.defaults.tls_cipher_suites", ownSuites), .ignored("tls.https.tls_cipher_suites", ownSuites),
        .ignored("tls.https.verify_outgoing", ownTLS),
        .ignored("verify_incoming_rpc", ownTLS), .ignored("verify_outgoing", ownTLS),
        .ignored("verify_server_hostname", ownTLS), .ignored("server_name", ownTLS),
        .ignored("tls_cipher_suites", ownSuites), .ignored("tls_prefer_server_cipher_suites", ownSuites),
        .ignored("auto_encrypt.tls", ownTLS),
    ]
    private static let ownSuites =
        "the cipher suites are fixed: those of TLS 1.3, and those of TLS 1.2 without a known weakness"

    private static let gossip: [ConfigurationKey] = [
        .ignored("encrypt", noGossip), .ignored("encrypt_verify_incoming", noGossip),
        .ignored("encrypt_verify_outgoing", noGossip), .ignored("disable_keyring_file", noGossip),
        .ignored("serf_lan", noGossip), .ignored("serf_wan", noGossip),
        .ignored("serf_lan_allowed_cidrs", noGossip), .ignored("serf_wan_allowed_cidrs", noGossip),
        .ignored(
            "gossip_lan", "gossip_nodes gossip_interval probe_interval probe_timeout suspicion_mult retransmit_mult",
            noGossip),
        .ignored(
            "gossip_wan", "gossip_nodes gossip_interval probe_interval probe_timeout suspicion_mult retransmit_mult",
            noGossip),
        .ignored("reconnect_timeout_wan", noGossip),
        .ignored("rejoin_after_leave", noGossip),
        .ignored("disable_remote_exec", "there is no remote execution"),
    ]

    private static let federation: [ConfigurationKey] = [
        .refused("retry_join_wan", noFederation), .refused("start_join_wan", noFederation),
        .ignored("retry_interval_wan", noFederation), .ignored("retry_max_wan", noFederation),
        .ignored("primary_datacenter", noFederation),
        .refused("primary_gateways", noFederation), .ignored("primary_gateways_interval", noFederation),
    ]

    private static let ownPages = "the pages are part of the program"

    private static let output: [ConfigurationKey] = [
        .ignored("ui_dir", ownPages), .ignored("ui_config.dir", ownPages),
        .ignored("ui_config.metrics_provider_files", ownPages),
        .ignored("ui_config.metrics_provider_options_json", ownPages),
        .ignored("enable_debug", "there is no `/debug/pprof`: use `serai debug`"),
    ]

    private static let node: [ConfigurationKey] = [
        .ignored("ports.rpc", "commands use the HTTP API"), .ignored("addresses.rpc", "commands use the HTTP API"),
        .ignored("disable_host_node_id", "ids are random"),
        .ignored("reap", "Serai waits for the programs that it starts"),
        .ignored("enable_xds_load_balancing", "each agent configures the proxies on its own machine"),
        .ignored("disable_update_check", "Serai never contacts an update service"),
        .ignored("disable_anonymous_signature", "Serai never contacts an update service"),
        .ignored("disable_kv_key_validation", "keys can contain any bytes"),
        .ignored(
            "discovery_max_stale", "each server serves reads; add `?stale` to those that should work without a leader"),
        .ignored("use_streaming_backend", "agents always use streaming"),
        .ignored("rpc", "enable_streaming", "agents always use streaming"),
        .ignored("cache", "entry_fetch_max_burst entry_fetch_rate", "there is no cache to fill"),
        .ignored("experiments", notYet),
        .refused("cloud", "resource_id client_id client_secret hostname auth_url scada_address node_id", notYet),
        .refused("segment", enterprise), .refused("segments", enterprise), .onlyDefault("partition"),
        .ignored("reporting", "license snapshot_retention_time", enterprise), .ignored("license_path", enterprise),
        .refused("read_replica", enterprise), .refused("non_voting_server", enterprise),
    ]

    private static let consensus: [ConfigurationKey] = [
        .ignored("autopilot.disable_upgrade_migration", enterprise),
        .ignored("autopilot.redundancy_zone_tag", enterprise),
        .ignored("autopilot.upgrade_version_tag", enterprise),
        .ignored("server_rejoin_age_max", "a server that was removed is refused at any age"),
        .ignored("raft_protocol", "there is only one protocol version"),
        .ignored("protocol", "there is only one protocol version"),
        .ignored("raft_prevote_disabled", "each election begins with a pre-vote"),
        .ignored("ports.proxy_min_port", "it has no effect in Consul either"),
        .ignored("ports.proxy_max_port", "it has no effect in Consul either"),
        .ignored("raft_snapshot_interval", "snapshots depend on the number of log entries"),
        .ignored("raft_logstore", "backend disable_log_cache verification boltdb wal", oneStore),
        .ignored("raft_boltdb", "NoFreelistSync", oneStore),
        .ignored("ae_interval", notForUsers),
        .ignored("check_reap_interval", notForUsers), .ignored("consul", "coordinate raft server", notForUsers),
        .ignored("sync_coordinate_interval_min", notForUsers), .ignored("sync_coordinate_rate_target", notForUsers),
        .ignored("segment_limit", notForUsers), .ignored("segment_name_limit", notForUsers),
        .ignored("acl_disabled_ttl", notForUsers), .ignored("acl.disabled_ttl", notForUsers),
        .ignored("revision", notForUsers), .ignored("version", notForUsers),
        .ignored("version_prerelease", notForUsers), .ignored("version_metadata", notForUsers),
        .ignored("build_date", notForUsers), .ignored("license_poll_base_time", notForUsers),
        .ignored("license_poll_max_time", notForUsers), .ignored("license_update_base_time", notForUsers),
        .ignored("license_update_max_time", notForUsers),
    ]
}
