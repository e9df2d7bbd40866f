// The mesh's CA and its routes.
extension Picture {
    private static let day: Int64 = 86_400

    var meshFindings: [Finding] { [self.expiringAuthority, self.failingVault, self.deadRoutes].compactMap { $0 } }

    private var expiringAuthority: Finding? {
        guard let left = self.catalog?.authoritySeconds, left <= 30 * Self.day else { return nil }
        let end: String = left > 0 ? "expires in \(Words.time(milliseconds: UInt64(left) * 1_000))" : "has expired"
        return Finding(
            "mesh-ca-expiring", left <= Self.day ? .critical : .warning, subjects: [],
            summary: "The mesh's CA \(end). After its end, services refuse each other.",
            remedy: "Put a new root or intermediate into ca.json, or give the mount in Vault a new CA.",
            command: "serai connect ca set-config -config-file ca.json")
    }

    private var failingVault: Finding? {
        self.catalog?.vaultFailure.map { reason in
            Finding(
                "vault-failing", .warning, subjects: [],
                summary: "The leader can't use Vault, so it can't renew the mesh's intermediate: \(reason).",
                remedy:
                    "Unseal Vault, or mend its address or token. Services get certificates until the intermediate ends.",
                command: reason.hasSuffix("sealed") ? "vault operator unseal" : "serai connect ca get-config")
        }
    }

    private var deadRoutes: Finding? {
        guard let routes = self.catalog?.deadRoutes, let first = routes.first else { return nil }
        let name: String = Words.quoted(first.name)
        return Finding(
            "route-nowhere", .warning, subjects: routes.map(\.name),
            summary: "\(routes.count == 1 ? "A route leads" : "\(routes.count) routes lead") nowhere: "
                + "\(Words.examples(routes.map(\.text))).",
            remedy:
                "Start a healthy instance with its sidecar, or change the config entry or upstream that leads there.",
            command: first.entry.map { "serai config read -kind \($0) -name \(name)" }
                ?? "serai catalog nodes -service \(name)")
    }
}
