import Units

/// A leader lacks entries that this server has committed.
public struct LogConflict: Sendable, Equatable {
    public let leader: NodeID
    public let term: Term
    /// At least these entries are missing there.
    public let entries: ClosedRange<LogIndex>

    public init(leader: NodeID, term: Term, entries: ClosedRange<LogIndex>) {
        (self.leader, self.term, self.entries) = (leader, term, entries)
    }
}

// A leader has every committed entry (dissertation §3.6.1), unless the disk of one of its voters was rolled back. A follower then
// has committed entries that the leader lacks. It must neither continue them with the leader's log, nor answer reads from them.
extension RaftNode {
    /// The last entry that this server knows to be committed, also from before its start.
    private var knownCommit: LogIndex { max(self.commitIndex, self.restoredCommit) }

    /// True if a log with this entry can't contain all entries that this server has committed.
    func contradictsCommitted(_ index: LogIndex, term: Term) -> Bool {
        if index == .zero { return false }
        if index > self.knownCommit { return term < self.log.term(at: self.knownCommit) ?? .zero }
        // Terms never fall within a log, which also says something about compacted entries.
        return self.log.term(at: index).map { $0 != term } ?? (term > self.log.termBeforeFirst)
    }

    /// True if this server would have a conflict with the other one as its leader.
    public func isContradicted(by other: RaftNode) -> Bool {
        let index: LogIndex = max(min(self.knownCommit, other.lastIndex), other.firstIndex.previous)
        return other.log.term(at: index).map { self.contradictsCommitted(index, term: $0) } ?? false
    }

    /// Call this only for a well-formed append.
    func firstContradiction(in append: Message.Append) -> LogIndex? {
        if self.contradictsCommitted(append.previousIndex, term: append.previousTerm) { return append.previousIndex }
        if append.previousIndex >= self.knownCommit { return nil }
        return append.entries.first { self.contradictsCommitted($0.index, term: $0.term) }?.index
    }

    mutating func reportContradiction(at index: LogIndex, by leader: NodeID, at now: Instant) {
        let entries: ClosedRange<LogIndex> = min(index, self.knownCommit)...self.knownCommit
        self.conflict = LogConflict(leader: leader, term: self.term, entries: entries)
        self.rivals.removeAll { $0 == leader }
        self.rivals = self.rivals.suffix(15) + [leader]
        self.trace(.contradicted(by: leader, committed: entries))
        self.becomeFollower(term: self.term, leader: nil, at: now)
    }

    /// True if the leader of this term has contradicted this server. That leader gets no response, so it steps down unless it has
    /// a quorum without this server.
    var shunsLeader: Bool { self.conflict?.term == self.term }

    /// A rival may have the newest log, and would win each election in vain. So it gets no vote for some elections.
    func shuns(candidate: NodeID, at now: Instant) -> Bool {
        self.rivals.contains(candidate)
            && now.since(self.lastLeaderContact).rawValue < 10 * self.settings.electionTimeoutMax.rawValue
    }

    /// A quorum that continues this server's entries ends the conflict.
    mutating func endConflictIfContinued() {
        guard let conflict = self.conflict, self.log.term(at: self.commitIndex) ?? .zero > conflict.term else { return }
        (self.conflict, self.rivals) = (nil, [])
    }
}
