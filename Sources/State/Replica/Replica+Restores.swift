import FoundationEssentials
import Protocol
import Raft
import Registry
import Units

// The restoring server saves the present state before it replaces it. A write between the two would be in neither state. So the
// leader refuses the restore's commit if it has taken a write since the saved index. To let the commit succeed, it holds writes
// back while the restoring server asks for that. Its own decisions go on, because nobody is told of them.
extension Replica {
    /// Shorter than a write is retried, so a restoring server that dies costs no write.
    private static let holdTime: Nanoseconds = .seconds(5)
    /// After a restore into new servers, the backup's agents have this long to reach them.
    private static let agentsReturnTime: Nanoseconds = .seconds(900)

    /// Call it for each client's command while `restore` is pending.
    mutating func refusal(of envelope: LogEnvelope, during restore: UInt64, at now: Instant) -> RefusalReason? {
        // A repeated request changes nothing, and must get its first result.
        guard let duties = self.duties, !self.registry.hasHeard(envelope) else { return nil }
        switch envelope.command.kind {
        case .restoreBegin: break
        case .restoreChunk(let chunk):
            if chunk.id == restore, chunk.data.isEmpty { self.duties?.hold = (restore, now + Self.holdTime) }
        case .restoreCommit(let commit):
            if commit.savedAt != 0, commit.savedAt < duties.lastWrite.rawValue {
                return .invalid("the saved state lacks the newest writes")
            }
        default:
            if let hold = duties.hold, hold.restore == restore, now < hold.until { return .restoring }
            self.duties?.lastWrite = self.raft.lastIndex.next
        }
        return nil
    }

    /// Call it when an entry has replaced the state.
    mutating func noteRestore(by envelope: LogEnvelope) {
        guard case .restoreCommit(let commit) = envelope.command.kind else { return }
        self.agentsDue = commit.awaitsAgents ? envelope.wallTimeNs &+ Self.agentsReturnTime.rawValue : 0
    }

    /// An agent has reached the servers, so the others can. Their pauses between two searches take up to a lease.
    mutating func noteReachedByAgent(at now: Instant, wallTime: UInt64) {
        if self.agentsDue == 0 { return }
        let due: UInt64 = self.clock.stamp(at: now, wallTime: wallTime) &+ 2 * self.settings.nodeLease.rawValue
        self.agentsDue = min(self.agentsDue, due)
    }

    /// True if the silence of this node says nothing yet.
    /// - Parameter name: folded.
    mutating func isAwaited(_ name: String, at now: Instant, wallTime: UInt64) -> Bool {
        let time: UInt64 = self.clock.stamp(at: now, wallTime: wallTime)
        return time < self.agentsDue && !self.raft.configuration.allMembers.contains { Self.folded($0.name) == name }
    }
}
