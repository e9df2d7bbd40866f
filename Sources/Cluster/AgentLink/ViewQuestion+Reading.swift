import ClusterAPI
import NodeParts
import Protocol
import Raft
import Registry
import Transport
import Units
import Views

extension ViewQuestion {
    /// Applies the answer to the rows. That may take long, so the shell does it outside of its lock.
    public func read(_ result: Result<PeerResponse, ClusterError>) -> Reply {
        switch result {
        case .failure: Reply(content: .failed(.noServers))
        case .success(let response) where self.topic.datacenter != nil && response.failureKind == .notFound:
            Reply(content: .refused(.noPath))
        case .success(let response) where self.topic.datacenter != nil && response.failureKind == .unavailable:
            Reply(content: .failed(.notAccepted(response.error)))
        case .success(let response):
            Reply(content: response.error.isEmpty ? self.state(in: response) : Self.failure(response))
        }
    }

    private func state(in response: PeerResponse) -> Reply.Content {
        guard case .view(let answer) = response.kind else {
            return .refused(.refused(.failed, "the server's response can't be read"))
        }
        if !self.request.view.compared.isEmpty { return .state(answer, nil) }
        if answer.difference.isEmpty { return self.request.view.digest.isEmpty ? .mismatch : .state(answer, nil) }
        var rows: PartialRegistry = self.rows
        guard (try? rows.apply(Array(answer.difference))) != nil, rows.digest == Array(answer.digest) else {
            return .mismatch
        }
        return .state(answer, rows)
    }

    private static func failure(_ response: PeerResponse) -> Reply.Content {
        switch RefusalWire.reason(of: response) {
        case .invalid, .forbidden:
            return .refused(RefusalWire.refusal(response))
        // A server that has no leader, is behind or is about to stop may answer soon, or another server will.
        case .overloaded: return .failed(.overloaded(leaderOnly: false))
        case .notLeader: return .failed(.noLeader)
        default: return .failed(.outcomeUnknown(response.error))
        }
    }
}
