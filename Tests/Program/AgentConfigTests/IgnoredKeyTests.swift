import AgentConfig
import Testing

@Suite struct IgnoredKeyTests {
    /// Keys of Consul that take any value.
    static let keys = """
        ports.serf_wan encrypt encrypt_verify_incoming encrypt_verify_outgoing disable_keyring_file
        serf_lan serf_wan serf_lan_allowed_cidrs serf_wan_allowed_cidrs gossip_lan.gossip_nodes
        gossip_lan.gossip_interval gossip_lan.probe_interval gossip_lan.probe_timeout gossip_lan.suspicion_mult
        gossip_lan.retransmit_mult gossip_wan.gossip_nodes gossip_wan.gossip_interval gossip_wan.probe_interval
        gossip_wan.probe_timeout gossip_wan.suspicion_mult gossip_wan.retransmit_mult reconnect_timeout_wan
        rejoin_after_leave
        performance.rpc_hold_timeout performance.grpc_keepalive_interval performance.grpc_keepalive_timeout
        performance.enable_xds_load_balancing limits.rpc_max_conns_per_client limits.rpc_client_timeout
        limits.https_handshake_timeout dns_config.use_cache
        dns_config.cache_max_age dns_config.prefer_namespace telemetry.disable_per_tenancy_usage_metrics
        reporting.license license_path autopilot.disable_upgrade_migration autopilot.redundancy_zone_tag
        autopilot.upgrade_version_tag http_config.use_cache http_config.max_header_bytes http_config.read_timeout
        http_config.read_header_timeout http_config.write_timeout http_config.idle_timeout
        connect.ca_config.intermediate_pki_path connect.ca_config.intermediate_pki_namespace audit.rpc_enabled
        telemetry.prometheus_retention_time telemetry.retry_failed_connection telemetry.enable_host_metrics
        telemetry.certificate_expiry telemetry.statsite_address statsite_addr telemetry.circonus_api_app
        telemetry.circonus_api_token telemetry.circonus_api_url telemetry.circonus_broker_id
        telemetry.circonus_broker_select_tag telemetry.circonus_check_display_name
        telemetry.circonus_check_force_metric_activation telemetry.circonus_check_id
        telemetry.circonus_check_instance_id telemetry.circonus_check_search_tag telemetry.circonus_check_tags
        telemetry.circonus_submission_interval telemetry.circonus_submission_url snapshot_agent.http_addr
        snapshot_agent.token snapshot_agent.token_file snapshot_agent.datacenter snapshot_agent.ca_file
        snapshot_agent.ca_path snapshot_agent.cert_file snapshot_agent.key_file snapshot_agent.tls_server_name
        snapshot_agent.license_path snapshot_agent.login snapshot_agent.log snapshot_agent.snapshot.stale
        snapshot_agent.snapshot.service snapshot_agent.snapshot.deregister_after snapshot_agent.snapshot.lock_key
        snapshot_agent.snapshot.max_failures snapshot_agent.snapshot.local_scratch_path
        snapshot_agent.azure_blob_storage snapshot_agent.google_storage
        snapshot_agent.backup_destinations.azure_blob_storage snapshot_agent.backup_destinations.google_storage
        snapshot_agent.aws_storage.s3_static_snapshot_name snapshot_agent.aws_storage.s3_canned_acl
        auto_config.authorization.static.allow_reuse acl.policy_ttl acl.role_ttl acl.enable_token_replication
        connect.enable_mesh_gateway_wan_federation peering.test_allow_peer_registrations
        retry_interval_wan retry_max_wan
        primary_datacenter primary_gateways_interval acl.msp_disable_bootstrap
        acl.tokens.managed_service_provider connect.test_ca_leaf_root_change_spread ae_interval check_reap_interval
        consul.coordinate consul.raft consul.server sync_coordinate_interval_min sync_coordinate_rate_target
        segment_limit segment_name_limit acl_disabled_ttl revision version version_prerelease version_metadata
        build_date license_poll_base_time license_poll_max_time license_update_base_time license_update_max_time
        acl_enforce_version_8 connect.enabled connect.enable_serverless_plugin experiments
        connect.ca_config.csr_max_concurrent connect.ca_config.rotation_period connect.ca_config.existing_arn
        connect.ca_config.delete_on_exit xds.update_max_per_second enable_central_service_config
        tls.internal_rpc.verify_incoming tls.internal_rpc.verify_outgoing tls.internal_rpc.verify_server_hostname
        tls.internal_rpc.tls_cipher_suites tls.internal_rpc.tls_min_version tls.internal_rpc.use_auto_cert
        tls.defaults.verify_outgoing tls.defaults.verify_server_hostname tls.https.verify_outgoing verify_incoming_rpc
        verify_outgoing verify_server_hostname server_name auto_encrypt.tls tls.grpc.ca_path
        tls.grpc.verify_outgoing tls.grpc.verify_server_hostname tls.grpc.tls_cipher_suites tls.grpc.tls_min_version
        tls.defaults.tls_cipher_suites tls.https.tls_cipher_suites tls_cipher_suites tls_prefer_server_cipher_suites
        disable_remote_exec ui_dir ui_config.dir ui_config.metrics_provider_files
        ui_config.metrics_provider_options_json enable_debug ports.rpc addresses.rpc disable_host_node_id
        disable_update_check disable_anonymous_signature disable_kv_key_validation discovery_max_stale
        use_streaming_backend rpc.enable_streaming cache.entry_fetch_max_burst cache.entry_fetch_rate
        server_rejoin_age_max raft_protocol protocol raft_snapshot_interval raft_logstore.backend
        raft_logstore.disable_log_cache raft_logstore.verification raft_logstore.boltdb raft_logstore.wal
        raft_boltdb.NoFreelistSync
        """.split(whereSeparator: \.isWhitespace).map(String.init)

    private func hcl(_ key: String, _ value: String) -> String {
        key.split(separator: ".").joined(separator: " { ") + " = \(value)"
            + String(repeating: " }", count: key.filter { $0 == "." }.count)
    }

    @Test(arguments: [#""1d""#, #""""#, "true", "-1.5", "9999999999999", "[1, 2]", "{ mode = 1, other = 2 }"])
    func noValueStopsTheStart(value: String) {
        for key in Self.keys { #expect(complaint("-dev", "-hcl", self.hcl(key, value)) == "accepted", "\(key)") }
    }

    @Test(arguments: [
        "advertise_reconnect_timeout", "translate_wan_addrs", "limits.request_limits.mode",
        "limits.request_limits.other", "peering.enabled", "syslog_facility", "check_deregister_interval_min",
    ])
    func anUnusableValueOfAKeyWithAnEffectIsRefused(key: String) {
        #expect(complaint("-dev", "-hcl", self.hcl(key, #""1d""#)).contains(key))
    }
}
