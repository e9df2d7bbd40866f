import DequeModule
import Units

/// The leader's view of one other server.
public struct Progress: Sendable, Equatable {
    public enum State: Sendable, Equatable {
        /// The leader does not know where the logs agree. It sends one append at a time.
        case probe
        /// The leader sends appends without waiting for the responses.
        case replicate
        /// The server needs entries that have been compacted, so the leader sends a snapshot.
        case snapshot(SnapshotSend)
    }

    public struct SnapshotSend: Sendable, Equatable {
        public var meta: SnapshotMeta
        /// The number of bytes that the receiver has.
        public var offset: UInt64
        /// When the last chunk was read or sent. Without a response, the leader sends it again.
        public var askedAt: Instant
    }

    /// The server has all entries up to here on disk.
    public internal(set) var matchIndex: LogIndex
    public internal(set) var nextIndex: LogIndex
    public internal(set) var state: State = .probe
    /// The time of the latest response in this term.
    public internal(set) var lastContact: Instant
    /// The server's disk may have lost entries, so it counts towards no quorum.
    public internal(set) var isQuarantined = false
    /// The newest sequence number when the server last reported its quarantine. Later responses up to this number that
    /// do not mention a quarantine date from before the loss.
    var quarantinedThrough: UInt64 = 0
    public internal(set) var appliedIndex = LogIndex.zero
    /// The server still applies the log that its start has found.
    var isReplaying: Bool = false

    /// How far the server is of use: as a leader, and for clients. A quorum counts `matchIndex`.
    public var usableIndex: LogIndex { self.isReplaying ? min(self.matchIndex, self.appliedIndex) : self.matchIndex }

    /// In state `probe`: an append is under way. A response or the next heartbeat clears it.
    var isPaused = false
    /// Entries for this server are being read from disk.
    var isFetching = false
    var inflight: Deque<Inflight> = []
    var inflightBytes = 0
    var sequence: UInt64 = 0
    /// The largest sequence number of all accepted appends. An older rejection is outdated.
    var acceptedSequence: UInt64 = 0
    /// Messages up to this sequence number were sent before probing began, so their rejections are outdated. Otherwise,
    /// when a window of appends arrives out of order, each rejection would start another window.
    var ignoredThrough: UInt64 = 0
    var readPosition: UInt64 = 0
    var commitSent = LogIndex.zero
    /// The highest index that reads at this server were told to wait for.
    var commitAwaited = LogIndex.zero
    var readPositionSent: UInt64 = 0

    struct Inflight: Sendable, Equatable {
        var last: LogIndex
        var bytes: Int
    }

    init(nextIndex: LogIndex, now: Instant) {
        self.matchIndex = .zero
        self.nextIndex = nextIndex
        self.lastContact = now
    }

    var isInSnapshot: Bool { if case .snapshot = self.state { true } else { false } }

    func mayCarryEntries(_ settings: RaftSettings) -> Bool {
        if self.isFetching { return false }
        switch self.state {
        case .probe: return !self.isPaused
        case .replicate:
            return self.inflight.count < settings.inflightMessagesMax
                && self.inflightBytes < settings.inflightBytes.rawValue
        case .snapshot: return false
        }
    }

    /// True when an append without entries is useful: the commit index has moved, or reads need a confirmation.
    /// - Parameter isLast: false while later entries wait for a quorum. The next append or the next commit then brings this
    ///   commit index, too, so only reads at the server are worth a message.
    func hasNews(commit: LogIndex, isLast: Bool, readPosition: UInt64) -> Bool {
        if readPosition > self.readPositionSent { return true }
        guard isLast || self.commitAwaited > self.commitSent else { return false }
        return self.state == .replicate && commit > self.commitSent && self.commitSent < self.nextIndex.previous
    }

    /// The server reports that it is in quarantine. It may have lost entries that it acknowledged before.
    mutating func heardOfQuarantine() {
        if !self.isQuarantined { self.matchIndex = .zero }
        self.isQuarantined = true
        self.quarantinedThrough = self.sequence
    }

    mutating func becomeProbe(nextIndex: LogIndex) {
        self.state = .probe
        self.ignoredThrough = self.sequence
        self.nextIndex = max(nextIndex, self.matchIndex.next)
        self.isPaused = false
        self.inflight.removeAll()
        self.inflightBytes = 0
    }

    mutating func becomeReplicate() {
        invariant(self.state == .probe, "pipeline from \(self.nextIndex) without a probe")
        self.state = .replicate
        self.isPaused = false
        self.nextIndex = max(self.nextIndex, self.matchIndex.next)
        self.inflight.removeAll()
        self.inflightBytes = 0
    }

    /// `matchIndex` can reach `nextIndex`: a late acceptance raises only the former. `readPosition` and `appliedIndex` are
    /// the peer's word. So nothing here speaks of them.
    func check(lastIndex: LogIndex, commit: LogIndex, readPosition: UInt64, window: Int) {
        invariant(self.matchIndex <= lastIndex, "match \(self.matchIndex) beyond the log's end \(lastIndex)")
        invariant(
            self.nextIndex > .zero && self.nextIndex.previous <= lastIndex,
            "next \(self.nextIndex), log ends at \(lastIndex)")
        invariant(self.inflight.count <= window, "\(self.inflight.count) appends in a window of \(window)")
        invariant(
            self.inflight.isEmpty ? self.inflightBytes == 0 : self.inflightBytes >= 0,
            "\(self.inflightBytes) bytes in \(self.inflight.count) appends")
        invariant(
            max(self.acceptedSequence, self.ignoredThrough) <= self.sequence,
            "accepted \(self.acceptedSequence), ignored \(self.ignoredThrough), sent \(self.sequence)")
        invariant(
            max(self.commitSent, self.commitAwaited) <= commit,
            "commit \(commit), sent \(self.commitSent), awaited \(self.commitAwaited)")
        invariant(self.readPositionSent <= readPosition, "read position \(readPosition), sent \(self.readPositionSent)")
    }

    mutating func sent(through last: LogIndex, bytes: Int) {
        invariant(
            last > self.inflight.last?.last ?? .zero, "sent through \(last) after \(self.inflight.last?.last ?? .zero)")
        self.inflight.append(Inflight(last: last, bytes: bytes))
        self.inflightBytes += bytes
    }

    mutating func acknowledged(through index: LogIndex) {
        while let first = self.inflight.first, first.last <= index {
            self.inflightBytes -= first.bytes
            self.inflight.removeFirst()
        }
    }
}
