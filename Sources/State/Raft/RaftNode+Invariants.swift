import DequeModule
import Units

// The invariants of a Raft node. The node's own code keeps them true, whatever messages a peer sends. Each check takes
// at most one step for each member and allocates no memory.
extension RaftNode {
    func checkAfterFlush() {
        self.checkIndexes()
        self.checkDisk()
        switch self.state {
        case .follower(let follower): self.check(follower)
        case .preCandidate: self.checkCampaign()
        case .candidate:
            self.checkCampaign()
            invariant(self.hardState.vote == self.id, "candidate of term \(self.term) without its own vote")
        case .leader(let leader): self.check(leader)
        }
    }

    /// The order is: start of the log, snapshot, entries handed out, commit index, end of the log.
    private func checkIndexes() {
        let snapshot: LogIndex = self.snapshot?.index ?? .zero
        invariant(self.log.firstIndex.previous <= snapshot, "log from \(self.log.firstIndex), snapshot \(snapshot)")
        invariant(
            max(snapshot, self.appliedIndex) <= self.handedIndex,
            "snapshot \(snapshot), applied \(self.appliedIndex), handed out \(self.handedIndex)")
        invariant(self.handedIndex <= self.commitIndex, "handed out \(self.handedIndex), commit \(self.commitIndex)")
        invariant(
            self.commitIndex <= self.log.lastIndex, "commit \(self.commitIndex), log ends at \(self.log.lastIndex)")
    }

    /// After a flush, everything that is not durable is on its way to the disk.
    private func checkDisk() {
        invariant(self.pending.isEmpty, "batch \(self.nextBatch) waits after a flush")
        invariant(
            self.batches.isEmpty ? self.durableIndex == self.log.lastIndex : self.durableIndex <= self.log.lastIndex,
            "durable \(self.durableIndex), log ends at \(self.log.lastIndex), \(self.batches.count) batches")
        invariant(self.held.isEmpty || !self.batches.isEmpty, "\(self.held.count) messages wait for no batch")
    }

    private func check(_ follower: FollowerState) {
        invariant(self.leader != self.id, "follower of itself in term \(self.term)")
        invariant(follower.askedReads == nil || self.leader != nil, "reads wait for no leader in term \(self.term)")
        invariant(
            follower.waitingReads.isEmpty || follower.askedReads != nil,
            "\(follower.waitingReads.count) reads wait for no request")
    }

    private func checkCampaign() {
        invariant(self.leader == nil, "campaign beside a leader in term \(self.term)")
        invariant(!self.isQuarantined, "campaign in quarantine in term \(self.term)")
        invariant(self.installing == nil, "campaign in term \(self.term) while a snapshot is loaded")
    }

    private func check(_ leader: LeaderState) {
        invariant(self.leader == self.id, "the leader of term \(self.term) names another")
        invariant(
            self.log.lastTerm == self.term && leader.firstOwnIndex <= self.log.lastIndex,
            "term \(self.term) from \(leader.firstOwnIndex), log ends at \(self.log.lastIndex).\(self.log.lastTerm)")
        invariant(leader.uncommittedBytes >= 0, "\(leader.uncommittedBytes) uncommitted bytes")
        for position in leader.peers.indices {
            invariant(leader.peers[position].id != self.id, "the leader of term \(self.term) is its own peer")
            leader.peers[position].progress.check(
                lastIndex: self.log.lastIndex, commit: self.commitIndex, readPosition: leader.reads.position,
                window: self.settings.inflightMessagesMax)
        }
    }

    /// True while reads wait at this follower. A change of role would drop them without an answer.
    var hasFollowerReads: Bool {
        guard case .follower(let follower) = self.state else { return false }
        return follower.askedReads != nil || !follower.waitingReads.isEmpty
    }

    /// The entries of a batch are the end of the log, and they fill what the batch cuts.
    func checkPendingBatch() {
        let count: Int = self.pending.entries.count
        let first: LogIndex = self.pending.entries.first?.index ?? self.log.lastIndex.next
        invariant(
            first.advanced(by: count) == self.log.lastIndex.next,
            "\(count) entries from \(first), log ends at \(self.log.lastIndex)")
        invariant(
            first <= self.pending.truncateFrom ?? first,
            "cut from \(self.pending.truncateFrom ?? first), entries from \(first)")
    }

    /// A message promises only what the state of this node covers.
    func checkBeforeSending(_ body: Message.Body, to peer: NodeID) {
        switch body {
        case .append, .snapshotChunk, .timeoutNow:
            invariant(self.role == .leader, "a leader's message without leading term \(self.term)")
        case .voteResponse(let granted, let pre):
            invariant(!granted || !self.isQuarantined, "vote in quarantine in term \(self.term)")
            invariant(!granted || pre || self.hardState.vote == peer, "vote in term \(self.term) is not recorded")
        case .appendResponse(let response):
            invariant(
                response.rejected || response.matchIndex <= self.log.lastIndex,
                "accepted \(response.matchIndex), log ends at \(self.log.lastIndex)")
        case .snapshotResponse(let response):
            invariant(
                !response.installed || response.snapshotIndex <= self.commitIndex,
                "installed \(response.snapshotIndex), commit \(self.commitIndex)")
        case .voteRequest, .readIndexRequest, .readIndexResponse: break
        }
    }
}
