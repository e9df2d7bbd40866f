import AccessPolicy
import ClusterAPI
import HTTPAPI
import LocalAgent
import Protocol
import Units

/// Uses the token as the identity. So each write in the log contains the name of its operation.
final class NamedByToken: CallerDirectory {
    var isEnabled: Bool { false }
    let slots = AccessTokenSlots()
    func known(_ token: String) -> Caller? {
        Caller(.everybody, accessor: token, rights: AccessRights([], defaultPolicy: .allow))
    }
    func find(_ token: String, from sender: TokenSender) async throws(CallerFailure) -> Caller {
        self.known(token) ?? .everybody
    }
}

/// The simulated workload contains no backups.
struct NoSnapshots: SnapshotAccess {
    func save(stale: Bool) async throws(ClusterError) -> SnapshotArchive { throw .notAServer }
    func restore(_ archive: BodyStream) async throws(ClusterError) { throw .notAServer }
}

/// The simulated workload contains no registrations at a local agent.
struct NoLocalAgent: LocalAgentAccess {
    private static let absent = LocalAgentError.failed("there is no local agent")

    func state() async -> LocalState { LocalState(generation: 0, services: [], checks: []) }
    func waitForChange(after generation: UInt64, timeout: Nanoseconds) async {}
    func request(_ request: AgentRequest, by writer: LocalWriter?) async throws(LocalAgentError) { throw Self.absent }
    func updateCheck(_ id: String, status: String, output: String) async throws(LocalAgentError) { throw Self.absent }
    func registrations() async -> [LocalRegistration] { [] }
    func members(wide: Bool) async -> [Member] { [] }
    func description() async -> AgentDescription { AgentDescription(version: "", revision: "", buildDate: "") }
    func metrics() async -> [Metric] { [] }
    func join(_ address: String) async throws(LocalAgentError) { throw Self.absent }
    func leave() async throws(LocalAgentError) { throw Self.absent }
    func forceLeave(_ name: String, prune: Bool) async throws(LocalAgentError) { throw Self.absent }
    func reload() async throws(LocalAgentError) { throw Self.absent }
}
