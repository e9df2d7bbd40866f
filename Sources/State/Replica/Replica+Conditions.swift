import DequeModule
import Protocol
import Raft
import Registry
import Units

// A write can depend on the rows that it meets, for example because they decide which rights it needs. Only the leader knows
// these rows: its log may have entries that no state contains yet. So it applies them to a copy of its state, and tests the
// write's condition there. If the new entry is ever committed, exactly these entries precede it (Log Matching). The log itself
// contains nothing of this, so all versions apply it alike.

/// What must be true for a command to enter the log.
public protocol ProposalCondition: AnyObject, Sendable {
    /// The text for the client if the command is not allowed; nil if it is. Runs on the replica's thread and must not wait.
    /// - Parameter registry: the state that the command would be applied to.
    func refusal(of envelope: LogEnvelope, in registry: Registry) -> String?
}

/// The leader's state with its proposals applied. It is kept for the next condition, so that each proposal is applied once.
public struct ForeseenState: Sendable {
    var registry: Registry
    /// The copy shares less and less memory with the real state. It is made anew when that has reached this index.
    let expiry: UInt64

    init(_ registry: Registry) {
        self.registry = registry
        self.expiry = registry.appliedIndex.rawValue + 1024
    }
}

extension Replica {
    /// Call it only on a leader that has applied an entry of its term. All later commands are in `proposals` then.
    mutating func refusal(of envelope: LogEnvelope, by condition: any ProposalCondition) -> RefusalReason? {
        // The sender tries again.
        guard let registry = self.stateAfterProposals() else { return .notLeader(nil) }
        guard let text = condition.refusal(of: envelope, in: registry) else { return nil }
        // A repeated request changes nothing. It must get its first result, whoever has the rows now.
        return registry.hasHeard(envelope) ? nil : .forbidden(text)
    }

    /// Nil while a restore is about to replace the state, because a second copy of that could be too large.
    private mutating func stateAfterProposals() -> Registry? {
        self.dropOldForeseenState()
        if self.proposals.isEmpty { return self.registry }
        var state = self.foreseen.take() ?? ForeseenState(self.registry)
        let known = self.proposals.lastIndex { $0.index <= state.registry.appliedIndex }
        for proposal in self.proposals.dropFirst(known.map { $0 + 1 } ?? 0) {
            switch proposal.envelope.command.kind {
            case .restoreCommit: return nil
            case .restoreBegin, .restoreChunk: state.registry.applyEmpty(at: proposal.index, term: proposal.term)
            default:
                // An entry that can't be applied stops this server as soon as it is committed.
                guard
                    (try? state.registry.apply(
                        proposal.envelope, at: proposal.index, term: proposal.term, defersRows: true)) != nil
                else { return nil }
            }
        }
        self.foreseen = state
        return state.registry
    }

    mutating func dropOldForeseenState() {
        guard let index = self.foreseen?.registry.appliedIndex, let expiry = self.foreseen?.expiry else { return }
        let applied = self.registry.appliedIndex
        if index <= applied || expiry <= applied.rawValue || self.foreseen?.registry.appliedTerm != self.raft.term {
            self.foreseen = nil
        }
    }
}
