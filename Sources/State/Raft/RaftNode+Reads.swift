import Units

// Linearizable reads without a log write (dissertation §6.4). The leader numbers its questions with positions that rise
// within its term. A response with position p confirms only reads that were registered at p or earlier, no matter how
// often the question was sent.
extension RaftNode {
    struct LeaderReads: Sendable {
        struct Remote: Sendable {
            var peer: NodeID
            var context: UInt64
        }

        struct Batch: Sendable {
            var position: UInt64
            /// The commit index when the batch was created. All reads of the batch had arrived before that.
            var index: LogIndex
            var tokens: [UInt64]
            var remotes: [Remote]
            var formedAt: Instant
        }

        /// The newest position that was issued.
        var position: UInt64 = 0
        /// The servers that are asked to confirm the newest position: just enough for a quorum with the leader.
        /// Heartbeats ask all servers in any case.
        var witnesses: [NodeID] = []
        /// The reads of the next batch.
        var tokens: [UInt64] = []
        var remotes: [Remote] = []
        /// Batches that wait for a quorum, oldest first.
        var batches: [Batch] = []

        var isGathering: Bool { !self.tokens.isEmpty || !self.remotes.isEmpty }
        var count: Int { self.tokens.count + self.batches.reduce(0) { $0 + $1.tokens.count } }
    }

    mutating func readIndex(token: UInt64, at now: Instant) {
        switch self.state {
        case .leader:
            // With a copy of the leader's state at hand, each read would copy the tokens of all others.
            var isTaken = false
            self.withLeader { [limit = self.settings.readsPendingMax] leader in
                isTaken = leader.reads.count < limit
                if isTaken { leader.reads.tokens.append(token) }
            }
            if !isTaken { self.out.append(.readRefused(tokens: [token], .overloaded)) }
        case .follower(var follower):
            guard self.leader != nil else {
                self.out.append(.readRefused(tokens: [token], .notLeader(nil)))
                return
            }
            guard follower.waitingReads.count < self.settings.readsPendingMax else {
                self.out.append(.readRefused(tokens: [token], .overloaded))
                return
            }
            self.state = .follower(FollowerState())
            follower.waitingReads.append(token)
            self.state = .follower(follower)
            if follower.askedReads == nil { self.askReads(at: now) }
        case .preCandidate, .candidate:
            self.out.append(.readRefused(tokens: [token], .notLeader(nil)))
        }
    }

    // MARK: - Leader

    /// Creates a batch from the reads that have arrived so far. Only one batch is under way at a time, and later reads
    /// wait for the next one, unless a heartbeat goes out anyway (`force`). The leader must first have committed an
    /// entry of its own term (§6.4).
    mutating func formReadBatch(force: Bool, at now: Instant) {
        guard case .leader(let leader) = self.state, leader.reads.isGathering, self.hasCommittedInTerm,
            force || leader.reads.batches.isEmpty
        else { return }
        let index = self.commitIndex
        let witnesses = self.witnesses(among: leader)
        self.withLeader { leader in
            leader.reads.witnesses = witnesses
            leader.reads.position += 1
            leader.reads.batches.append(
                LeaderReads.Batch(
                    position: leader.reads.position, index: index, tokens: leader.reads.tokens,
                    remotes: leader.reads.remotes, formedAt: now))
            leader.reads.tokens = []
            leader.reads.remotes = []
        }
        self.confirmReads()
    }

    /// The servers with the latest contact, as few as a quorum needs: with five servers, the leader and two others. A
    /// server that answered the last question is asked again; a silent one is not.
    private func witnesses(among leader: LeaderState) -> [NodeID] {
        var found: [NodeID] = []
        func isEnough() -> Bool {
            Quorum.result(in: self.configuration) { $0 == self.id || found.contains($0) ? true : nil } == .won
        }
        let able = leader.peers.filter { !$0.progress.isQuarantined && self.configuration.isVoter($0.id) }
        for peer in able.sorted(by: { $0.progress.lastContact > $1.progress.lastContact }) where !isEnough() {
            found.append(peer.id)
        }
        return found
    }

    /// After this time without a quorum, the question goes to all servers.
    private static let witnessTimeLimit = Nanoseconds.milliseconds(10)

    /// When waiting reads need a tick: a leader then asks more servers, and a follower asks the leader again.
    var nextReadDeadline: Instant? {
        switch self.state {
        case .leader(let leader):
            guard let oldest = leader.reads.batches.first, leader.reads.witnesses.count < leader.peers.count else {
                return nil
            }
            return oldest.formedAt + Self.witnessTimeLimit
        case .follower(let follower): return follower.askedReads.map { $0.sentAt + $0.timeLimit }
        case .preCandidate, .candidate: return nil
        }
    }

    mutating func askMoreWitnesses(at now: Instant) {
        guard case .leader(let leader) = self.state, let oldest = leader.reads.batches.first,
            now.since(oldest.formedAt) >= Self.witnessTimeLimit, leader.reads.witnesses.count < leader.peers.count
        else { return }
        self.withLeader { $0.reads.witnesses = $0.peers.map(\.id) }
    }

    /// Answers every batch whose position a quorum has confirmed.
    mutating func confirmReads() {
        guard case .leader(let leader) = self.state, !leader.reads.batches.isEmpty else { return }
        let confirmed: UInt64? = Quorum.reached(in: self.configuration) { id in
            id == self.id ? leader.reads.position : leader.countedReadPosition(of: id)
        }
        guard let confirmed else { return }
        let firstOwnIndex: LogIndex = leader.firstOwnIndex
        var ready: [LeaderReads.Batch] = []
        self.withLeader { leader in
            while let batch = leader.reads.batches.first, batch.position <= confirmed {
                ready.append(batch)
                leader.reads.batches.removeFirst()
            }
        }
        for batch in ready {
            invariant(
                batch.index >= firstOwnIndex && batch.index <= self.commitIndex,
                "read at \(batch.index), term from \(firstOwnIndex), commit \(self.commitIndex)")
            if !batch.tokens.isEmpty { self.out.append(.readReady(tokens: batch.tokens, index: batch.index)) }
            for remote in batch.remotes { self.answer(remote, index: batch.index) }
        }
    }

    private mutating func answer(_ remote: LeaderReads.Remote, index: LogIndex) {
        invariant(self.hasCommittedInTerm, "read at \(index) before a commit in term \(self.term)")
        self.withProgress(of: remote.peer) { $0.commitAwaited = max($0.commitAwaited, index) }
        self.send(
            .readIndexResponse(context: remote.context, index: index, refused: false), to: remote.peer, after: .nothing)
    }

    /// The request itself proves that its sender followed this leader after the reads had arrived, so it counts as one
    /// confirmation. With three servers, the leader and the sender are a quorum, and nobody else needs to be asked. The
    /// request confirms no other reads.
    mutating func receiveReadIndexRequest(context: UInt64, confirms: Bool, from peer: NodeID) {
        guard case .leader(let leader) = self.state, leader.reads.remotes.count < self.settings.readsPendingMax else {
            self.send(.readIndexResponse(context: context, index: .zero, refused: true), to: peer, after: .hardState)
            return
        }
        if confirms, self.hasCommittedInTerm,
            Quorum.result(in: self.configuration, { $0 == self.id || $0 == peer ? true : nil }) == .won
        {
            self.answer(LeaderReads.Remote(peer: peer, context: context), index: self.commitIndex)
            return
        }
        self.withLeader { $0.reads.remotes.append(LeaderReads.Remote(peer: peer, context: context)) }
    }

    mutating func dismissReads(_ reads: LeaderReads) {
        var tokens = reads.batches.flatMap(\.tokens)
        tokens += reads.tokens
        if !tokens.isEmpty { self.out.append(.readRefused(tokens: tokens, .lostLeadership)) }
        for remote in reads.batches.flatMap(\.remotes) + reads.remotes {
            self.send(
                .readIndexResponse(context: remote.context, index: .zero, refused: true), to: remote.peer,
                after: .nothing)
        }
    }

    // MARK: - Follower

    /// Sends one request to the leader for all waiting reads.
    private mutating func askReads(timeLimit: Nanoseconds? = nil, at now: Instant) {
        guard case .follower(var follower) = self.state, let leader = self.leader, !follower.waitingReads.isEmpty else {
            return
        }
        invariant(follower.askedReads == nil, "request \(self.nextContext) is still under way")
        self.nextContext += 1
        follower.askedReads = AskedReads(
            context: self.nextContext, tokens: follower.waitingReads, sentAt: now,
            timeLimit: timeLimit ?? self.settings.heartbeatInterval + self.settings.heartbeatInterval)
        follower.waitingReads = []
        self.state = .follower(follower)
        self.send(
            .readIndexRequest(context: self.nextContext, confirms: !self.isQuarantined), to: leader, after: .hardState)
    }

    mutating func receiveReadIndexResponse(context: UInt64, index: LogIndex, refused: Bool, at now: Instant) {
        guard case .follower(var follower) = self.state, let asked = follower.askedReads, asked.context == context
        else {
            return
        }
        follower.askedReads = nil
        self.state = .follower(follower)
        if refused {
            self.out.append(.readRefused(tokens: asked.tokens, .notLeader(self.leader)))
        } else {
            self.out.append(.readReady(tokens: asked.tokens, index: index))
        }
        self.askReads(at: now)
    }

    /// Repeats an unanswered request with a new context, so a late response to the old one is ignored. The wait doubles
    /// each time; otherwise, a response that is slower than the first wait would never be accepted.
    mutating func retryReads(at now: Instant) {
        guard case .follower(let follower) = self.state, let asked = follower.askedReads,
            now.since(asked.sentAt) >= asked.timeLimit
        else { return }
        self.askReadsAnew(timeLimit: min(asked.timeLimit + asked.timeLimit, self.settings.electionTimeoutMax), at: now)
    }

    mutating func askReadsAnew(timeLimit: Nanoseconds? = nil, at now: Instant) {
        guard case .follower(var follower) = self.state else { return }
        if let asked = follower.askedReads {
            follower.waitingReads = asked.tokens + follower.waitingReads
            follower.askedReads = nil
            self.state = .follower(follower)
        }
        if self.leader != nil {
            self.askReads(timeLimit: timeLimit, at: now)
        } else {
            self.refuseReads(.notLeader(nil))
        }
    }

    mutating func refuseReads(_ reason: RefusalReason) {
        guard case .follower(var follower) = self.state else { return }
        let tokens = (follower.askedReads?.tokens ?? []) + follower.waitingReads
        follower.askedReads = nil
        follower.waitingReads = []
        self.state = .follower(follower)
        if !tokens.isEmpty { self.out.append(.readRefused(tokens: tokens, reason)) }
    }
}
