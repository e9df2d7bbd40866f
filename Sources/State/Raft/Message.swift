import Units

/// A message between two servers. `term` is the sender's term. In a pre-vote, it is the term in which the sender would
/// campaign.
public struct Message: Sendable, Equatable {
    public var from: NodeID
    public var to: NodeID
    public var term: Term
    public var body: Body

    public init(from: NodeID, to: NodeID, term: Term, body: Body) {
        self.from = from
        self.to = to
        self.term = term
        self.body = body
    }

    public enum Body: Sendable, Equatable {
        /// `pre`: only asks whether the vote would be granted and changes no state (dissertation §9.6). `transfer`: the
        /// leader requested this campaign, so voters ignore their lease (dissertation §3.10).
        case voteRequest(lastIndex: LogIndex, lastTerm: Term, pre: Bool, transfer: Bool)
        case voteResponse(granted: Bool, pre: Bool)
        case append(Append)
        case appendResponse(AppendResponse)
        case snapshotChunk(SnapshotChunk)
        case snapshotResponse(SnapshotResponse)
        /// Start an election immediately, without waiting for the timeout (dissertation §3.10).
        case timeoutNow
        /// A follower requests one read index for all its waiting reads. `context` only matches the response to the
        /// request; it confirms nothing.
        /// `confirms`: the sender follows the receiver in this term and is not in quarantine, so the request itself
        /// counts as a confirmation of the leader.
        case readIndexRequest(context: UInt64, confirms: Bool)
        case readIndexResponse(context: UInt64, index: LogIndex, refused: Bool)
    }

    /// Replicates entries. Without entries, it is a heartbeat.
    public struct Append: Sendable, Equatable {
        public var previousIndex: LogIndex
        public var previousTerm: Term
        public var entries: [Entry]
        /// The leader's commit index. On receipt, a follower commits up to `previousIndex + entries.count` at most.
        public var commit: LogIndex
        /// The newest read position that the leader wants to have confirmed. The leader issues these numbers; they rise
        /// within its term.
        public var readPosition: UInt64
        /// Counts the leader's messages to this follower. The response repeats it, so the leader can tell late
        /// responses from new ones.
        public var sequence: UInt64
        /// The leader knows that the receiver is in quarantine. It ignores everything that the receiver acknowledged before.
        public var knowsQuarantine: Bool

        public init(
            previousIndex: LogIndex, previousTerm: Term, entries: [Entry], commit: LogIndex, readPosition: UInt64,
            sequence: UInt64, knowsQuarantine: Bool = false
        ) {
            self.previousIndex = previousIndex
            self.previousTerm = previousTerm
            self.entries = entries
            self.commit = commit
            self.readPosition = readPosition
            self.sequence = sequence
            self.knowsQuarantine = knowsQuarantine
        }
    }

    public struct AppendResponse: Sendable, Equatable {
        public var rejected: Bool
        /// When accepted: the sender's log equals the leader's up to this index and is durable.
        public var matchIndex: LogIndex
        /// When rejected: the index that the leader should try next, and the follower's term there.
        public var hintIndex: LogIndex
        public var hintTerm: Term
        /// The highest read position that the follower has seen in this term.
        public var readPosition: UInt64
        public var sequence: UInt64
        /// The last entry that the follower has applied.
        public var applied: LogIndex
        /// The sender's disk may have lost acknowledged entries. It counts towards no quorum until it has caught up.
        public var quarantined: Bool
        /// The sender still applies the log that its start has found, and answers no client.
        public var replaying: Bool

        public init(
            rejected: Bool, matchIndex: LogIndex, hintIndex: LogIndex, hintTerm: Term, readPosition: UInt64,
            sequence: UInt64, applied: LogIndex, quarantined: Bool, replaying: Bool = false
        ) {
            self.rejected = rejected
            self.matchIndex = matchIndex
            self.hintIndex = hintIndex
            self.hintTerm = hintTerm
            self.readPosition = readPosition
            self.sequence = sequence
            self.applied = applied
            self.quarantined = quarantined
            self.replaying = replaying
        }
    }

    /// A chunk of a snapshot file. The response names the next offset that the receiver needs, so an interrupted
    /// transfer resumes.
    public struct SnapshotChunk: Sendable, Equatable {
        public var meta: SnapshotMeta
        public var offset: UInt64
        public var data: [UInt8]
        /// CRC-32C of `data`.
        public var checksum: UInt32
        public var isLast: Bool

        public init(meta: SnapshotMeta, offset: UInt64, data: [UInt8], checksum: UInt32, isLast: Bool) {
            self.meta = meta
            self.offset = offset
            self.data = data
            self.checksum = checksum
            self.isLast = isLast
        }
    }

    public struct SnapshotResponse: Sendable, Equatable {
        public var snapshotIndex: LogIndex
        public var nextOffset: UInt64
        public var installed: Bool
        /// The receiver could not use the file because its checksum was wrong. The leader must start again with a new snapshot.
        public var refused: Bool

        public init(snapshotIndex: LogIndex, nextOffset: UInt64, installed: Bool, refused: Bool) {
            self.snapshotIndex = snapshotIndex
            self.nextOffset = nextOffset
            self.installed = installed
            self.refused = refused
        }
    }
}
