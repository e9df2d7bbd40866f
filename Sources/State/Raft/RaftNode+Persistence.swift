import DequeModule
import Units

// Writing to disk. The entries, term and vote of one batch form one transaction, and batches finish in order. A message
// that depends on data which is not durable yet is held until the data's batch is durable.
extension RaftNode {
    /// The content of the next batch.
    struct PendingBatch: Sendable {
        var truncateFrom: LogIndex?
        var entries: [Entry] = []
        var hasHardState = false
        var isEmpty: Bool { self.truncateFrom == nil && self.entries.isEmpty && !self.hasHardState }
    }

    struct InflightBatch: Sendable {
        var id: UInt64
        /// The end of the log when the batch was created. Once the batch is durable, so is this entry, unless its term
        /// has changed since.
        var lastIndex: LogIndex
        var lastTerm: Term
        /// The index from which the batch deletes entries before it writes.
        var truncateFrom: LogIndex?
        var hasHardState: Bool
        var sentAt: Instant
        /// On a leader: the first other voter that had these entries on its disk, and how long that took.
        var firstCopy: (peer: NodeID, took: Nanoseconds)?
    }

    struct HeldMessage: Sendable {
        var batch: UInt64
        var message: Message
    }

    /// The data that must be durable before a message may be sent.
    enum Dependency: Sendable { case nothing, hardState, log }

    mutating func send(_ body: Message.Body, to peer: NodeID, term: Term? = nil, after dependency: Dependency) {
        let message = Message(from: self.id, to: peer, term: term ?? self.term, body: body)
        invariant(message.term >= self.term, "message of term \(message.term) in term \(self.term)")
        self.checkBeforeSending(body, to: peer)
        guard let batch = self.batch(for: dependency) else {
            self.out.append(.send(message))
            return
        }
        if !self.joinHeldAnswer(message, batch: batch) { self.held.append(HeldMessage(batch: batch, message: message)) }
    }

    /// Combines acceptances that wait for the same batch into one message, so that a stalled disk does not pile them
    /// up. Within a term, the newest acceptance includes all earlier ones.
    private mutating func joinHeldAnswer(_ message: Message, batch: UInt64) -> Bool {
        guard case .appendResponse(var answer) = message.body, !answer.rejected else { return false }
        for position in self.held.indices.reversed() where self.held[position].batch == batch {
            let other = self.held[position].message
            guard other.to == message.to, other.term == message.term, case .appendResponse(let earlier) = other.body,
                !earlier.rejected
            else { continue }
            answer.matchIndex = max(answer.matchIndex, earlier.matchIndex)
            answer.readPosition = max(answer.readPosition, earlier.readPosition)
            answer.sequence = max(answer.sequence, earlier.sequence)
            self.held[position].message.body = .appendResponse(answer)
            return true
        }
        return false
    }

    /// The batch that must become durable first; nil when the required data is durable already.
    private func batch(for dependency: Dependency) -> UInt64? {
        switch dependency {
        case .nothing: return nil
        case .hardState:
            if self.pending.hasHardState { return self.nextBatch }
            return self.batches.last { $0.hasHardState }?.id
        case .log:
            if !self.pending.isEmpty { return self.nextBatch }
            return self.batches.last?.id
        }
    }

    mutating func set(term: Term, vote: NodeID?) {
        invariant(term >= self.hardState.term, "term \(term) after \(self.hardState.term)")
        invariant(
            term > self.hardState.term || self.hardState.vote == nil || self.hardState.vote == vote,
            "second vote in term \(term): \(String(describing: self.hardState.vote)), then \(String(describing: vote))")
        guard term != self.hardState.term || vote != self.hardState.vote else { return }
        // Drop the held messages of older terms. Only a deposed leader would read them, and the log that they describe
        // may have been truncated before the disk has finished.
        if term > self.hardState.term { self.held.removeAll { $0.message.term < term } }
        self.hardState = HardState(term: term, vote: vote)
        self.pending.hasHardState = true
    }

    /// Appends the entry to the log in memory and to the next batch.
    mutating func append(_ entry: Entry) {
        invariant(entry.term <= self.term, "entry \(entry.index) of term \(entry.term) in term \(self.term)")
        invariant(self.installing == nil, "append \(entry.index) while a snapshot is loaded")
        self.log.append(entry)
        self.pending.entries.append(entry)
        if case .configuration(let configuration) = entry.payload {
            self.configurations.append(configuration, at: entry.index)
            self.trace(.configurationAppended(configuration, at: entry.index))
            self.configurationChanged()
        }
    }

    mutating func truncate(from index: LogIndex) {
        invariant(self.role == .follower, "truncation from \(index) without following in term \(self.term)")
        invariant(index > self.commitIndex, "truncation from \(index), committed up to \(self.commitIndex)")
        invariant(index > self.handedIndex, "truncation from \(index), applied up to \(self.handedIndex)")
        self.log.truncate(from: index)
        self.durableIndex = min(self.durableIndex, index.previous)
        self.pending.entries.removeAll { $0.index >= index }
        self.pending.truncateFrom = min(self.pending.truncateFrom ?? index, index)
        if self.configurations.truncate(from: index) {
            self.trace(.configurationRolledBack(self.configuration, at: self.configurationIndex))
            self.configurationChanged()
        }
    }

    mutating func emitBatch(at now: Instant) {
        guard !self.pending.isEmpty else { return }
        self.checkPendingBatch()
        let batch = PersistBatch(
            id: self.nextBatch, truncateFrom: self.pending.truncateFrom, entries: self.pending.entries,
            hardState: self.pending.hasHardState ? self.hardState : nil, commitHint: self.commitIndex)
        self.batches.append(
            InflightBatch(
                id: self.nextBatch, lastIndex: self.log.lastIndex, lastTerm: self.log.lastTerm,
                truncateFrom: self.pending.truncateFrom, hasHardState: self.pending.hasHardState, sentAt: now))
        self.nextBatch += 1
        self.pending = PendingBatch()
        self.out.append(.persist(batch))
    }

    mutating func persisted(_ id: UInt64, at now: Instant) {
        while let batch = self.batches.first, batch.id <= id {
            self.batches.removeFirst()
            if batch.hasHardState { self.prolongElection(afterWriting: now.since(batch.sentAt), at: now) }
            // If a later leader has rewritten the entry, that leader's batch makes it durable.
            if self.log.term(at: batch.lastIndex) == batch.lastTerm {
                self.durableIndex = max(self.durableIndex, min(batch.lastIndex, self.undisturbedIndex))
            }
        }
        self.release(through: id)
        self.ownVoteDurable(through: id, at: now)
        if case .leader = self.state { self.maybeCommit() }
        self.liftQuarantineIfHealed()
    }

    /// Entries above this index are being rewritten by a batch that is not durable yet.
    private var undisturbedIndex: LogIndex {
        var index = self.pending.truncateFrom?.previous ?? self.log.lastIndex
        for batch in self.batches { index = min(index, batch.truncateFrom?.previous ?? index) }
        return index
    }

    private mutating func release(through id: UInt64) {
        guard !self.held.isEmpty else { return }
        var waiting: [HeldMessage] = []
        for message in self.held {
            invariant(
                message.message.term >= self.term, "held message of term \(message.message.term) in term \(self.term)")
            if message.batch <= id { self.out.append(.send(message.message)) } else { waiting.append(message) }
        }
        self.held = waiting
    }

    var isWritingHardState: Bool { self.batch(for: .hardState) != nil }

    mutating func diskFull(_ full: Bool, at now: Instant) {
        self.isDiskFull = full
        guard full else { return }
        switch self.state {
        case .leader: self.handOver(because: "disk full", at: now)
        case .preCandidate, .candidate: self.becomeFollower(term: self.term, leader: nil, at: now)
        case .follower: break
        }
    }

    /// The leader knows about this server's quarantine and no longer counts what the server acknowledged before its
    /// disk lost entries. So every entry that was committed with the help of such an acknowledgement is at or below the
    /// first commit index that the leader sends now.
    mutating func healQuarantine(by commit: LogIndex) {
        guard self.quarantinedUntil != nil, self.healing?.term != self.term else { return }
        self.healing = (self.term, commit)
    }

    mutating func liftQuarantineIfHealed() {
        // All entries that were committed in earlier terms are below the first entry of this leader's own term (§3.6.2).
        guard self.quarantinedUntil != nil, let healing = self.healing, healing.term == self.term,
            self.commitIndex >= healing.commit, self.log.term(at: self.commitIndex) == self.term,
            self.durableIndex >= self.commitIndex
        else { return }
        invariant(self.role == .follower, "quarantine ends without following in term \(self.term)")
        self.quarantinedUntil = nil
        self.trace(.quarantineLifted(at: self.commitIndex))
    }
}
