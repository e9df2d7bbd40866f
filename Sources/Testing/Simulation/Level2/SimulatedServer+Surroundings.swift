import AccessPolicy
import ClusterAPI
import Protocol
import Units

/// Uses the token as the identity. So each write in the log contains the name of its operation.
final class NamedByToken: CallerDirectory {
    var isEnabled: Bool { false }
    let slots = AccessTokenSlots()
    var uses: AccessUses? { nil }
    func known(_ token: String) -> Caller? {
        Caller(.everybody, accessor: token, rights: AccessRights([], defaultPolicy: .allow))
    }
    func find(_ token: String, from sender: TokenSender) async throws(CallerFailure) -> Caller {
        self.known(token) ?? .everybody
    }
    func nextChange(after version: UInt64, timeout: Nanoseconds) async -> UInt64 {
        await NoAccessControl().nextChange(after: version, timeout: timeout)
    }
}
