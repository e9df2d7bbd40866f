import DequeModule
import Units

/// One server's part in Raft as a value: inputs go in, directives come out, and there are no other effects.
/// `docs/internals/raft-contract.md` says what must be durable before which message is sent, what may overlap, and where this
/// implementation differs from the dissertation.
///
/// The shell calls `step` for every event, then `flush` once, and then follows the directives in order.
public struct RaftNode: Sendable {
    public enum Role: Sendable, Equatable { case follower, preCandidate, candidate, leader }

    enum State: Sendable {
        case follower(FollowerState)
        case preCandidate(CandidateState)
        case candidate(CandidateState)
        case leader(LeaderState)
    }

    struct FollowerState: Sendable {
        /// Reads that wait for the next request to the leader, and the request that is under way.
        var waitingReads: [UInt64] = []
        var askedReads: AskedReads?
    }

    struct AskedReads: Sendable {
        var context: UInt64
        var tokens: [UInt64]
        var sentAt: Instant
        /// How long to wait for the response before the request is repeated.
        var timeLimit: Nanoseconds
    }

    struct CandidateState: Sendable {
        var votes: [(voter: NodeID, granted: Bool)] = []
        /// The leader requested this election (leadership transfer).
        var isTransfer = false
        /// This server's own vote counts once this batch is durable.
        var ownVoteBatch: UInt64?
    }

    public let id: NodeID
    public let settings: RaftSettings
    var random: SplitMix64
    var hardState: HardState
    var log: Log
    var configurations: ConfigurationHistory
    var state: State = .follower(FollowerState())
    public internal(set) var leader: NodeID?
    public internal(set) var commitIndex: LogIndex
    /// The last entry that the state machine has reported as applied.
    public internal(set) var appliedIndex: LogIndex
    /// The last entry that the state machine was told to apply.
    var handedIndex: LogIndex
    var isFetchingToApply = false
    /// The last entry that was on the disk at the start.
    let lastRestored: LogIndex
    /// The last entry that was known to be committed before the start. Only a leader's word lets this server apply it.
    let restoredCommit: LogIndex
    /// The newest snapshot on this server's disk.
    var snapshot: SnapshotMeta?
    /// The snapshot that is being loaded. Appends wait until it is finished.
    var installing: SnapshotMeta?
    /// Set while this server is in quarantine: the highest index that its disk once held, as far as it knows.
    public internal(set) var quarantinedUntil: LogIndex?
    /// The term and the commit index of the leader's first message that showed that it knows about the quarantine.
    var healing: (term: Term, commit: LogIndex)?
    var isDiskFull = false
    /// While this is set, the state of this server may be from a lost past.
    public internal(set) var conflict: LogConflict?
    /// The leaders that have contradicted this server since its last commit.
    var rivals: [NodeID] = []

    // Durability: the content of the next batch, the batches on their way to disk, and the messages that wait for them.
    var pending = PendingBatch()
    var nextBatch: UInt64 = 1
    var batches: Deque<InflightBatch> = []
    var durableIndex: LogIndex
    var held: [HeldMessage] = []

    var electionDeadline: Instant
    /// The elections in which this server has voted since it last knew a leader.
    var failedElections: Int = 0
    public internal(set) var lastLeaderContact: Instant
    /// From then until `lastLeaderContact`, this server was never without a leader for long.
    var contactSince: Instant?
    var tickedAt: Instant
    /// The last moment of which this server has all commits, as far as a leader has told. A follower can hear its leader and
    /// still fall behind, for example with a full disk. Not kept up while this server leads.
    var committedAt: Instant
    /// The last `committedAt` for which this server has also applied the commits.
    public private(set) var caughtUpAt: Instant
    /// The oldest commit index of a leader that this server has not reached, and when it has heard of it.
    var awaitedCommit: (index: LogIndex, heard: Instant)?
    var nextContext: UInt64
    /// The directives of the current call.
    var out: [Directive] = []

    /// - Parameter seed: for the random election timeouts. Use a different seed at each start, so that servers do not
    ///   time out together.
    public init(id: NodeID, settings: RaftSettings, restored: RestoredState, seed: UInt64, now: Instant) {
        invariant(settings.complaint == nil, settings.complaint ?? "")
        self.id = id
        self.settings = settings
        self.random = SplitMix64(seed: seed)
        self.hardState = restored.hardState
        self.log = Log(restored: restored)
        self.configurations = ConfigurationHistory(restored: restored)
        self.snapshot = restored.snapshot
        let snapshotIndex = restored.snapshot?.index ?? .zero
        invariant(
            snapshotIndex.next >= restored.firstIndex && snapshotIndex <= restored.lastIndex,
            "snapshot at \(snapshotIndex), log from \(restored.firstIndex) to \(restored.lastIndex)")
        self.commitIndex = snapshotIndex
        self.appliedIndex = snapshotIndex
        self.handedIndex = snapshotIndex
        self.durableIndex = restored.lastIndex
        self.lastRestored = restored.lastIndex
        self.restoredCommit = restored.quarantinedUntil == nil ? min(restored.commitHint, restored.lastIndex) : .zero
        self.quarantinedUntil = restored.quarantinedUntil
        (self.committedAt, self.caughtUpAt) = (now, now)
        (self.electionDeadline, self.tickedAt) = (now, now)
        self.lastLeaderContact = now
        self.nextContext = 0
        self.nextContext = self.random.next() >> 1
        self.electionDeadline = now + self.randomElectionTimeout()
    }

    // MARK: - Public state

    public var role: Role {
        switch self.state {
        case .follower: .follower
        case .preCandidate: .preCandidate
        case .candidate: .candidate
        case .leader: .leader
        }
    }
    public var term: Term { self.hardState.term }
    public var vote: NodeID? { self.hardState.vote }
    public var lastIndex: LogIndex { self.log.lastIndex }
    public var lastTerm: Term { self.log.lastTerm }
    public var firstIndex: LogIndex { self.log.firstIndex }
    /// Everything up to this index is on this server's disk.
    public var persistedIndex: LogIndex { self.durableIndex }
    /// The newest configuration in the log. It is in effect whether it is committed or not.
    public var configuration: Configuration { self.configurations.current.configuration }
    public var configurationIndex: LogIndex { self.configurations.current.index }
    public var isQuarantined: Bool { self.quarantinedUntil != nil }
    public var uncommittedBytes: Int {
        if case .leader(let leader) = self.state { leader.uncommittedBytes } else { 0 }
    }
    /// The leader's view of every other member, sorted by id; empty for other roles.
    public var progress: [(id: NodeID, progress: Progress)] {
        if case .leader(let leader) = self.state { leader.peers } else { [] }
    }
    public func matchIndex(of peer: NodeID) -> LogIndex? {
        guard case .leader(let leader) = self.state, let position = leader.position(of: peer) else { return nil }
        return leader.peers[position].progress.matchIndex
    }
    public func lastContact(with peer: NodeID) -> Instant? {
        guard case .leader(let leader) = self.state, let position = leader.position(of: peer) else { return nil }
        return leader.peers[position].progress.lastContact
    }
    /// True when this learner could be promoted now.
    public func isCaughtUp(_ peer: NodeID) -> Bool {
        guard let progress = self.progress(of: peer), !progress.isQuarantined else { return false }
        return progress.state == .replicate
            && self.commitIndex.distance(from: progress.matchIndex) <= self.settings.promotionLagMax
    }
    /// Copies the progress with its whole window, so do not use it on the hot path.
    public func progress(of peer: NodeID) -> Progress? {
        guard case .leader(let leader) = self.state, let position = leader.position(of: peer) else { return nil }
        return leader.peers[position].progress
    }
    /// True when this leader has committed an entry of its own term. Only then does it know what is committed.
    public var hasCommittedInTerm: Bool {
        if case .leader(let leader) = self.state { self.commitIndex >= leader.firstOwnIndex } else { false }
    }
    /// The configuration in effect at an index, and its own log index.
    public func configuration(at index: LogIndex) -> (Configuration, LogIndex) {
        let entry = self.configurations.at(index)
        return (entry.configuration, entry.index)
    }

    /// The entries that the state machine has not applied. Nil if some of them are only on disk.
    public func entries(after applied: LogIndex) -> [Entry]? {
        guard applied == self.log.lastIndex || self.log.isCached(applied.next) else { return nil }
        return self.log.entries(from: applied.next, through: self.log.lastIndex, maxCount: .max, maxBytes: .max)
    }

    /// The time at which the next tick is needed.
    public var nextDeadline: Instant {
        if self.hasEntriesToApply { return .start }
        let deadline =
            switch self.state {
            case .leader(let leader): leader.nextHeartbeat
            case .follower, .preCandidate, .candidate: self.electionDeadline
            }
        return min(deadline, self.nextReadDeadline ?? deadline)
    }

    // MARK: - Inputs

    public mutating func step(_ input: Input, at now: Instant, into directives: inout [Directive]) {
        let before: (term: Term, commit: LogIndex) = (self.term, self.commitIndex)
        switch input {
        case .tick: self.tick(at: now)
        case .message(let message): self.receive(message, at: now)
        case .propose(let token, let payloads): self.propose(payloads, token: token)
        case .readIndex(let token): self.readIndex(token: token, at: now)
        case .persisted(let batch): self.persisted(batch, at: now)
        case .applied(let index):
            invariant(index <= self.handedIndex, "applied \(index), handed out up to \(self.handedIndex)")
            self.appliedIndex = max(self.appliedIndex, index)
        case .entriesFetched(let peer, let from, let entries): self.fetched(entries, from: from, for: peer, at: now)
        case .snapshotChunkRead(let peer, let meta, let offset, let data, let checksum, let isLast):
            self.chunkRead(for: peer, meta, offset: offset, data: data, checksum: checksum, isLast: isLast, at: now)
        case .snapshotChunkStored(let meta, let nextOffset, let from):
            self.chunkStored(meta, nextOffset: nextOffset, from: from, at: now)
        case .snapshotInstalled(let meta, let succeeded, let from):
            self.snapshotInstalled(meta, succeeded: succeeded, from: from, at: now)
        case .snapshotTaken(let meta, let compactedTo): self.snapshotTaken(meta, compactedTo: compactedTo)
        case .changeMembership(let token, let change): self.changeMembership(change, token: token, at: now)
        case .transferLeadership(let token, let to): self.transferLeadership(to: to, token: token, at: now)
        case .peerUnreachable(let peer): self.peerUnreachable(peer)
        case .peerEnded(let peer): self.peerEnded(peer, at: now)
        case .diskFull(let full): self.diskFull(full, at: now)
        }
        invariant(self.term >= before.term, "term \(self.term) after \(before.term)")
        invariant(self.commitIndex >= before.commit, "commit \(self.commitIndex) after \(before.commit)")
        self.handOut(into: &directives)
    }

    /// Emits the result of the preceding steps: appends first, because the leader writes to disk while they travel;
    /// then the batch to persist; then the entries to apply.
    public mutating func flush(at now: Instant, into directives: inout [Directive]) {
        if case .leader = self.state { self.replicate(at: now) }
        self.emitBatch(at: now)
        self.emitApply()
        self.endConflictIfContinued()
        if case .leader = self.state { self.stepDownIfRemoved(at: now) }
        if self.handedIndex >= self.commitIndex { self.caughtUpAt = self.committedAt }
        self.log.trimCache(
            limit: self.settings.cachedBytes.rawValue, count: self.settings.cachedEntriesMax,
            needed: min(self.handedIndex, self.durableIndex, self.commitIndex))
        self.checkAfterFlush()
        self.handOut(into: &directives)
    }

    private mutating func handOut(into directives: inout [Directive]) {
        if self.out.isEmpty { return }
        directives += self.out
        self.out.removeAll(keepingCapacity: true)
    }

    private mutating func tick(at now: Instant) {
        self.tickedAt = now
        switch self.state {
        case .leader: self.leaderTick(at: now)
        case .follower, .preCandidate, .candidate:
            self.retryReads(at: now)
            // A server that has applied its log should win, because it can take writes at once.
            let delay: Nanoseconds = self.isReplaying ? self.settings.electionTimeoutMax : .zero
            if now >= self.electionDeadline + delay { self.campaign(at: now) }
        }
    }

    mutating func trace(_ event: TraceEvent) { self.out.append(.trace(event)) }

    mutating func randomElectionTimeout() -> Nanoseconds {
        self.random.duration(from: self.settings.electionTimeoutMin, to: self.settings.electionTimeoutMax)
    }

    // MARK: - Apply

    /// True if the next flush would apply or fetch entries, even without an input.
    public var hasEntriesToApply: Bool {
        self.installing == nil && self.handedIndex < self.commitIndex && !self.isFetchingToApply
    }

    /// True while committed entries of the log that the start has found are not applied.
    var isReplaying: Bool { self.handedIndex < min(self.commitIndex, self.lastRestored) }

    private mutating func emitApply() {
        guard self.hasEntriesToApply else { return }
        let from = self.handedIndex.next
        guard self.log.isCached(from) else {
            invariant(from >= self.log.firstIndex, "apply \(from), log from \(self.log.firstIndex)")
            self.isFetchingToApply = true
            // Read from disk only below the cache. The cache has what a newer leader rewrote; the disk may still have
            // the old entries.
            self.out.append(
                .fetchEntries(
                    peer: self.id, from: from, to: min(self.commitIndex, self.log.cacheFirst.previous),
                    maxBytes: self.settings.replayBytes.rawValue))
            return
        }
        // Later entries are applied at once. A slow follower then takes no more of them than it can apply.
        let most: Int = from <= self.lastRestored ? self.settings.replayBytes.rawValue : .max
        self.handToApply(self.log.entries(from: from, through: self.commitIndex, maxCount: .max, maxBytes: most))
    }

    mutating func handToApply(_ entries: [Entry]) {
        guard let last = entries.last, entries[0].index == self.handedIndex.next else { return }
        invariant(last.index <= self.commitIndex, "apply \(last.index) beyond commit \(self.commitIndex)")
        invariant(
            self.log.term(at: last.index) ?? last.term == last.term,
            "apply \(last.index) of term \(last.term), the log has \(String(describing: self.log.term(at: last.index)))"
        )
        self.handedIndex = last.index
        self.out.append(.apply(entries))
    }
}

/// All configurations that may still take effect: that of the snapshot, and those after it in the log.
struct ConfigurationHistory: Sendable {
    struct Item: Sendable {
        var index: LogIndex
        var configuration: Configuration
    }

    /// The configurations, oldest first. The list is never empty.
    private var items: [Item]

    init(restored: RestoredState) {
        self.items = [
            Item(
                index: restored.snapshot?.configurationIndex ?? .zero,
                configuration: restored.snapshot?.configuration ?? .empty)
        ]
        for (index, configuration) in restored.configurations where index > self.items[0].index {
            self.items.append(Item(index: index, configuration: configuration))
        }
    }

    var current: Item { self.items[self.items.count - 1] }

    func at(_ index: LogIndex) -> Item { self.items.last { $0.index <= index } ?? self.items[0] }

    mutating func append(_ configuration: Configuration, at index: LogIndex) {
        invariant(index > self.current.index, "configuration at \(index) after \(self.current.index)")
        self.items.append(Item(index: index, configuration: configuration))
    }

    /// Returns true when this removed a configuration.
    mutating func truncate(from index: LogIndex) -> Bool {
        let before = self.items.count
        while self.items.count > 1, self.current.index >= index { self.items.removeLast() }
        return self.items.count < before
    }

    mutating func forget(before index: LogIndex) {
        while self.items.count > 1, self.items[1].index <= index { self.items.removeFirst() }
    }

    mutating func reset(to meta: SnapshotMeta) {
        self.items = [Item(index: meta.configurationIndex, configuration: meta.configuration)]
    }
}
