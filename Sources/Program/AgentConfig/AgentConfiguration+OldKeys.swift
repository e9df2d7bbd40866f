/// A key that Consul has renamed. It works, with a warning that names the new one.
struct OldConfigurationKey: Sendable {
    var path: String
    var newer: String
    /// Continues the warning.
    var note = ""
    /// The type of a value that counts as if it stood at the new key of the same file. Nil for a key with a row of its own.
    var shape: ConfigurationShape?

    var advice: String { "\(self.path) is an old name: use \(self.newer)\(self.note)" }
}

extension ConfigurationKeys {
    private static let turnsNothingOn = "; access control is off unless acl.enabled or acl_datacenter turns it on"

    static let old: [OldConfigurationKey] =
        [
            .init(
                path: "acl_datacenter", newer: "primary_datacenter",
                note:
                    " and acl.enabled = true; the old name turns access control on; tokens of another datacenter do not work here without a link",
                shape: .text),
            .init(path: "acl_default_policy", newer: "acl.default_policy", note: turnsNothingOn, shape: .text),
            .init(path: "acl_down_policy", newer: "acl.down_policy", shape: .text),
            .init(path: "acl_ttl", newer: "acl.token_ttl", shape: .duration),
            .init(
                path: "acl_enable_key_list_policy", newer: "acl.enable_key_list_policy", shape: .flag),
            .init(path: "acl_master_token", newer: "acl.tokens.initial_management", note: turnsNothingOn, shape: .text),
            .init(
                path: "acl_token", newer: "acl.tokens.default",
                note: "; every request without a token gets the permissions of this one", shape: .text
            ),
            .init(path: "acl_agent_token", newer: "acl.tokens.agent", shape: .text),
            .init(path: "acl_agent_master_token", newer: "acl.tokens.agent_recovery", shape: .text),
            .init(path: "acl_replication_token", newer: "acl.tokens.replication", shape: .text),
            .init(
                path: "enable_acl_replication", newer: "acl.enable_token_replication",
                note: "; it has no effect, because \(noFederation)", shape: .any),
            .init(path: "acl.tokens.master", newer: "acl.tokens.initial_management"),
            .init(path: "acl.tokens.agent_master", newer: "acl.tokens.agent_recovery"),
            .init(path: "start_join", newer: "retry_join"),
            .init(path: "recursor", newer: "recursors", shape: .texts),
            .init(path: "http_api_response_headers", newer: "http_config.response_headers", shape: .textMap),
            .init(path: "statsd_addr", newer: "telemetry.statsd_address", shape: .text),
            .init(path: "statsite_prefix", newer: "telemetry.metrics_prefix", shape: .text),
            .init(path: "dogstatsd_addr", newer: "telemetry.dogstatsd_addr", shape: .text),
            .init(path: "dogstatsd_tags", newer: "telemetry.dogstatsd_tags", shape: .texts),
            .init(path: "ui", newer: "ui_config.enabled"),
            .init(path: "ui_content_path", newer: "ui_config.content_path"),
            .init(path: "verify_incoming_https", newer: "tls.https.verify_incoming"),
            .init(
                path: "verify_incoming", newer: "tls.https.verify_incoming",
                note: ", or tls.defaults.verify_incoming for xDS too"),
        ]
        + ["ca_file", "ca_path", "cert_file", "key_file", "tls_min_version"].map {
            OldConfigurationKey(path: $0, newer: "tls.defaults.\($0)")
        }

    static let oldRows: [ConfigurationKey] = old.compactMap { key in
        key.shape.map { ConfigurationKey(path: key.path, shape: $0, support: .spokenFor, about: "") }
    }
}

extension OldConfigurationKey {
    /// Returns the keys of one file, with `value` at the new key. If the file has the new key too, that one wins, as in Consul.
    func put(_ value: ConfigurationValue, into layer: ConfigurationValue) -> ConfigurationValue {
        if self.path == "acl_datacenter" { return layer.merged(with: .nested("acl.enabled", .bool(true))) }
        let alias = ConfigurationKeys.all.first { $0.path == self.newer }?.alias
        if let alias, layer.value(at: alias) != nil { return layer }
        return ConfigurationValue.nested(self.newer, value).merged(with: layer)
    }
}
