import AccessPolicy
import ClusterAPI
import Units

extension AgentConfiguration {
    /// `acl { … }`, and the names that these keys had before Consul 1.4.
    mutating func takeAccess(_ reader: ConfigurationReader) throws(AgentConfigurationError) {
        self.access.isEnabled = reader.flag("acl.enabled") ?? false
        if let text = reader.text("acl.default_policy") {
            guard let policy = AccessRights.DefaultPolicy(rawValue: text) else {
                throw .invalid(key: "acl.default_policy", why: "must be allow or deny, not \(text)", place: nil)
            }
            self.access.defaultPolicy = policy
        }
        if let text = reader.text("acl.down_policy") {
            guard let policy = AccessSettings.DownPolicy(rawValue: text) else {
                let known = AccessSettings.DownPolicy.allCases.map(\.rawValue).joined(separator: ", ")
                throw .invalid(key: "acl.down_policy", why: "must be one of \(known), not \(text)", place: nil)
            }
            self.access.downPolicy = policy
        }
        if let time = try reader.duration("acl.token_ttl") { self.access.tokenTTL = time }
        if let time = try reader.duration("acl.longest_extension") { self.access.longestExtension = time }
        self.access.listsKeysByRight = reader.flag("acl.enable_key_list_policy") ?? false
        self.access.requiresHTTPS = reader.flag("acl.require_https_for_tokens") ?? false
        self.access.recordsUses = reader.flag("acl.record_uses") ?? true
        self.keepsTokens = reader.flag("acl.enable_token_persistence") ?? false
        let place = "acl.tokens."
        self.initialManagementToken = reader.text(place + "initial_management") ?? reader.text(place + "master") ?? ""
        self.accessTokens.standard = reader.text(place + "default") ?? ""
        self.accessTokens.agent = reader.text(place + "agent") ?? ""
        self.accessTokens.recovery = reader.text(place + "agent_recovery") ?? reader.text(place + "agent_master") ?? ""
        self.accessTokens.replication = reader.text(place + "replication") ?? ""
        self.accessTokens.configuredServices = reader.text(place + "config_file_service_registration") ?? ""
        self.accessTokens.dns = reader.text(place + "dns") ?? ""
        let slots = self.accessTokens
        if !slots.recovery.isEmpty, [slots.standard, slots.agent, slots.dns].contains(slots.recovery) {
            throw .invalid(
                key: place + "agent_recovery",
                why: "must differ from the other tokens, because its rights would hide theirs", place: nil)
        }
    }
}

extension ConfigurationKeys {
    static let access: [ConfigurationKey] = [
        .used("acl.enabled", .flag, default: "false", "turns access control on; client agents follow the servers"),
        .used(
            "acl.default_policy", .text, default: "`allow`", "`allow` or `deny`: decides where no rule of a token does"),
        .used(
            "acl.down_policy", .text, default: "`extend-cache`",
            "what an agent does with a token while no server answers: `extend-cache` and `async-cache` use the last known rights; or `allow`, `deny`"
        ),
        .used(
            "acl.token_ttl", .duration, default: "30s",
            "how long an agent uses the rights of a token before it asks again; changes arrive at once"),
        .used(
            "acl.longest_extension", .duration, default: "24h",
            "how long `extend-cache` works without a server; only in Serai"),
        .used("acl.enable_key_list_policy", .flag, default: "false", "lists of keys need the right `list`"),
        .used(
            "acl.require_https_for_tokens", .flag, default: "false",
            "refuses tokens that arrive over plain HTTP from other machines; only in Serai"),
        .used(
            "acl.record_uses", .flag, default: "true",
            "counts which rights are used and by whom, for `serai acl dry-run` and `serai acl unused`; only in Serai"),
        .used(
            "acl.enable_token_persistence", .flag, default: "false",
            "tokens that were set over the API survive a restart"),
        .used(
            "acl.tokens.initial_management", .text,
            "a UUID: the leader creates this token with all rights; `serai acl bootstrap` is then refused"),
        .used("acl.tokens.master", .text, "the same as `initial_management`"),
        .live("acl.tokens.default", .text, "token for all requests without one"),
        .live("acl.tokens.agent", .text, "accepted; the node's certificate allows its own entries in the catalog"),
        .live(
            "acl.tokens.agent_recovery", .text, "opens this agent's own routes even while no server can be reached"),
        .live("acl.tokens.agent_master", .text, "the same as `agent_recovery`"),
        .live("acl.tokens.replication", .text, "accepted; there is only one datacenter"),
        .live("acl.tokens.config_file_service_registration", .text, "token for services from configuration files"),
        .live("acl.tokens.dns", .text, "token for DNS; otherwise `default` counts"),
    ]
}
