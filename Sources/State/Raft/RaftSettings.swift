import Units

/// The tuning parameters of the algorithm. `complaint` validates them.
public struct RaftSettings: Sendable, Equatable {
    public var heartbeatInterval: Nanoseconds = .milliseconds(100)
    /// Election timeouts are random values in `electionTimeoutMin ..< electionTimeoutMax`.
    public var electionTimeoutMin: Nanoseconds = .milliseconds(1000)
    public var electionTimeoutMax: Nanoseconds = .milliseconds(2000)
    /// After an election without a winner, or when the leader's process has ended, the next election starts after a random
    /// delay in this range.
    public var splitVoteRetryMin: Nanoseconds = .milliseconds(50)
    public var splitVoteRetryMax: Nanoseconds = .milliseconds(300)
    public var inflightMessagesMax: Int = 64
    public var inflightBytes: ByteCount = .mebibytes(8)
    public var appendBytes: ByteCount = .mebibytes(1)
    public var appendEntriesMax: Int = 1024
    /// One flush applies at most this much of the log that a start has found, or one entry. A long log would otherwise keep a
    /// leader from its heartbeats.
    public var replayBytes: ByteCount = .kibibytes(512)
    public var uncommittedBytes: ByteCount = .mebibytes(64)
    public var snapshotChunkBytes: ByteCount = .kibibytes(512)
    /// The size of the cache for recent entries. Followers that need older entries get them from disk.
    public var cachedBytes: ByteCount = .mebibytes(16)
    /// The size of the cache in entries. Small entries would otherwise stay for so long that each new one needs fresh
    /// memory.
    public var cachedEntriesMax: Int = 8192
    /// When a disk write takes longer than this, a leader hands over to a faster voter, and other servers start no elections.
    public var storageStallMax: Nanoseconds = .milliseconds(1500)
    /// The largest number of entries that a learner may lag behind to be promoted.
    public var promotionLagMax: Int = 1024
    public var readsPendingMax: Int = 65_536
    /// A candidate that may have missed elections skips fewer terms than this. With 0, terms have no gaps.
    public var termGapMax: UInt64 = 1 << 20

    public init() {}

    /// The first invalid setting, with its name; nil when all settings are valid.
    public var complaint: String? {
        if self.heartbeatInterval == .zero { return "heartbeatInterval must be positive" }
        if self.electionTimeoutMin <= self.heartbeatInterval {
            return "electionTimeoutMin must exceed heartbeatInterval"
        }
        if self.electionTimeoutMax <= self.electionTimeoutMin {
            return "electionTimeoutMax must exceed electionTimeoutMin"
        }
        if self.splitVoteRetryMax <= self.splitVoteRetryMin { return "splitVoteRetryMax must exceed splitVoteRetryMin" }
        if self.inflightMessagesMax < 1 { return "inflightMessagesMax must be at least 1" }
        if self.appendEntriesMax < 1 { return "appendEntriesMax must be at least 1" }
        return nil
    }
}

/// The state that a node finds on its disk when it starts.
public struct RestoredState: Sendable {
    public var hardState: HardState
    /// The snapshot from which the state machine was loaded; nil when there is none.
    public var snapshot: SnapshotMeta?
    /// The entries on disk, without gaps, described by runs of equal terms.
    public var firstIndex: LogIndex
    public var lastIndex: LogIndex
    public var termRuns: [TermRun]
    /// The term of the entry just before `firstIndex`; zero when `firstIndex` is 1.
    public var termBeforeFirst: Term
    /// The configurations in the log after the snapshot's, with their indexes, oldest first.
    public var configurations: [(index: LogIndex, configuration: Configuration)]
    /// The newest entries of the log, without gaps, up to `lastIndex`. They fill the cache.
    public var tail: [Entry]
    public var commitHint: LogIndex
    /// Set when the disk holds less than it once acknowledged: the highest index that it held. This server may not vote
    /// until it has caught up.
    public var quarantinedUntil: LogIndex?

    public var lastTerm: Term { self.termRuns.last?.term ?? self.termBeforeFirst }
    /// Nil if neither the log nor the snapshot has one.
    public var newestConfiguration: Configuration? {
        self.configurations.last?.configuration ?? self.snapshot?.configuration
    }

    /// The servers whose removal the log shows as committed.
    public var formerMembers: [NodeID] {
        let all: [(index: LogIndex, configuration: Configuration)] =
            [(.zero, self.snapshot?.configuration ?? .empty)] + self.configurations
        let committed: Int = all.lastIndex { $0.index <= self.commitHint } ?? 0
        return all[..<committed].flatMap(\.configuration.allMembers).map(\.id).filter { id in
            !all[committed...].contains { $0.configuration.contains(id) }
        }
    }

    public struct TermRun: Sendable, Equatable {
        public var first: LogIndex
        public var term: Term
        public init(first: LogIndex, term: Term) {
            self.first = first
            self.term = term
        }
    }

    public init() {
        self.hardState = HardState()
        self.snapshot = nil
        self.firstIndex = LogIndex(1)
        self.lastIndex = .zero
        self.termRuns = []
        self.termBeforeFirst = .zero
        self.configurations = []
        self.tail = []
        self.commitHint = .zero
        self.quarantinedUntil = nil
    }
}
