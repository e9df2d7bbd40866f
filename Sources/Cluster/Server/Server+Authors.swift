import AccessPolicy
import Authentication
import ClusterAPI
import Protocol
import Replica
import Units

extension Server {
    /// Writes this server's own registrations. They need a token only to replace rows of another service, or checks of the node.
    public func propose(
        _ command: LogCommand, identity: String, token: String, timeout: Nanoseconds
    ) async throws(ClusterError) -> LogResult {
        guard let callers = try self.callers() else {
            return try await self.propose(command, identity: identity, timeout: timeout)
        }
        do throws(CallerFailure) {
            try await callers.admit(command, token: token, to: self, ofServer: true)
        } catch {
            switch error {
            case .refused(let refusal): throw .refused(.denied, refusal.text)
            case .unreachable(let error): throw error
            }
        }
        let author = try await callers.author(.server, token: token, in: self)
        return try await self.propose(command, identity: identity, timeout: timeout, number: nil, by: author)
    }
}

extension WriteAuthor: ProposalCondition {
    /// A client agent whose token does not count. It may still write only its own node.
    static let agentWithoutToken = WriteAuthor(.agent, token: "", caller: .everybody)
}
