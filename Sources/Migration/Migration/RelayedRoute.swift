import HTTPAPI

/// How a request is treated while Consul owns the data. Other routes are about Serai itself, or are answered from the mirror.
enum RelayedRoute: Sendable, Equatable {
    /// A write waits during the last copy, and counts only if it is known to be in that copy.
    case write
    /// Only Consul's answer will do. The renewal of a session counts as a read, too.
    case read
    /// Consul answers, so that a client's index means the same before and after its machine has moved. The mirror answers if
    /// Consul can't.
    case discovery
    /// Consul makes it, because the mirror's keys are old and its sessions never end.
    case backup
    /// A restore would end the migration.
    case restore

    private static let owned: [String] = ["/v1/kv/", "/v1/txn", "/v1/session/"]
    private static let mirrored: [String] = [
        "/v1/catalog/", "/v1/health/", "/v1/config", "/v1/connect/intentions", "/v1/connect/ca/configuration",
        "/v1/query", "/v1/acl/",
    ]
    /// Consul lacks the last two.
    private static let own: [String] = ["/v1/catalog/datacenters", "/v1/health/nodes", "/v1/health/overview"]

    init?(_ route: Route) {
        let path: String = route.pattern.description
        if path == "/v1/snapshot" {
            self = route.method == .put ? .restore : .backup
        } else if Self.owned.contains(where: path.hasPrefix) {
            self = route.audit == .change ? .write : .read
        } else if Self.mirrored.contains(where: path.hasPrefix), !Self.own.contains(path) {
            self = route.audit == .change ? .write : route.method == .get ? .discovery : .read
        } else {
            return nil
        }
    }
}
