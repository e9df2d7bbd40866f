import AccessPolicy
import ClusterAPI
import Units

extension Account.Credential {
    /// The accessor and the description of the token. A client agent may have to ask its server.
    public func names(by callers: any CallerDirectory) async -> (accessor: String, label: String) {
        switch self {
        case .absent: return ("", "no token")
        case .unverified: return ("", "unverified tokens")
        case .token(let secret):
            guard let caller = try? await callers.findSoon(secret.exposed) else { return ("", "unknown token") }
            if caller.kind == .anonymous { return ("", "no token") }
            return (caller.accessor, caller.kind == .recovery ? "recovery token" : String(caller.label.prefix(80)))
        }
    }
}
