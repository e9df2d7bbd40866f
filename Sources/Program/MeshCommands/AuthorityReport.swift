import APIAnswers
import APIClient
import NIOCore

/// The lines of `connect status` about a root in Vault, or in the primary datacenter.
enum AuthorityReport {
    /// Empty for the built-in CA and without servers: the list of proxies must work then, too.
    static func lines(from client: APIClient) async -> [String] {
        let answer = try? await client.demand(
            .GET, "/v1/connect/ca/status", query: [("stale", nil)], timeout: .seconds(2), failing: "")
        guard let status = try? answer?.decoded(AuthorityStatus.self) else { return [] }
        let (end, left) = (status.IntermediateNotAfter, status.SecondsLeft)
        if let reason = status.PrimaryError {
            let effect: String = left == 0 ? "no certificates" : "certificates from the present CA until \(end)"
            return ["The mesh's CA can't follow the primary datacenter: \(reason)", "Services get \(effect)."]
        }
        guard !status.VaultFailsSince.isEmpty else {
            guard status.Provider == "vault" else { return [] }
            let next =
                status.VaultRenewal.isEmpty
                ? "ends with the CA in Vault at \(end): give the mount a new CA before"
                : "is renewed at \(status.VaultRenewal)"
            return ["The mesh's root is in Vault. The intermediate has \(self.words(left)) left, and \(next)."]
        }
        let reason = status.VaultError.isEmpty ? "a token with operator:read sees the reason" : status.VaultError
        let effect =
            end.isEmpty
            ? "The mesh has no CA yet, so services get no certificates."
            : left == 0
                ? "The intermediate has expired at \(end), so services refuse each other."
                : "The intermediate has \(self.words(left)) left: services get certificates until \(end)."
        return ["Vault fails since \(status.VaultFailsSince): \(reason)", effect]
    }

    private static func words(_ seconds: Int64) -> String {
        let units: [(size: Int64, name: String)] = [(86_400, "days"), (3600, "hours"), (60, "minutes")]
        let unit = units.first { seconds >= 2 * $0.size } ?? (1, "seconds")
        return "\(seconds / unit.size) \(unit.name)"
    }
}
