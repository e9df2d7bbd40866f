import Units

/// Everything that can happen to a node. A node learns about the outside world only through these inputs, each with the
/// time at which it happened.
public enum Input: Sendable, Equatable {
    /// Time has passed; `step` receives the time as `now`. The shell must send this at `nextDeadline`, and at least every
    /// 50 ms.
    case tick
    case message(Message)
    /// Append these payloads if this node is the leader. The answer is `.proposed` or `.proposalRefused` with the same token.
    case propose(token: UInt64, payloads: [[UInt8]])
    /// Request a read index. The answer is `.readReady` or `.readRefused` with the same token. A follower combines
    /// several requests into one message to the leader.
    case readIndex(token: UInt64)
    /// The storage has made the batch durable. Batches must finish in order.
    case persisted(batch: UInt64)
    /// The state machine has applied all entries up to this index.
    case applied(LogIndex)
    /// The entries that `.fetchEntries` requested; empty when they are no longer in the log.
    case entriesFetched(peer: NodeID, from: LogIndex, entries: [Entry])
    /// The chunk of the snapshot file that `.readSnapshotChunk` requested. `data` is nil when the file is gone or damaged.
    case snapshotChunkRead(
        peer: NodeID, meta: SnapshotMeta, offset: UInt64, data: [UInt8]?, checksum: UInt32, isLast: Bool)
    /// A received chunk has been stored; the file now has `nextOffset` bytes.
    case snapshotChunkStored(meta: SnapshotMeta, nextOffset: UInt64, from: NodeID)
    /// `.installSnapshot` has finished. `succeeded` is true when the file was complete and the state was loaded.
    case snapshotInstalled(meta: SnapshotMeta, succeeded: Bool, from: NodeID)
    /// This node has written a snapshot of its own, and the log up to `compactedTo` has been deleted from disk.
    case snapshotTaken(meta: SnapshotMeta, compactedTo: LogIndex)
    /// Change the configuration if this node is the leader. The answer has the same token.
    case changeMembership(token: UInt64, MembershipChange)
    /// Transfer leadership to this voter, or to the most up-to-date voter when nil.
    case transferLeadership(token: UInt64, to: NodeID?)
    /// The connection to a peer was lost or restored. This only lets the leader probe sooner; it affects no decision.
    case peerUnreachable(NodeID)
    /// A peer's connection was lost, and now nothing listens at its address: its process has ended. A follower of this
    /// peer starts an election soon, without waiting for its timeout.
    case peerEnded(NodeID)
    /// This node's disk is full (true) or has free space again (false). A node with a full disk neither leads nor
    /// accepts entries.
    case diskFull(Bool)
}

/// One change of the configuration. It may affect any number of servers. A change of voters goes through a joint configuration.
public struct MembershipChange: Sendable, Equatable {
    public var addLearners: [Member] = []
    /// Learners that become voters. The change is refused while one of them has not caught up with the log.
    public var promote: [NodeID] = []
    public var remove: [NodeID] = []
    /// Members that get a new address; voters and learners stay the same.
    public var readdress: [Member] = []

    public init(
        addLearners: [Member] = [], promote: [NodeID] = [], remove: [NodeID] = [], readdress: [Member] = []
    ) {
        self.addLearners = addLearners
        self.promote = promote
        self.remove = remove
        self.readdress = readdress
    }
}

/// What the shell must do. It must follow the directives in the given order. See `docs/internals/raft-contract.md`.
public enum Directive: Sendable, Equatable {
    /// Make the batch durable in one transaction, in the order of the batches, then send the input `.persisted(batch)`.
    /// The node holds back all messages that depend on the batch until then.
    case persist(PersistBatch)
    case send(Message)
    /// Apply these entries in order, then send the input `.applied`.
    case apply([Entry])
    case fetchEntries(peer: NodeID, from: LogIndex, to: LogIndex, maxBytes: Int)
    case readSnapshotChunk(peer: NodeID, meta: SnapshotMeta, offset: UInt64, maxBytes: Int)
    case storeSnapshotChunk(Message.SnapshotChunk, from: NodeID)
    /// Verify the received file, load the state from it and replace the log durably. Then send the input `.snapshotInstalled`.
    case installSnapshot(SnapshotMeta, from: NodeID)
    /// The payloads of a proposal are in the log, starting at index `first`, with this term.
    case proposed(token: UInt64, first: LogIndex, term: Term)
    case proposalRefused(token: UInt64, RefusalReason)
    /// The caller may answer these linearizable reads from any state at `index` or later.
    case readReady(tokens: [UInt64], index: LogIndex)
    case readRefused(tokens: [UInt64], RefusalReason)
    case membershipChanged(token: UInt64)
    case membershipRefused(token: UInt64, RefusalReason)
    case transferDone(token: UInt64)
    case transferRefused(token: UInt64, RefusalReason)
    case trace(TraceEvent)
}

public struct PersistBatch: Sendable, Equatable {
    /// The id increases by one with each batch.
    public var id: UInt64
    /// Before writing, delete all entries from this index on. It is always above the commit index.
    public var truncateFrom: LogIndex?
    public var entries: [Entry]
    /// Nil when neither term nor vote has changed.
    public var hardState: HardState?
    /// The commit index when the batch was created. It is only a hint, so it never causes a sync of its own.
    public var commitHint: LogIndex

    public init(id: UInt64, truncateFrom: LogIndex?, entries: [Entry], hardState: HardState?, commitHint: LogIndex) {
        self.id = id
        self.truncateFrom = truncateFrom
        self.entries = entries
        self.hardState = hardState
        self.commitHint = commitHint
    }
}

public enum RefusalReason: Sendable, Equatable {
    /// The id is that of the leader, when known, so that the caller can turn to it.
    case notLeader(NodeID?)
    case lostLeadership
    /// The log has too many uncommitted bytes.
    case overloaded
    case diskFull
    case quarantined
    case membershipChangeInProgress
    /// The leader has not yet committed an entry of its own term. Changing members before that is unsafe (the bug in
    /// dissertation §4.1 and its later correction).
    case termNotCommitted
    case invalid(String)
    /// The sender may not write this. Only the layer above Raft says so.
    case forbidden(String)
    /// A restore holds writes back. Only the layer above Raft says so.
    case restoring
    case timedOut
}

/// Events as values. Shells turn them into logs, metrics and simulator traces.
public enum TraceEvent: Sendable, Equatable {
    case becameFollower(term: Term, leader: NodeID?)
    case becamePreCandidate(term: Term)
    case becameCandidate(term: Term)
    case becameLeader(term: Term)
    case leaderChanged(NodeID?, term: Term)
    case configurationAppended(Configuration, at: LogIndex)
    case configurationCommitted(Configuration, at: LogIndex)
    case configurationRolledBack(Configuration, at: LogIndex)
    /// The leader has stepped down, because it has no contact with a quorum.
    case lostQuorum(term: Term)
    case steppedDown(term: Term, reason: String)
    case quarantineLifted(at: LogIndex)
    /// A follower lacks entries that it has acknowledged to this leader, and is not in quarantine.
    case entriesLost(peer: NodeID, acknowledged: LogIndex)
    /// The leader lacks at least these entries, which this server has committed. Its message was ignored.
    case contradicted(by: NodeID, committed: ClosedRange<LogIndex>)
    case snapshotSendStarted(peer: NodeID, index: LogIndex)
    case snapshotInstalled(index: LogIndex)
    case ignored(String)
}
