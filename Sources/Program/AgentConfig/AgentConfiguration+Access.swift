import ClusterAPI
import Units

extension ConfigurationKeys {
    private static let downPolicies = AccessSettings.DownPolicy.allCases.map(\.rawValue).joined(separator: ", ")

    static let access: [ConfigurationKey] = [
        .used(
            "acl.enabled", .flag(\.access.isEnabled), default: "false",
            "turns access control on; client agents follow the servers"),
        .used(
            "acl.default_policy", .choice(\.access.defaultPolicy, "allow or deny"), default: "`allow`",
            "`allow` or `deny`: decides where no rule of a token does"),
        .used(
            "acl.down_policy", .choice(\.access.downPolicy, "one of \(downPolicies)"), default: "`extend-cache`",
            "what an agent does with a token while no server is reachable: `extend-cache` and `async-cache` use the last known permissions; or `allow`, `deny`"
        ),
        .used(
            "acl.token_ttl", .duration(\.access.tokenTTL), default: "30s",
            "how long an agent caches the permissions of a token; changes arrive at once"),
        .used(
            "acl.longest_extension", .duration(\.access.longestExtension), default: "24h",
            "how long `extend-cache` works without a server; only in Serai"),
        .used(
            "acl.enable_key_list_policy", .flag(\.access.listsKeysByRight), default: "false",
            "listing keys in the KV store needs the `list` permission"),
        .used(
            "acl.require_https_for_tokens", .flag(\.access.requiresHTTPS), default: "false",
            "refuses tokens that arrive over plain HTTP from other machines; only in Serai"),
        .used(
            "acl.record_uses", .flag(\.access.recordsUses), default: "true",
            "counts which permissions are used and by whom, for `serai acl dry-run` and `serai acl unused`; only in Serai"
        ),
        .used(
            "acl.enable_token_persistence", .flag(\.keepsTokens), default: "false",
            "tokens that were set over the API survive a restart"),
        .used(
            "acl.tokens.initial_management", .text(\.initialManagementToken, as: { Secret($0) }),
            "a UUID: the leader creates this token with all permissions; `serai acl bootstrap` is then refused",
            alias: "acl.tokens.master"),
        .used("acl.tokens.master", .text, "the same as `initial_management`"),
        .live("acl.tokens.default", .secret(\.accessTokens.standard), "token for all requests without one"),
        .live(
            "acl.tokens.agent", .secret(\.accessTokens.agent),
            "accepted; the node's certificate allows its own entries in the catalog"),
        .live(
            "acl.tokens.agent_recovery", .secret(\.accessTokens.recovery),
            "opens this agent's own routes even while no server can be reached", alias: "acl.tokens.agent_master"),
        .live("acl.tokens.agent_master", .text, "the same as `agent_recovery`"),
        .live(
            "acl.tokens.replication", .secret(\.accessTokens.replication),
            "accepted; linked datacenters need no replication token"),
        .live(
            "acl.tokens.config_file_service_registration", .secret(\.accessTokens.configuredServices),
            "token for services from configuration files"),
        .live("acl.tokens.dns", .secret(\.accessTokens.dns), "token for DNS; otherwise `default` counts"),
    ]
}
