import Raft
import Registry
import Units

/// Whether a server may answer reads from its state.
public enum Readiness: Sendable {
    /// The server does not know what is committed.
    case unknown
    /// The server has asked the leader; `token` identifies the question.
    case asked(token: UInt64)
    /// The server may answer reads once it has applied this index.
    case awaiting(LogIndex)
    case ready
}

// After a start, log and snapshot are as old as the server's last run, and the leader's first message says little more than
// that it leads. So each server sends one read-index request after its start, as for a linearizable read. The answer is a
// commit index that a majority confirms after the request. No server has ever shown a state beyond this index.
extension Replica {
    /// Runs at each tick until there is an answer.
    mutating func askWhatIsCommitted(at now: Instant, into directives: inout [ReplicaDirective]) {
        guard case .unknown = self.readiness, self.raft.leader != nil else { return }
        let token = self.internalToken()
        self.readiness = .asked(token: token)
        self.raftStep(.readIndex(token: token), at: now, into: &directives)
    }

    /// Removes the server's own question from the answered tokens and stores its result.
    mutating func takeAnswer(_ tokens: inout [UInt64], _ answer: Readiness) {
        guard case .asked(let token) = self.readiness, let place = tokens.firstIndex(of: token) else { return }
        tokens.remove(at: place)
        self.readiness = answer
    }

    mutating func noteReadiness(into directives: inout [ReplicaDirective]) {
        guard case .awaiting(let index) = self.readiness, self.registry.appliedIndex >= index else { return }
        self.readiness = .ready
        directives.append(.publish(touched: [], everything: true))
    }
}
