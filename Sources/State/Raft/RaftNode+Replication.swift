import Units

// Proposals, appends and commit (dissertation §3.5, §3.6, §10.2).
extension RaftNode {
    // MARK: - Leader: proposals

    mutating func propose(_ payloads: [[UInt8]], token: UInt64) {
        guard case .leader(let leader) = self.state else {
            self.out.append(.proposalRefused(token: token, .notLeader(self.leader)))
            return
        }
        if self.isDiskFull {
            self.out.append(.proposalRefused(token: token, .diskFull))
            return
        }
        if leader.transfer != nil {
            self.out.append(.proposalRefused(token: token, .notLeader(nil)))
            return
        }
        let bytes = payloads.reduce(0) { $0 + $1.count }
        // A single proposal is always accepted, whatever its size. Otherwise a large one could never succeed.
        if leader.uncommittedBytes > 0, leader.uncommittedBytes + bytes > self.settings.uncommittedBytes.rawValue {
            self.out.append(.proposalRefused(token: token, .overloaded))
            return
        }
        let first = self.log.lastIndex.next
        for payload in payloads {
            self.append(Entry(term: self.term, index: self.log.lastIndex.next, payload: .command(payload)))
        }
        self.withLeader { $0.uncommittedBytes += bytes }
        self.out.append(.proposed(token: token, first: first, term: self.term))
    }

    // MARK: - Leader: sending

    /// Runs once per flush and sends each server what it lacks.
    mutating func replicate(at now: Instant) {
        self.formReadBatch(force: false, at: now)
        for id in self.peerIDs { self.sendAppend(to: id, force: false, at: now) }
    }

    /// The facts that sending needs. It is not the `Progress` itself, because holding a copy would force another copy
    /// at each change of its window.
    private struct SendState {
        var nextIndex: LogIndex
        var isInSnapshot: Bool
        var mayCarry: Bool
        var hasNews: Bool
    }

    private func sendState(for peer: NodeID) -> SendState? {
        guard case .leader(let leader) = self.state, let position = leader.position(of: peer) else { return nil }
        return SendState(
            nextIndex: leader.peers[position].progress.nextIndex,
            isInSnapshot: leader.peers[position].progress.isInSnapshot,
            mayCarry: leader.peers[position].progress.mayCarryEntries(self.settings),
            hasNews: leader.peers[position].progress.hasNews(
                commit: self.commitIndex, isLast: self.commitIndex == self.log.lastIndex,
                readPosition: leader.reads.witnesses.contains(peer) ? leader.reads.position : 0))
    }

    /// Sends appends as far as the server's window allows. With `force`, it sends at least one, as a heartbeat.
    mutating func sendAppend(to peer: NodeID, force: Bool, at now: Instant) {
        var isForced = force
        while let sendState = self.sendState(for: peer) {
            let previous = sendState.nextIndex.previous
            guard !sendState.isInSnapshot, let previousTerm = self.log.term(at: previous) else {
                if !sendState.isInSnapshot { self.startSnapshot(to: peer, at: now) }
                // Entries wait for the snapshot. Until then, the server only needs to know that there is a leader.
                if isForced { self.sendHeartbeat(to: peer, previous: .zero, previousTerm: .zero) }
                return
            }
            let carries = sendState.mayCarry && sendState.nextIndex <= self.log.lastIndex
            guard carries, self.log.isCached(sendState.nextIndex) else {
                if carries { self.fetch(from: sendState.nextIndex, for: peer) }
                if isForced || (!carries && sendState.hasNews) {
                    self.sendHeartbeat(to: peer, previous: previous, previousTerm: previousTerm)
                }
                return
            }
            let entries = self.log.entries(
                from: sendState.nextIndex, through: self.log.lastIndex, maxCount: self.settings.appendEntriesMax,
                maxBytes: self.settings.appendBytes.rawValue)
            self.send(entries, to: peer, previous: previous, previousTerm: previousTerm)
            isForced = false
        }
    }

    private mutating func send(_ entries: [Entry], to peer: NodeID, previous: LogIndex, previousTerm: Term) {
        invariant(
            !entries.isEmpty && entries[0].index == previous.next, "\(entries.count) entries do not follow \(previous)")
        let bytes = entries.reduce(0) { $0 + $1.payload.byteCount }
        let last = previous.advanced(by: entries.count)
        let append = self.append(entries, to: peer, previous: previous, previousTerm: previousTerm)
        self.withProgress(of: peer) { progress in
            switch progress.state {
            case .probe: progress.isPaused = true
            case .replicate:
                progress.nextIndex = last.next
                progress.sent(through: last, bytes: bytes)
            case .snapshot: break
            }
        }
        self.send(.append(append), to: peer, after: .nothing)
    }

    private mutating func sendHeartbeat(to peer: NodeID, previous: LogIndex, previousTerm: Term) {
        self.send(
            .append(self.append([], to: peer, previous: previous, previousTerm: previousTerm)), to: peer,
            after: .nothing)
    }

    /// Creates an append. Sequence 0 requests a response only if the append is rejected. It is used when the append has
    /// no content but the commit index; the next heartbeat gets a response.
    private mutating func append(
        _ entries: [Entry], to peer: NodeID, previous: LogIndex, previousTerm: Term
    ) -> Message.Append {
        var readPosition: UInt64 = 0
        var sequence: UInt64 = 0
        var knowsQuarantine = false
        let commit = self.commitIndex
        self.withLeader { leader in
            readPosition = leader.reads.position
            guard let position = leader.position(of: peer) else { return }
            knowsQuarantine = leader.peers[position].progress.isQuarantined
            let wantsAnswer =
                !entries.isEmpty || readPosition > leader.peers[position].progress.readPositionSent
                || leader.peers[position].progress.commitSent >= min(commit, previous)
            if wantsAnswer {
                leader.peers[position].progress.sequence += 1
                sequence = leader.peers[position].progress.sequence
            }
            leader.peers[position].progress.readPositionSent = readPosition
            leader.peers[position].progress.commitSent = min(commit, previous.advanced(by: entries.count))
        }
        return Message.Append(
            previousIndex: previous, previousTerm: previousTerm, entries: entries, commit: commit,
            readPosition: readPosition, sequence: sequence, knowsQuarantine: knowsQuarantine)
    }

    // MARK: - Entries from disk

    private mutating func fetch(from first: LogIndex, for peer: NodeID) {
        invariant(
            first >= self.log.firstIndex && first < self.log.cacheFirst,
            "fetch \(first), log from \(self.log.firstIndex), cache from \(self.log.cacheFirst)")
        self.withProgress(of: peer) { $0.isFetching = true }
        self.out.append(
            .fetchEntries(
                peer: peer, from: first, to: self.log.cacheFirst.previous,
                maxBytes: self.settings.appendBytes.rawValue))
    }

    mutating func fetched(_ entries: [Entry], from: LogIndex, for peer: NodeID, at now: Instant) {
        if peer == self.id {
            self.isFetchingToApply = false
            self.handToApply(
                Array(entries.prefix { $0.index <= self.commitIndex && self.log.term(at: $0.index) == $0.term }))
            return
        }
        guard let progress = self.progress(of: peer), progress.isFetching else { return }
        self.withProgress(of: peer) { $0.isFetching = false }
        guard progress.nextIndex == from else { return }
        guard let first = entries.first, first.index == from, let previousTerm = self.log.term(at: from.previous),
            entries.allSatisfy({ self.log.term(at: $0.index) == $0.term })
        else {
            // The entries were compacted or rewritten while they were being read.
            if from < self.log.firstIndex { self.startSnapshot(to: peer, at: now) }
            return
        }
        self.send(entries, to: peer, previous: from.previous, previousTerm: previousTerm)
    }

    // MARK: - Follower

    mutating func receiveAppend(_ append: Message.Append, from peer: NodeID, at now: Instant) {
        self.heard(from: peer, at: now)
        if self.shunsLeader { return }
        defer { self.noteProgress(towards: append.commit, at: now) }
        if append.knowsQuarantine { self.healQuarantine(by: append.commit) }
        // While a snapshot is being loaded, the server appends nothing but still answers the heartbeats that accompany
        // the snapshot.
        if self.installing != nil, append.previousIndex > .zero || !append.entries.isEmpty { return }
        guard self.isWellFormed(append) else {
            self.trace(.ignored("malformed append from \(peer)"))
            return
        }
        if let index = self.firstContradiction(in: append) {
            return self.reportContradiction(at: index, by: peer, at: now)
        }
        var previous = append.previousIndex
        var entries = append.entries[...]
        // Committed entries equal the leader's. Skip them, because they may have been compacted.
        if previous < self.commitIndex, previous > .zero || !entries.isEmpty {
            let known = min(entries.count, self.commitIndex.distance(from: previous))
            entries = entries.dropFirst(known)
            previous = previous.advanced(by: known)
        } else if previous == .zero || self.log.term(at: previous) == append.previousTerm {
            // The logs agree up to `previous` (§3.5).
        } else {
            self.refuse(append, from: peer)
            return
        }
        let verified = previous.advanced(by: entries.count)
        if let conflict = entries.firstIndex(where: { self.log.term(at: $0.index) != $0.term }) {
            if self.isDiskFull {
                self.showLife(after: append, to: peer)
                return
            }
            if entries[conflict].index <= self.log.lastIndex { self.truncate(from: entries[conflict].index) }
            for entry in entries[conflict...] { self.append(entry) }
        }
        self.commit(through: min(append.commit, verified))
        self.liftQuarantineIfHealed()
        guard append.sequence > 0 else { return }
        if self.owesSignOfLife(at: now) { self.showLife(after: append, to: peer) }
        self.send(
            .appendResponse(
                Message.AppendResponse(
                    rejected: false, matchIndex: verified, hintIndex: .zero, hintTerm: .zero,
                    readPosition: append.readPosition, sequence: append.sequence, applied: self.appliedIndex,
                    quarantined: self.isQuarantined, replaying: self.isReplaying)),
            to: peer, after: .log)
    }

    /// Answers when the disk is full or slow. Sequence 0 says nothing about the log. The answer only shows that this server
    /// is alive and follows the leader, so the leader keeps its quorum.
    private mutating func showLife(after append: Message.Append, to peer: NodeID) {
        self.send(
            .appendResponse(
                Message.AppendResponse(
                    rejected: true, matchIndex: .zero, hintIndex: self.log.lastIndex, hintTerm: self.log.lastTerm,
                    readPosition: append.readPosition, sequence: 0, applied: self.appliedIndex,
                    quarantined: self.isQuarantined, replaying: self.isReplaying)),
            to: peer, after: .hardState)
    }

    /// Under steady writes a follower may always be a little behind, so it counts by the last commit index that it has reached.
    private mutating func noteProgress(towards commit: LogIndex, at now: Instant) {
        if let awaited = self.awaitedCommit {
            if self.commitIndex < awaited.index { return }
            self.committedAt = max(self.committedAt, awaited.heard)
        }
        if self.commitIndex >= commit { self.committedAt = now }
        self.awaitedCommit = self.commitIndex < commit ? (commit, now) : nil
    }

    /// The leader of this term is alive.
    mutating func heard(from leader: NodeID, at now: Instant) {
        invariant(self.role != .leader, "two leaders in term \(self.term): \(self.id) and \(leader)")
        let followed: NodeID? = self.shunsLeader ? nil : leader
        if self.role != .follower || self.leader != followed {
            self.becomeFollower(term: self.term, leader: followed, at: now)
        }
        self.noteLeaderContact(at: now, after: self.lastLeaderContact)
        self.failedElections = 0
        self.electionDeadline = now + self.randomElectionTimeout()
    }

    private func isWellFormed(_ append: Message.Append) -> Bool {
        var index = append.previousIndex
        var term = append.previousTerm
        for entry in append.entries {
            if entry.index != index.next || entry.term < term || entry.term > self.term { return false }
            index = entry.index
            term = entry.term
        }
        return true
    }

    /// Rejects the append with a hint where the leader should try next: the largest index whose term is not above the
    /// term that the leader tried.
    private mutating func refuse(_ append: Message.Append, from peer: NodeID) {
        let hint = self.log.lastIndex(
            notAbove: min(append.previousIndex, self.log.lastIndex), termAtMost: append.previousTerm)
        invariant(
            hint <= min(append.previousIndex, self.log.lastIndex),
            "hint \(hint) for \(append.previousIndex), log ends at \(self.log.lastIndex)")
        let index = max(hint, self.commitIndex)
        self.send(
            .appendResponse(
                Message.AppendResponse(
                    rejected: true, matchIndex: append.previousIndex, hintIndex: index,
                    hintTerm: self.log.term(at: index) ?? .zero, readPosition: append.readPosition,
                    sequence: append.sequence, applied: self.appliedIndex, quarantined: self.isQuarantined,
                    replaying: self.isReplaying)),
            to: peer, after: .hardState)
    }

    // MARK: - Leader: answers

    mutating func receiveAppendResponse(_ response: Message.AppendResponse, from peer: NodeID, at now: Instant) {
        guard case .leader(let leader) = self.state, let position = leader.position(of: peer) else { return }
        guard response.sequence <= leader.peers[position].progress.sequence, response.matchIndex <= self.log.lastIndex
        else {
            self.trace(.ignored("answer of \(peer) to an append that was never sent"))
            return
        }
        let isOld = !response.quarantined && response.sequence <= leader.peers[position].progress.quarantinedThrough
        self.withProgress(of: peer) {
            $0.lastContact = now
            if response.quarantined { $0.heardOfQuarantine() } else if !isOld { $0.isQuarantined = false }
            ($0.appliedIndex, $0.isReplaying) = (response.applied, response.replaying)
            $0.readPosition = max($0.readPosition, response.readPosition)
        }
        // The server sent this response before its disk lost entries, so it may no longer have what it accepted.
        if isOld, response.sequence > 0 { return self.confirmReads() }
        if response.rejected {
            self.repair(peer, response)
        } else {
            if !response.quarantined { self.noteCopy(on: peer, through: response.matchIndex, at: now) }
            self.accepted(response, by: peer)
        }
        self.confirmReads()
    }

    private mutating func accepted(_ response: Message.AppendResponse, by peer: NodeID) {
        self.withProgress(of: peer) { progress in
            progress.acceptedSequence = max(progress.acceptedSequence, response.sequence)
            progress.matchIndex = max(progress.matchIndex, response.matchIndex)
            switch progress.state {
            case .probe:
                // Only the response to the current probe counts, not a late one for a lower index.
                if response.matchIndex >= progress.nextIndex.previous { progress.becomeReplicate() }
            case .replicate: progress.acknowledged(through: response.matchIndex)
            case .snapshot(let send):
                if progress.matchIndex >= send.meta.index { progress.becomeProbe(nextIndex: progress.matchIndex.next) }
            }
        }
        self.maybeCommit()
        self.continueTransfer()
    }

    /// The server's log differs at `matchIndex`, which here names the rejected previous index. Go back by a whole term.
    private mutating func repair(_ peer: NodeID, _ response: Message.AppendResponse) {
        guard let progress = self.progress(of: peer), response.sequence > progress.ignoredThrough else { return }
        let refused = response.matchIndex
        let hint = min(response.hintIndex, refused.previous)
        if refused <= progress.matchIndex {
            // If the rejection is older than a later acceptance, it is outdated. If it is newer, the server's disk has
            // lost acknowledged entries, and its progress restarts from where it is now.
            guard response.sequence > progress.acceptedSequence else { return }
            if !progress.isQuarantined { self.trace(.entriesLost(peer: peer, acknowledged: progress.matchIndex)) }
            self.withProgress(of: peer) {
                $0.matchIndex = .zero
                $0.becomeProbe(nextIndex: min(refused, hint.next))
            }
            return
        }
        if case .probe = progress.state, refused != progress.nextIndex.previous { return }
        if case .snapshot = progress.state { return }
        let agreed =
            response.hintTerm > .zero
            ? self.log.lastIndex(notAbove: hint, termAtMost: response.hintTerm) : hint
        self.withProgress(of: peer) { $0.becomeProbe(nextIndex: min(refused, agreed.next)) }
    }

    mutating func peerUnreachable(_ peer: NodeID) {
        self.withProgress(of: peer) { progress in
            if progress.state == .replicate { progress.becomeProbe(nextIndex: progress.matchIndex.next) }
        }
    }

    // MARK: - Commit

    /// Commits the newest entry of the leader's own term that a quorum has on disk, and with it all earlier entries (§3.6.2).
    mutating func maybeCommit() {
        guard case .leader(let leader) = self.state else { return }
        let durable = self.durableIndex
        let own = self.isQuarantined ? .zero : durable
        let reached: LogIndex? = Quorum.reached(in: self.configuration) { id in
            if id == self.id { return own }
            return leader.countedMatch(of: id)
        }
        guard let reached, reached > self.commitIndex, self.log.term(at: reached) == self.term else { return }
        self.commit(through: reached)
    }

    mutating func commit(through index: LogIndex) {
        guard index > self.commitIndex else { return }
        invariant(index <= self.log.lastIndex, "commit \(index) beyond the log's end \(self.log.lastIndex)")
        invariant(self.installing == nil, "commit \(index) while a snapshot is loaded")
        invariant(
            self.role == .follower || self.log.term(at: index) == self.term,
            "commit \(index) by counting copies, but not of term \(self.term)")
        let before = self.commitIndex
        self.commitIndex = index
        if case .leader = self.state { self.released(from: before, through: index) }
        if self.configurationIndex > before, self.configurationIndex <= index {
            self.trace(.configurationCommitted(self.configuration, at: self.configurationIndex))
        }
        if case .leader = self.state { self.afterCommit() }
    }

    /// Committed bytes no longer count towards the limit.
    private mutating func released(from before: LogIndex, through index: LogIndex) {
        let bytes = self.log.commandBytes(above: before, through: index)
        self.withLeader { $0.uncommittedBytes = max(0, $0.uncommittedBytes - bytes) }
    }

    private mutating func afterCommit() {
        guard case .leader(let leader) = self.state, self.commitIndex >= leader.firstOwnIndex else { return }
        if self.configurationIndex <= self.commitIndex { self.continueChange() }
    }
}
