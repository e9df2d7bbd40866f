import Units

// The leader's own state, its periodic work, and how it steps down.
extension RaftNode {
    struct LeaderState: Sendable {
        /// The first index of the leader's own term. Once this entry is committed, all earlier entries are, too (§3.6.2).
        var firstOwnIndex: LogIndex
        var nextHeartbeat: Instant
        /// All other members of the configuration, sorted by id.
        var peers: [(id: NodeID, progress: Progress)] = []
        /// The total size in bytes of the commands above the commit index.
        var uncommittedBytes = 0
        var reads = LeaderReads()
        var change: PendingChange?
        var transfer: Transfer?

        init(firstOwnIndex: LogIndex, nextHeartbeat: Instant) {
            self.firstOwnIndex = firstOwnIndex
            self.nextHeartbeat = nextHeartbeat
        }

        /// Compares by index, so that no element is copied.
        func position(of id: NodeID) -> Int? {
            for position in self.peers.indices where self.peers[position].id == id { return position }
            return nil
        }

        /// The match index that counts towards a quorum: zero for a server whose disk may have lost entries.
        func countedMatch(of id: NodeID) -> LogIndex {
            guard let position = self.position(of: id), !self.peers[position].progress.isQuarantined else {
                return .zero
            }
            return self.peers[position].progress.matchIndex
        }

        /// The read position that counts towards a quorum. A server in quarantine confirms no reads, because it may
        /// have forgotten a later term.
        func countedReadPosition(of id: NodeID) -> UInt64 {
            guard let position = self.position(of: id), !self.peers[position].progress.isQuarantined else { return 0 }
            return self.peers[position].progress.readPosition
        }
    }

    struct PendingChange: Sendable {
        var token: UInt64
    }

    struct Transfer: Sendable {
        var token: UInt64
        var target: NodeID
        var deadline: Instant
        var isSent = false
    }

    /// Changes the leader's state in place. Does nothing in any other role.
    mutating func withLeader(_ body: (inout LeaderState) -> Void) {
        guard case .leader(var leader) = self.state else { return }
        // Replace the enum's payload first. Then `leader` holds the only reference, and the change needs no copy.
        self.state = .follower(FollowerState())
        body(&leader)
        self.state = .leader(leader)
    }

    mutating func withProgress(of peer: NodeID, _ body: (inout Progress) -> Void) {
        self.withLeader { leader in
            guard let position = leader.position(of: peer) else { return }
            body(&leader.peers[position].progress)
        }
    }

    /// The ids of all servers that the leader sends to. Loops that send use these ids, because a copy of the progress
    /// would force another copy at each change.
    var peerIDs: [NodeID] {
        guard case .leader(let leader) = self.state else { return [] }
        return leader.peers.indices.map { leader.peers[$0].id }
    }

    // MARK: - Time

    mutating func leaderTick(at now: Instant) {
        guard case .leader(let leader) = self.state else { return }
        if !self.hasQuorumContact(leader, at: now) {
            let term = self.term
            self.trace(.lostQuorum(term: term))
            self.becomeFollower(term: term, leader: nil, at: now)
            return
        }
        if self.isDiskFull { return self.handOver(because: "disk full", at: now) }
        if let voter = self.fasterVoter(leader, at: now) {
            return self.handOver(because: "the disk does not respond", preferring: voter, at: now)
        }
        if let transfer = leader.transfer, now >= transfer.deadline {
            self.withLeader { $0.transfer = nil }
            self.out.append(.transferRefused(token: transfer.token, .timedOut))
        }
        if now >= leader.nextHeartbeat { self.heartbeat(at: now) } else { self.askMoreWitnesses(at: now) }
    }

    /// CheckQuorum (§6.2): a leader steps down when a quorum has not answered within an election timeout.
    private func hasQuorumContact(_ leader: LeaderState, at now: Instant) -> Bool {
        let result = Quorum.result(in: self.configuration) { id in
            if id == self.id { return true }
            guard let position = leader.position(of: id) else { return false }
            return now.since(leader.peers[position].progress.lastContact) < self.settings.electionTimeoutMin
        }
        return result == .won
    }

    private mutating func heartbeat(at now: Instant) {
        invariant(self.role == .leader, "heartbeat without leading term \(self.term)")
        let interval = self.settings.heartbeatInterval
        self.formReadBatch(force: true, at: now)
        // A configuration change may have made the required quorum smaller.
        self.confirmReads()
        self.withLeader { leader in
            leader.nextHeartbeat = now + interval
            for position in leader.peers.indices { leader.peers[position].progress.isPaused = false }
        }
        for id in self.peerIDs {
            self.resendChunkIfLost(to: id, at: now)
            self.sendAppend(to: id, force: true, at: now)
        }
    }

    // MARK: - Going

    /// Steps down and asks the most suitable voter to start an election.
    /// - Parameter favourite: it wins among the voters with the longest log.
    mutating func handOver(because reason: String, preferring favourite: NodeID? = nil, at now: Instant) {
        guard case .leader(let leader) = self.state else { return }
        let term = self.term
        if let heir = self.bestHeir(leader, preferring: favourite, at: now) {
            self.send(.timeoutNow, to: heir, after: .nothing)
        }
        self.trace(.steppedDown(term: term, reason: reason))
        self.becomeFollower(term: term, leader: nil, at: now)
    }

    func bestHeir(_ leader: LeaderState, preferring favourite: NodeID? = nil, at now: Instant) -> NodeID? {
        var best: (id: NodeID, index: LogIndex)?
        for (id, progress) in leader.peers
        where self.configuration.voters.contains(where: { $0.id == id }) && !progress.isQuarantined
            && now.since(progress.lastContact) < self.settings.electionTimeoutMin
        {
            if let best, progress.usableIndex < best.index || progress.usableIndex == best.index && id != favourite {
                continue
            }
            best = (id, progress.usableIndex)
        }
        return best?.id
    }

    /// Refuses everything that waits for this leader, because it no longer leads.
    mutating func dismiss(_ leader: LeaderState) {
        self.dismissReads(leader.reads)
        if let change = leader.change { self.out.append(.membershipRefused(token: change.token, .lostLeadership)) }
        if let transfer = leader.transfer { self.out.append(.transferDone(token: transfer.token)) }
    }

    /// A leader that the committed configuration does not contain steps down (§4.2.2).
    mutating func stepDownIfRemoved(at now: Instant) {
        guard self.commitIndex >= self.configurationIndex, !self.configuration.isJoint,
            !self.configuration.isVoter(self.id)
        else { return }
        self.handOver(because: "removed from the configuration", at: now)
    }

    mutating func transferLeadership(to target: NodeID?, token: UInt64, at now: Instant) {
        guard case .leader(let leader) = self.state else {
            self.out.append(.transferRefused(token: token, .notLeader(self.leader)))
            return
        }
        if leader.transfer != nil {
            self.out.append(.transferRefused(token: token, .invalid("another transfer of leadership is in progress")))
            return
        }
        guard let heir = target ?? self.bestHeir(leader, at: now) else {
            self.out.append(.transferRefused(token: token, .invalid("the leader can't reach any other voter")))
            return
        }
        guard heir != self.id, self.configuration.voters.contains(where: { $0.id == heir }) else {
            self.out.append(.transferRefused(token: token, .invalid("\(heir) is the leader or not a voter")))
            return
        }
        let deadline = now + self.settings.electionTimeoutMin
        self.withLeader { $0.transfer = Transfer(token: token, target: heir, deadline: deadline) }
        self.continueTransfer()
    }

    /// Asks the transfer's target to start an election as soon as its log is complete.
    mutating func continueTransfer() {
        guard case .leader(let leader) = self.state, let transfer = leader.transfer, !transfer.isSent,
            let progress = self.progress(of: transfer.target), progress.matchIndex == self.log.lastIndex
        else { return }
        invariant(transfer.target != self.id, "transfer to itself in term \(self.term)")
        self.withLeader { $0.transfer?.isSent = true }
        self.send(.timeoutNow, to: transfer.target, after: .nothing)
    }
}
