import APIAnswers

/// Finds settings of a registration that this version does not support. The user sees them when the proxy starts.
extension AgentService {
    private static let unread = [
        "envoy_bootstrap_json_tpl", "envoy_stats_config_json", "envoy_public_listener_json", "envoy_local_cluster_json",
        "envoy_telemetry_collector_bind_socket_dir", "envoy_hcp_metrics_bind_socket_dir",
    ]

    func unheard(_ config: [String: EnvoySetting]) -> [String] {
        Self.unread.filter { config[$0] != nil }.map { "Config.\($0) has no effect in this version" }
    }
}

public enum EnvoyVersion {
    /// True for Envoy versions in which RBAC rules see several headers with the same name as one joined text: all
    /// before 1.36.5, and 1.37.0. False when the version can't be parsed.
    public static func joinsHeaders(_ version: String) -> Bool {
        let parts = version.split(separator: "/").last?.split(separator: ".").prefix(3).compactMap { Int($0) } ?? []
        guard parts.count == 3 else { return false }
        return parts.lexicographicallyPrecedes([1, 36, 5]) || parts == [1, 37, 0]
    }
}
