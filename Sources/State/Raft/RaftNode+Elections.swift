import Units

// Elections: pre-vote, vote, leader lease and step-down (dissertation §3.4, §3.10, §4.2.3, §6.2, §9.6).
extension RaftNode {
    /// True while this server has heard from a leader within the shortest election timeout. It grants no votes during
    /// that time.
    func hasLease(at now: Instant) -> Bool {
        if case .leader = self.state { return true }
        return (self.leader != nil || self.shunsLeader)
            && now.since(self.lastLeaderContact) < self.settings.electionTimeoutMin
    }

    /// A removed voter stays eligible until it knows that its removal is committed (§4.2.2). The others may still need
    /// its vote, which it refuses while it has the longer log.
    private var isEligible: Bool {
        self.configuration.isVoter(self.id)
            || self.configurationIndex > self.commitIndex
                && self.configurations.at(self.configurationIndex.previous).configuration.isVoter(self.id)
    }

    private func mayCampaign(at now: Instant) -> Bool {
        self.isEligible && !self.isQuarantined && !self.isDiskFull && !self.isStalled(at: now) && self.installing == nil
    }

    // MARK: - Role changes

    mutating func becomeFollower(term: Term, leader: NodeID?, at now: Instant) {
        if term > self.term { self.set(term: term, vote: nil) }
        self.leaveRole(at: now)
        let kept: FollowerState
        if case .follower(let follower) = self.state { kept = follower } else { kept = FollowerState() }
        invariant(term == self.term, "follower of term \(term) in term \(self.term)")
        invariant(leader != self.id, "follower of itself in term \(term)")
        let wasFollower = self.role == .follower
        self.state = .follower(kept)
        if !wasFollower { self.trace(.becameFollower(term: term, leader: leader)) }
        self.electionDeadline = now + self.randomElectionTimeout()
        self.note(leader: leader)
        self.askReadsAnew(at: now)
    }

    mutating func note(leader: NodeID?) {
        guard leader != self.leader else { return }
        self.leader = leader
        self.trace(.leaderChanged(leader, term: self.term))
    }

    /// Refuses everything that was waiting for the old role.
    private mutating func leaveRole(at now: Instant) {
        if case .leader(let leader) = self.state {
            self.dismiss(leader)
            // Another leader may have committed entries since a majority has last answered.
            let heard: [Instant] = self.configuration.voters
                .map { voter in leader.peers.first { $0.id == voter.id }?.progress.lastContact ?? now }.sorted()
            self.committedAt = heard.isEmpty ? now : heard[(heard.count - 1) / 2]
            self.awaitedCommit = nil
            self.noteLeaderContact(at: now, after: self.committedAt)
        }
    }

    private mutating func becomeLeader(at now: Instant) {
        guard case .candidate = self.state else {
            invariant(false, "\(self.role) became leader of term \(self.term)")
            return
        }
        invariant(!self.isQuarantined, "quarantined server won term \(self.term)")
        invariant(self.hardState.vote == self.id, "won term \(self.term) without its own vote")
        let first = self.log.lastIndex.next
        var leader = LeaderState(firstOwnIndex: first, nextHeartbeat: now)
        for member in self.configuration.allMembers where member.id != self.id {
            leader.peers.append((member.id, Progress(nextIndex: first, now: now)))
        }
        leader.uncommittedBytes = self.log.commandBytes(above: self.commitIndex, through: self.log.lastIndex)
        self.state = .leader(leader)
        self.noteLeaderContact(at: now, after: self.lastLeaderContact)
        self.failedElections = 0
        self.note(leader: self.id)
        self.trace(.becameLeader(term: self.term))
        self.append(Entry(term: self.term, index: first, payload: .noop))
    }

    // MARK: - Campaigns

    /// The election timeout has passed. First ask whether an election could be won, so that a hopeless candidate
    /// disturbs nobody (§9.6).
    mutating func campaign(at now: Instant) {
        invariant(self.role != .leader, "the leader of term \(self.term) campaigns")
        self.electionDeadline = now + self.randomElectionTimeout()
        // A server that may not campaign, such as a learner, has lost its leader, too.
        self.note(leader: nil)
        self.refuseReads(.notLeader(nil))
        // The last election is not over: this server's request or vote still waits for the disk.
        if self.isWritingHardState {
            self.electionDeadline = now + self.settings.splitVoteRetryMin
            return
        }
        guard self.mayCampaign(at: now) else { return }
        invariant(!self.hasFollowerReads, "reads wait at the pre-vote in term \(self.term)")
        var candidate = CandidateState()
        candidate.votes = [(self.id, true)]
        self.state = .preCandidate(candidate)
        self.trace(.becamePreCandidate(term: self.term))
        self.requestVotes(term: self.term.next, pre: true, transfer: false)
        self.countVotes(at: now)
    }

    /// If the process of the leader has ended, no heartbeat will come. The other followers notice this at about the same
    /// time, so the delay before the election is random. If the report is wrong, the leader's next heartbeat makes this
    /// server follow it again.
    mutating func peerEnded(_ peer: NodeID, at now: Instant) {
        guard case .follower = self.state, self.leader == peer else { return }
        self.note(leader: nil)
        self.refuseReads(.notLeader(nil))
        let delay = self.random.duration(from: self.settings.splitVoteRetryMin, to: self.settings.splitVoteRetryMax)
        self.electionDeadline = min(self.electionDeadline, now + delay)
    }

    /// Starts a real election. The new term and the server's own vote are durable before it asks others.
    private mutating func runForLeader(transfer: Bool, at now: Instant) {
        invariant(
            self.role == (transfer ? .follower : .preCandidate), "election after term \(self.term) from the wrong role")
        invariant(self.isEligible, "no voter in the configuration at \(self.configurationIndex)")
        invariant(!self.hasFollowerReads, "reads wait at the election after term \(self.term)")
        self.set(term: self.unusedTerm(at: now), vote: self.id)
        self.note(leader: nil)
        self.state = .candidate(CandidateState(votes: [], isTransfer: transfer, ownVoteBatch: self.nextBatch))
        self.electionDeadline = now + self.waitForResult()
        self.trace(.becameCandidate(term: self.term))
        self.requestVotes(term: self.term, pre: false, transfer: transfer)
    }

    private mutating func requestVotes(term: Term, pre: Bool, transfer: Bool) {
        for member in self.configuration.allMembers where member.id != self.id && self.configuration.isVoter(member.id)
        {
            self.send(
                .voteRequest(
                    lastIndex: self.log.lastIndex, lastTerm: self.log.lastTerm, pre: pre, transfer: transfer),
                to: member.id, term: term, after: .hardState)
        }
    }

    mutating func ownVoteDurable(through batch: UInt64, at now: Instant) {
        guard case .candidate(var candidate) = self.state, let own = candidate.ownVoteBatch, own <= batch else {
            return
        }
        invariant(!self.isWritingHardState, "own vote in term \(self.term) counts before it is durable")
        invariant(!candidate.votes.contains { $0.voter == self.id }, "own vote in term \(self.term) counts twice")
        candidate.ownVoteBatch = nil
        candidate.votes.append((self.id, true))
        self.state = .candidate(candidate)
        self.countVotes(at: now)
    }

    private mutating func countVotes(at now: Instant) {
        let (candidate, isPre): (CandidateState, Bool)
        switch self.state {
        case .preCandidate(let state): (candidate, isPre) = (state, true)
        case .candidate(let state): (candidate, isPre) = (state, false)
        case .follower, .leader: return
        }
        let result = Quorum.result(in: self.configuration) { id in
            candidate.votes.first { $0.voter == id }?.granted
        }
        switch result {
        case .pending: break
        case .won where isPre: self.runForLeader(transfer: false, at: now)
        case .won: self.becomeLeader(at: now)
        case .lost:
            // Nobody can win this term, or the other servers are not ready. Retry soon, after a random delay, so that
            // candidates do not collide again.
            let retry = self.random.duration(from: self.settings.splitVoteRetryMin, to: self.settings.splitVoteRetryMax)
            let lost = self.term
            self.becomeFollower(term: lost, leader: nil, at: now)
            self.electionDeadline = now + retry
        }
    }

    // MARK: - Votes

    mutating func receiveVoteRequest(
        from peer: NodeID, term: Term, lastIndex: LogIndex, lastTerm: Term, pre: Bool, transfer: Bool, at now: Instant
    ) {
        let upToDate = (lastTerm, lastIndex) >= (self.log.lastTerm, self.log.lastIndex)
        if pre {
            let granted =
                term > self.term && upToDate && !self.hasLease(at: now) && !self.isQuarantined
            // A granted pre-vote carries the requested term, a refusal this server's own term.
            self.send(
                .voteResponse(granted: granted, pre: true), to: peer, term: granted ? term : self.term,
                after: .hardState)
            return
        }
        guard term == self.term else { return }
        let free = self.hardState.vote == nil || self.hardState.vote == peer
        guard free, upToDate, !self.isQuarantined, self.leader == nil || self.hardState.vote == peer else {
            self.send(.voteResponse(granted: false, pre: false), to: peer, after: .hardState)
            return
        }
        if self.hardState.vote == nil { self.electionDeadline = now + self.waitForResult() }
        self.set(term: term, vote: peer)
        self.send(.voteResponse(granted: true, pre: false), to: peer, after: .hardState)
    }

    mutating func receiveVoteResponse(from peer: NodeID, term: Term, granted: Bool, pre: Bool, at now: Instant) {
        switch self.state {
        case .preCandidate(var candidate):
            guard pre, term == (granted ? self.term.next : self.term) || !granted else { return }
            guard !candidate.votes.contains(where: { $0.voter == peer }) else { return }
            candidate.votes.append((peer, granted))
            self.state = .preCandidate(candidate)
            self.countVotes(at: now)
        case .candidate(var candidate):
            guard !pre, term == self.term, !candidate.votes.contains(where: { $0.voter == peer }) else { return }
            candidate.votes.append((peer, granted))
            self.state = .candidate(candidate)
            self.countVotes(at: now)
        case .follower, .leader: break
        }
    }

    /// The leader transfers its leadership: start an election immediately, without a pre-vote (§3.10).
    mutating func receiveTimeoutNow(at now: Instant) {
        guard case .follower = self.state, self.mayCampaign(at: now) else { return }
        self.refuseReads(.notLeader(nil))
        self.runForLeader(transfer: true, at: now)
    }
}

extension RaftNode {
    // MARK: - Messages

    mutating func receive(_ message: Message, at now: Instant) {
        guard message.to == self.id, message.from != self.id else {
            self.trace(.ignored("message from \(message.from) to \(message.to)"))
            return
        }
        if case .voteRequest = message.body, self.shuns(candidate: message.from, at: now) { return }
        self.stepDownIfSuspended(at: now)
        if message.term > self.term {
            guard self.adoptTerm(of: message, at: now) else { return }
        } else if message.term < self.term {
            self.answerStale(message)
            guard case .readIndexResponse = message.body else { return }
        }
        switch message.body {
        case .voteRequest(let lastIndex, let lastTerm, let pre, let transfer):
            self.receiveVoteRequest(
                from: message.from, term: message.term, lastIndex: lastIndex, lastTerm: lastTerm, pre: pre,
                transfer: transfer, at: now)
        case .voteResponse(let granted, let pre):
            self.receiveVoteResponse(from: message.from, term: message.term, granted: granted, pre: pre, at: now)
        case .append(let append): self.receiveAppend(append, from: message.from, at: now)
        case .appendResponse(let response): self.receiveAppendResponse(response, from: message.from, at: now)
        case .snapshotChunk(let chunk): self.receiveSnapshotChunk(chunk, from: message.from, at: now)
        case .snapshotResponse(let response): self.receiveSnapshotResponse(response, from: message.from, at: now)
        case .timeoutNow: self.receiveTimeoutNow(at: now)
        case .readIndexRequest(let context, let confirms):
            self.receiveReadIndexRequest(context: context, confirms: confirms, from: message.from)
        case .readIndexResponse(let context, let index, let refused):
            // A read index is an entry of its leader's term.
            let isUnusable: Bool = refused || self.contradictsCommitted(index, term: message.term)
            self.receiveReadIndexResponse(context: context, index: index, refused: isUnusable, at: now)
        }
    }

    /// Handles a message with a higher term. The server adopts the term, with two exceptions: pre-votes only ask, and a
    /// vote request is ignored while this server still hears from a leader (§4.2.3). Returns false when the message
    /// needs no further handling.
    private mutating func adoptTerm(of message: Message, at now: Instant) -> Bool {
        switch message.body {
        case .voteRequest(_, _, true, _), .voteResponse(true, true): return true
        case .voteRequest(_, _, false, let transfer):
            if !transfer, self.hasLease(at: now) {
                self.trace(.ignored("vote request of \(message.from): a leader was heard of"))
                return false
            }
            self.becomeFollower(term: message.term, leader: nil, at: now)
            return true
        case .append, .snapshotChunk:
            self.becomeFollower(term: message.term, leader: message.from, at: now)
            return true
        case .voteResponse, .appendResponse, .snapshotResponse, .timeoutNow, .readIndexRequest, .readIndexResponse:
            self.becomeFollower(term: message.term, leader: nil, at: now)
            return true
        }
    }

    /// Answers a message with a lower term, so that its sender learns about the newer term. This also lets a leader
    /// catch up with a server that is stuck at a higher term.
    private mutating func answerStale(_ message: Message) {
        switch message.body {
        case .append, .snapshotChunk:
            self.send(
                .appendResponse(
                    Message.AppendResponse(
                        rejected: true, matchIndex: .zero, hintIndex: self.log.lastIndex, hintTerm: self.log.lastTerm,
                        readPosition: 0, sequence: 0, applied: self.appliedIndex, quarantined: self.isQuarantined)),
                to: message.from, after: .hardState)
        case .voteRequest(_, _, let pre, _):
            self.send(.voteResponse(granted: false, pre: pre), to: message.from, after: .hardState)
        case .voteResponse, .appendResponse, .snapshotResponse, .timeoutNow, .readIndexRequest, .readIndexResponse:
            break
        }
    }
}
