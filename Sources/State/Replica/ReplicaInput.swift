import Protocol
import Raft
import Registry
import Units

/// Everything that can happen to a server. A token matches a request with its answer. The shell chooses the tokens, and
/// each must be unique.
public enum ReplicaInput: Sendable {
    /// Time has passed. The shell must send this at `nextDeadline`, and at least every `longestTick`.
    case tick
    case message(Message)
    /// The storage has made the batch durable.
    case persisted(batch: UInt64)
    case entriesFetched(peer: NodeID, from: LogIndex, entries: [Entry])
    case snapshotChunkRead(
        peer: NodeID, meta: SnapshotMeta, offset: UInt64, data: [UInt8]?, checksum: UInt32, isLast: Bool)
    case snapshotChunkStored(meta: SnapshotMeta, nextOffset: UInt64, from: NodeID)
    /// A received snapshot is complete and durable and has replaced the log. `registry` is nil when the snapshot could
    /// not be used.
    indirect case snapshotLoaded(meta: SnapshotMeta, registry: Registry?, from: NodeID)
    /// The snapshot that `.takeSnapshot` requested is durable; nil when writing it failed.
    case snapshotWritten(SnapshotMeta?)
    case peerUnreachable(NodeID)
    /// Nothing listens at the peer's address any more.
    case peerEnded(NodeID)
    case diskFull(Bool)

    /// Replicate a command. The answer is `.answer`, or `.refuse` when this server is not the leader.
    case propose(token: UInt64, envelope: LogEnvelope)
    /// Like `propose`, if the condition holds after all entries of the leader's log. Otherwise the refusal is
    /// `forbidden`.
    indirect case proposeIf(any ProposalCondition, token: UInt64, envelope: LogEnvelope)
    /// Answered by `.readable` once this server's registry contains everything that was acknowledged before the request.
    case read(token: UInt64)
    case renewSession(token: UInt64, id: String)
    /// These agents have a valid lease at some server. The servers tell the leader.
    /// `areHeard` is false for agents that only get time to find another server.
    case leasesHeld(names: [String], areHeard: Bool = true)
    /// A reload has changed these two of `ReplicaSettings`.
    case tuneSnapshots(threshold: Int, trailingLogs: Int)
    /// Add a server to the cluster. It becomes a learner first. When it has caught up, a joint change promotes it and
    /// removes its older incarnation with the same name.
    case join(token: UInt64, Member)
    case changeMembership(token: UInt64, MembershipChange)
    case transferLeadership(token: UInt64, to: NodeID?)
    /// Write a snapshot now, regardless of the thresholds.
    case snapshotNow
    /// Like `snapshotNow`, even if nothing was applied since the last snapshot, because that snapshot's file may be
    /// damaged.
    case rewriteSnapshot
    /// Like `snapshotNow`, and the entries up to this index are not kept for slow followers.
    case dropLog(through: LogIndex)
}

/// An instruction to the shell, which must follow the directives in the given order. Large, rare cases are indirect, so that
/// all others are cheap to copy.
public enum ReplicaDirective: Sendable {
    case persist(PersistBatch)
    case send(Message)
    case fetchEntries(peer: NodeID, from: LogIndex, to: LogIndex, maxBytes: Int)
    indirect case readSnapshotChunk(peer: NodeID, meta: SnapshotMeta, offset: UInt64, maxBytes: Int)
    indirect case storeSnapshotChunk(Message.SnapshotChunk, from: NodeID)
    indirect case installSnapshot(SnapshotMeta, from: NodeID)
    /// Write this immutable state to a snapshot file while other writes continue.
    indirect case takeSnapshot(SnapshotRequest)
    /// Entries up to this index are no longer needed on disk.
    case compact(through: LogIndex)

    case answer(token: UInt64, LogResult)
    /// Like `answer`. Building this result takes too long for the thread that sends the heartbeats.
    case buildAnswer(token: UInt64, DeferredResult)
    /// If `mayApply` is true, the command may be in the log and may still take effect. A retry must then use the same
    /// sequence number.
    case refuse(token: UInt64, RefusalReason, mayApply: Bool)
    case readable(tokens: [UInt64])
    case readRefused(tokens: [UInt64], RefusalReason)
    case sessionRenewed(token: UInt64, found: Bool)
    /// A nil reason means success.
    case administered(token: UInt64, RefusalReason?)

    /// Add these changes to the journal, in this order. The states and snapshots that contain them follow later.
    case journal([LoggedChanges])
    /// The registry has changed. Publish it and wake the watchers.
    case publish(touched: [Touch], everything: Bool)
    case leadership(leader: NodeID?, term: Term, isLeader: Bool)
    case trace(TraceEvent)
    /// This server must stop: its state differs from that of its peers, or it does not know a command in the log.
    case halt(String)
}

/// The content of a snapshot that is to be written.
public struct SnapshotRequest: Sendable {
    public var registry: Registry
    public var index: LogIndex
    public var term: Term
    public var configuration: Configuration
    public var configurationIndex: LogIndex
}
