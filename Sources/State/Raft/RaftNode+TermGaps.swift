import Units

// A voter whose disk was rolled back has forgotten its votes. It would help a candidate that has missed the last elections to lead one
// of their terms again. Different entries would then have the same index and term, and logs would mix. So such a candidate skips a
// random number of terms.
extension RaftNode {
    /// A usual change of leaders takes less time than this, and the rollback of a machine takes more.
    private var longestAbsence: Nanoseconds { self.settings.electionTimeoutMax + self.settings.electionTimeoutMax }

    /// The term for a new election.
    mutating func unusedTerm(at now: Instant) -> Term {
        let isSteady: Bool =
            now.since(self.lastLeaderContact) <= self.longestAbsence
            && self.lastLeaderContact.since(self.contactSince ?? now) >= self.settings.electionTimeoutMin
        // A new cluster has no past. A single server skips, too: it may have peers in the past that it has lost.
        if isSteady || self.settings.termGapMax == 0 || self.log.lastTerm <= Term(1) {
            return self.term.next
        }
        // The generator may have been rolled back with the machine's memory.
        let draw: UInt64 = SplitMix64.scrambled(self.random.next() ^ now.rawValue)
        return Term(self.term.next.rawValue + draw % self.settings.termGapMax)
    }

    /// The first messages after a silence may have waited in a buffer, so they prove nothing about the present.
    mutating func noteLeaderContact(at now: Instant, after previous: Instant) {
        if self.contactSince == nil || now.since(previous) > self.longestAbsence { self.contactSince = now }
        self.lastLeaderContact = now
    }

    /// A leader that was suspended counts its quorum before it reads the responses that have waited for it.
    mutating func stepDownIfSuspended(at now: Instant) {
        if now.since(self.tickedAt) > self.longestAbsence, self.settings.termGapMax > 0 { self.leaderTick(at: now) }
    }

    /// Two pasts part at a gap. A snapshot shows only its last term, so its receiver first gets the gaps that it covers.
    mutating func sendCompactedGaps(to peer: NodeID) {
        for gap in self.log.compactedGaps {
            let append = Message.Append(
                previousIndex: gap.first, previousTerm: gap.term, entries: [], commit: self.commitIndex,
                readPosition: 0, sequence: 0)
            self.send(.append(append), to: peer, after: .nothing)
        }
    }
}
