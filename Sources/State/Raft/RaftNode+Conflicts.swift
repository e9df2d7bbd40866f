import Units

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

    /// Call this only for a well-formed append.
    func firstContradiction(in append: Message.Append) -> LogIndex? {
        if self.contradictsCommitted(append.previousIndex, term: append.previousTerm) { return append.previousIndex }
        if append.previousIndex >= self.knownCommit { return nil }
        return append.entries.first { self.contradictsCommitted($0.index, term: $0.term) }?.index
    }

    mutating func reportContradiction(at index: LogIndex, by leader: NodeID) {
        self.trace(.contradicted(by: leader, committed: min(index, self.knownCommit)...self.knownCommit))
    }
}
