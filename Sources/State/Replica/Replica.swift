import DequeModule
import Protocol
import Raft
import Registry
import Units

/// One server's protocol state as a single value: consensus, the replicated registry, and the leader's own decisions.
///
/// The shell calls `step` for every event, then `flush` once, and then follows the directives in order. The shell
/// decides nothing. The simulator is another shell, so it tests exactly this code.
public struct Replica: Sendable {
    public let id: NodeID
    public private(set) var settings: ReplicaSettings
    public var raft: RaftNode
    public var registry: Registry
    /// The index of the newest durable snapshot; zero when there is none.
    public var snapshotIndex: LogIndex
    public var readiness = Readiness.unknown

    public var proposals = Deque<PendingProposal>()
    /// The envelope of the proposal that Raft is handling right now.
    public var proposing: LogEnvelope?
    public var foreseen: ForeseenState?
    public var costly = CostlyProposals()
    public var reads = Deque<PendingRead>()
    public var snapshotInProgress = false
    /// True from `.rewriteSnapshot` until that snapshot begins.
    public var mustRewriteSnapshot: Bool = false
    /// A snapshot removes the entries up to here, whatever `trailingLogs` is.
    public var droppedThrough = LogIndex.zero
    /// The index from which the next attempt is allowed after a failed snapshot.
    public var snapshotRetryAt = LogIndex.zero
    /// The size of all payloads that were applied since the last snapshot began, and the size of that snapshot, in bytes.
    public var bytesSinceSnapshot: UInt64 = 0
    public var snapshotBytes: UInt64 = 0
    public var logSizes = LogSizes()
    /// When the last snapshot began or arrived. Before the first one, this is the start.
    public var snapshotAt: Instant
    /// The start of the time in which `snapshotIfQuiet` counts entries.
    public var quietMark: (applied: LogIndex, at: Instant) = (.zero, .start)
    public var duties: LeaderDuties?
    public var silentAgents: SilentAgents
    public var clock: LogClock
    /// Until this time of the log, no client agent counts as failed. Only a restore into new servers sets it.
    public var agentsDue: UInt64 = 0
    /// Session renewals that wait until a quorum has confirmed this server's leadership. The key is the token of that question.
    public var renewals: [UInt64: Renewal] = [:]
    /// The time of the latest call.
    public var calledAt: Instant
    public var touched: [Touch] = []
    public var everythingTouched = false
    public var changes: [LoggedChanges] = []
    public var appliedInStep = false
    public var knownLeader: NodeID?
    public var knownTerm = Term.zero
    public var wasLeader = false
    public var halted = false
    public var scratch: [Directive] = []
    public var nextInternalToken: UInt64 = 1 << 63

    public struct PendingProposal: Sendable {
        var index: LogIndex
        var term: Term
        var token: UInt64
        var envelope: LogEnvelope
    }

    public struct PendingRead: Sendable {
        var index: LogIndex
        var tokens: [UInt64]
    }

    public struct Renewal: Sendable {
        var token: UInt64
        var session: String
    }

    /// - Parameters:
    ///   - restored: the content of the log. `registry` was loaded from its snapshot, if it has one.
    ///   - seed: for the election timeouts. Use a different seed at each start.
    public init(
        id: NodeID, settings: ReplicaSettings, restored: RestoredState, registry: Registry, seed: UInt64, now: Instant
    ) {
        let snapshotIndex = restored.snapshot?.index ?? .zero
        invariant(
            registry.appliedIndex == snapshotIndex,
            "registry at \(registry.appliedIndex), snapshot at \(snapshotIndex)")
        self.id = id
        self.settings = settings
        self.registry = registry
        self.clock = LogClock(newest: registry.newestWallTime, at: now)
        (self.calledAt, self.snapshotAt) = (now, now)
        self.silentAgents = SilentAgents(limit: settings.reconnectTimeout, at: now)
        self.snapshotIndex = snapshotIndex
        self.snapshotBytes = restored.snapshot?.totalBytes ?? 0
        self.raft = RaftNode(id: id, settings: settings.raft, restored: restored, seed: seed, now: now)
    }

    public var isLeader: Bool { self.raft.role == .leader }

    /// True once this server has applied everything that a leader has confirmed as committed since this process
    /// started. From then on, it may answer stale reads, even without a leader.
    public var isReady: Bool { if case .ready = self.readiness { true } else { false } }

    /// Handles one event. `wallTime` is the wall clock in nanoseconds since 1970; a leader may use it to stamp entries.
    public mutating func step(
        _ input: ReplicaInput, at now: Instant, wallTime: UInt64, into directives: inout [ReplicaDirective]
    ) {
        if self.halted { return }
        self.noteTime(now)
        switch input {
        case .tick:
            self.raftStep(.tick, at: now, into: &directives)
            self.askWhatIsCommitted(at: now, into: &directives)
            self.countSilence(at: now)
            self.performDuties(at: now, wallTime: wallTime, into: &directives)
            if self.registry.rowCount >= self.settings.largeState { self.snapshotIfDue(into: &directives) }
            self.snapshotIfQuiet(at: now, into: &directives)
        case .message(let message):
            self.raftStep(.message(message), at: now, into: &directives)
        case .persisted(let batch):
            self.raftStep(.persisted(batch: batch), at: now, into: &directives)
        case .entriesFetched(let peer, let from, let entries):
            self.raftStep(.entriesFetched(peer: peer, from: from, entries: entries), at: now, into: &directives)
        case .snapshotChunkRead(let peer, let meta, let offset, let data, let checksum, let isLast):
            self.raftStep(
                .snapshotChunkRead(
                    peer: peer, meta: meta, offset: offset, data: data, checksum: checksum, isLast: isLast),
                at: now, into: &directives)
        case .snapshotChunkStored(let meta, let nextOffset, let from):
            self.raftStep(
                .snapshotChunkStored(meta: meta, nextOffset: nextOffset, from: from), at: now, into: &directives)
        case .snapshotLoaded(let meta, let registry, let from):
            self.snapshotLoaded(meta, registry: registry, from: from, at: now, into: &directives)
        case .snapshotWritten(let meta):
            self.snapshotWritten(meta, at: now, into: &directives)
        case .peerUnreachable(let peer):
            self.raftStep(.peerUnreachable(peer), at: now, into: &directives)
        case .peerEnded(let peer):
            self.raftStep(.peerEnded(peer), at: now, into: &directives)
        case .diskFull(let full):
            self.raftStep(.diskFull(full), at: now, into: &directives)
        case .propose(let token, let envelope):
            self.admit(envelope, token: token, at: now, wallTime: wallTime, into: &directives)
        case .proposeIf(let condition, let token, let envelope):
            self.admit(envelope, if: condition, token: token, at: now, wallTime: wallTime, into: &directives)
        case .read(let token):
            self.raftStep(.readIndex(token: token), at: now, into: &directives)
        case .renewSession(let token, let id):
            self.renewSession(id, token: token, at: now, into: &directives)
        case .leasesHeld(let names, let areHeard):
            if areHeard { self.noteReachedByAgent(at: now, wallTime: wallTime) }
            self.leasesHeld(names, at: now)
        case .tuneSnapshots(let threshold, let trailingLogs):
            self.settings.snapshotThreshold = max(1, threshold)
            self.settings.trailingLogs = max(0, trailingLogs)
        case .join(let token, let member):
            self.join(member, token: token, at: now, into: &directives)
        case .changeMembership(let token, let change):
            self.raftStep(.changeMembership(token: token, change), at: now, into: &directives)
        case .transferLeadership(let token, let to):
            self.raftStep(.transferLeadership(token: token, to: to), at: now, into: &directives)
        case .dropLog(let through):
            self.droppedThrough = through
            self.takeSnapshot(into: &directives)
        case .rewriteSnapshot:
            self.mustRewriteSnapshot = true
            self.takeSnapshot(into: &directives)
        case .snapshotNow:
            self.takeSnapshot(into: &directives)
        }
    }

    /// Emits the result of the preceding steps: one append for each peer, one batch to persist, one publication.
    public mutating func flush(at now: Instant, wallTime: UInt64, into directives: inout [ReplicaDirective]) {
        if self.halted { return }
        if self.costly.isActive { self.proposeCostly(at: now, wallTime: wallTime, into: &directives) }
        self.scratch.removeAll(keepingCapacity: true)
        var emitted = self.scratch
        self.raft.flush(at: now, into: &emitted)
        self.translate(&emitted, at: now, into: &directives)
        self.scratch = emitted
        self.noteLeadership(at: now, wallTime: wallTime, into: &directives)
        if self.appliedInStep {
            self.appliedInStep = false
            self.raftStep(.applied(self.registry.appliedIndex), at: now, into: &directives)
            self.passChanges(into: &directives)
            directives.append(.publish(touched: self.touched, everything: self.everythingTouched))
            self.touched.removeAll(keepingCapacity: true)
            self.everythingTouched = false
            self.releaseReads(at: now, into: &directives)
            self.snapshotIfDue(into: &directives)
            self.dropOldForeseenState()
        }
        self.noteReadiness(into: &directives)
    }

    /// True if the next `flush` may take long: it applies entries, proposes costly ones, or begins the duties of a leader.
    public var hasCostlyFlush: Bool {
        self.raft.hasEntriesToApply || self.costly.isActive || self.isLeader != self.wasLeader || !self.isReady
    }

    /// The time at which the next tick is needed.
    public var nextDeadline: Instant { self.raft.nextDeadline }

    /// Ticks must not be further apart, even if there is no deadline. A gap of an election timeout means that the process was
    /// suspended.
    public var longestTick: Nanoseconds {
        min(.milliseconds(50), Nanoseconds(self.settings.raft.electionTimeoutMin.rawValue / 4))
    }

    // MARK: - Raft's directives

    mutating func raftStep(_ input: Input, at now: Instant, into directives: inout [ReplicaDirective]) {
        var emitted: [Directive] = []
        self.raft.step(input, at: now, into: &emitted)
        self.translate(&emitted, at: now, into: &directives)
    }

    private mutating func translate(
        _ emitted: inout [Directive], at now: Instant, into directives: inout [ReplicaDirective]
    ) {
        for directive in emitted {
            switch directive {
            case .persist(let batch): directives.append(.persist(batch))
            case .send(let message): directives.append(.send(message))
            case .apply(let entries): self.apply(entries, at: now, into: &directives)
            case .fetchEntries(let peer, let from, let to, let maxBytes):
                directives.append(.fetchEntries(peer: peer, from: from, to: to, maxBytes: maxBytes))
            case .readSnapshotChunk(let peer, let meta, let offset, let maxBytes):
                directives.append(.readSnapshotChunk(peer: peer, meta: meta, offset: offset, maxBytes: maxBytes))
            case .storeSnapshotChunk(let chunk, let from):
                directives.append(.storeSnapshotChunk(chunk, from: from))
            case .installSnapshot(let meta, let from):
                directives.append(.installSnapshot(meta, from: from))
            case .proposed(let token, let first, let term):
                self.proposed(token: token, at: first, term: term)
            case .proposalRefused(let token, let reason):
                self.proposalRefused(token: token, reason, into: &directives)
            case .readReady(var tokens, let index):
                self.takeAnswer(&tokens, .awaiting(index))
                self.reads.append(PendingRead(index: index, tokens: tokens))
                self.releaseReads(at: now, into: &directives)
            case .readRefused(var tokens, let reason):
                self.takeAnswer(&tokens, .unknown)
                self.readRefused(tokens, reason, into: &directives)
            case .membershipChanged(let token):
                self.administered(token: token, nil, into: &directives)
            case .membershipRefused(let token, let reason):
                self.administered(token: token, reason, into: &directives)
            case .transferDone(let token):
                self.administered(token: token, nil, into: &directives)
            case .transferRefused(let token, let reason):
                self.administered(token: token, reason, into: &directives)
            case .trace(let event):
                directives.append(.trace(event))
                if case .contradicted = event { directives.append(.publish(touched: [], everything: true)) }
            }
        }
        emitted.removeAll(keepingCapacity: true)
    }

    /// Tokens with the highest bit set belong to the replica's own questions. No client waits for their answers.
    private mutating func administered(
        token: UInt64, _ reason: RefusalReason?, into directives: inout [ReplicaDirective]
    ) {
        if token & Self.internalBit == 0 {
            directives.append(.administered(token: token, reason))
        } else {
            self.duties?.membershipAnswered(token: token, reason)
        }
    }

    static let internalBit: UInt64 = 1 << 63

    mutating func internalToken() -> UInt64 {
        self.nextInternalToken += 1
        return self.nextInternalToken
    }

    // MARK: - Reads

    private mutating func releaseReads(at now: Instant, into directives: inout [ReplicaDirective]) {
        guard !self.reads.isEmpty else { return }
        let applied = self.registry.appliedIndex
        var ready: [UInt64] = []
        var waiting = Deque<PendingRead>()
        for read in self.reads {
            if read.index <= applied { ready += read.tokens } else { waiting.append(read) }
        }
        self.reads = waiting
        for question in ready where question & Self.internalBit != 0 {
            self.leadershipConfirmed(question, at: now, into: &directives)
        }
        ready.removeAll { $0 & Self.internalBit != 0 }
        if !ready.isEmpty { directives.append(.readable(tokens: ready)) }
    }

    private mutating func readRefused(
        _ tokens: [UInt64], _ reason: RefusalReason, into directives: inout [ReplicaDirective]
    ) {
        for question in tokens where question & Self.internalBit != 0 {
            self.leadershipNotConfirmed(question, reason, into: &directives)
        }
        let asked = tokens.filter { $0 & Self.internalBit == 0 }
        if !asked.isEmpty { directives.append(.readRefused(tokens: asked, reason)) }
    }
}
