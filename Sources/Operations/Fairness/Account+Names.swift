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
            let caller: Caller
            do throws(CallerFailure) {
                caller = try await callers.findSoon(secret.exposed)
            } catch {
                switch error {
                case .refused: return ("", "unknown token")
                case .unreachable: return ("", "token lookup failed")
                }
            }
            if caller.kind == .anonymous { return ("", "no token") }
            return (caller.accessor, caller.kind == .recovery ? "recovery token" : String(caller.label.prefix(80)))
        }
    }
}
