import Units

// The mesh's CA and its routes.
extension ClusterFacts {
    private static let day: Int64 = 86_400

    var meshFindings: [Finding] {
        [self.expiringAuthority, self.authorityBehind, self.failingVault, self.deadRoutes, self.unusedRules].compactMap
        { $0 }
    }

    var meshNotes: [String] {
        guard let names = self.catalog?.permissive, !names.isEmpty else { return [] }
        let whom: String = names.contains("*") ? "all services that don't say strict" : Words.list(names)
        return ["Mutual TLS is permissive for \(whom)."]
    }

    /// An agent remembers plain connections for some minutes after their service has stopped accepting them.
    func isStrictAgain(_ trouble: Trouble) -> Bool {
        guard trouble.kind == .plainConnections, let names = self.catalog?.permissive else { return false }
        return !names.contains("*") && !names.contains(trouble.object)
    }

    private var expiringAuthority: Finding? {
        guard let left = self.catalog?.authoritySeconds, left <= 30 * Self.day else { return nil }
        let end: String = left > 0 ? "expires in \(Words.time(milliseconds: UInt64(left) * 1_000))" : "has expired"
        return Finding(
            "mesh-ca-expiring", left <= Self.day ? .critical : .warning, subjects: [],
            summary: "The mesh's CA \(end). After its end, services refuse each other.",
            remedy: "Put a new root or intermediate into ca.json, or give the mount in Vault a new CA.",
            command: "serai connect ca set-config -config-file ca.json")
    }

    private var authorityBehind: Finding? {
        guard let reason = self.catalog?.primaryAuthorityFailure else { return nil }
        return Finding(
            "mesh-ca-behind", .warning, subjects: [],
            summary: "The mesh's CA can't follow the primary datacenter: \(reason).",
            remedy: "Repair the link, or the primary's CA. Services get certificates until the intermediate ends.",
            command: "serai connect status")
    }

    private var failingVault: Finding? {
        guard let catalog = self.catalog, let reason = catalog.vaultFailure else { return nil }
        let advice: (remedy: String, command: String) =
            if catalog.vaultAwaitsNewRoot == true {
                (
                    "Vault has a new root. Make one with another name, and let the old one sign it. Or accept that services "
                        + "refuse each other for a moment, and run this with operator:write.",
                    "serai connect ca get-config | serai connect ca set-config -force-without-cross-signing -config-file -"
                )
            } else if catalog.isVaultSealed == true {
                ("Unseal Vault.", "vault operator unseal")
            } else {
                ("Start or unseal Vault, or fix its address or token.", "serai connect ca get-config")
            }
        return Finding(
            "vault-failing", .warning, subjects: [],
            summary: "The leader can't use Vault, so it can't renew the mesh's intermediate: \(reason).",
            remedy: "\(advice.remedy) Services get certificates until the intermediate ends.", command: advice.command)
    }

    private var deadRoutes: Finding? {
        guard let routes = self.catalog?.deadRoutes, let first = routes.first else { return nil }
        return Finding(
            "route-nowhere", .warning, subjects: routes.map(\.name),
            summary: "\(routes.count == 1 ? "A route leads" : "\(routes.count) routes lead") nowhere: "
                + "\(Words.examples(routes.map(\.text))).",
            remedy:
                "Start a healthy instance with its sidecar, or change the config entry or upstream that leads there. "
                + "The command needs service:read" + (first.entry == nil ? " and node:read." : "."),
            command: first.entry.map { Shell.line("serai config read -kind \(value: $0) -name \(value: first.name)") }
                ?? Shell.line("serai catalog nodes -service \(value: first.name)"))
    }
}
