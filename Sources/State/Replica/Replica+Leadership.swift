import Raft
import Registry
import Units

// Confirms that this server still leads. A leader can't know this by itself: it may have been cut off from the network,
// or its process may have been suspended (SIGSTOP, a debugger, a suspended machine) while the others elected a new
// leader. So session renewals, and all decisions after a pause, wait until a quorum has confirmed the leadership. The
// question is the same as for linearizable reads.
extension Replica {
    /// Called before every step. After a pause in which the other servers could have elected a new leader, this server
    /// must ask for confirmation first. The pause does not count as elapsed time in the log's clock.
    mutating func noteTime(_ now: Instant) {
        let pause = now.since(self.calledAt)
        self.calledAt = max(now, self.calledAt)
        // A long gap means a pause, because ticks are at most `longestTick` apart.
        guard pause >= self.settings.raft.electionTimeoutMin else { return }
        self.clock.stoodStill(for: pause)
        self.duties?.confirmation = .needed
    }

    /// Called before a leader's duties. Asks the quorum if necessary.
    mutating func isConfirmed(at now: Instant, into directives: inout [ReplicaDirective]) -> Bool {
        switch self.duties?.confirmation {
        case .given: return true
        case .asked, nil: return false
        case .needed:
            let question = self.internalToken()
            self.duties?.confirmation = .asked(question)
            self.raftStep(.readIndex(token: question), at: now, into: &directives)
            return false
        }
    }

    mutating func renewSession(
        _ id: String, token: UInt64, at now: Instant, into directives: inout [ReplicaDirective]
    ) {
        guard self.duties != nil, self.isLeader else {
            directives.append(.refuse(token: token, .notLeader(self.raft.leader), mayApply: false))
            return
        }
        // The entries that are not applied yet may contain the end of this session, decided by an earlier leader.
        guard self.registry.appliedTerm == self.raft.term else {
            directives.append(.refuse(token: token, .termNotCommitted, mayApply: false))
            return
        }
        // Extend the lease now, so that the session does not expire while the quorum is being asked.
        _ = self.extendLease(of: id, at: now)
        let question = self.internalToken()
        self.renewals[question] = Renewal(token: token, session: id)
        self.raftStep(.readIndex(token: question), at: now, into: &directives)
    }

    /// Returns false when the session does not exist or its end has been proposed. The client must then not be told
    /// that the session is alive.
    private mutating func extendLease(of id: String, at now: Instant) -> Bool {
        guard self.registry.hasSession(id), self.duties?.endingSessions.deadline(of: id) == nil else { return false }
        if let ttl = self.registry.sessionTTL(id) {
            let deadline = now + self.sessionLease(ttl)
            self.duties?.sessions.set(id, deadline: deadline)
        }
        return true
    }

    /// A quorum has confirmed the leadership after the question was asked, and the registry contains everything that
    /// was committed by then.
    mutating func leadershipConfirmed(_ question: UInt64, at now: Instant, into directives: inout [ReplicaDirective]) {
        if let renewal = self.renewals.removeValue(forKey: question) {
            // The registry may have needed time to catch up, and leadership may have been lost and regained meanwhile.
            guard self.isLeader, self.duties != nil, self.registry.appliedTerm == self.raft.term else {
                directives.append(.refuse(token: renewal.token, .notLeader(nil), mayApply: false))
                return
            }
            let found = self.extendLease(of: renewal.session, at: now)
            directives.append(.sessionRenewed(token: renewal.token, found: found))
        } else if self.duties?.confirmation == .asked(question) {
            // Nobody could renew a lease while this process was suspended.
            self.grantFullLeases(at: now)
            self.duties?.confirmation = .given
        }
    }

    mutating func leadershipNotConfirmed(
        _ question: UInt64, _ reason: RefusalReason, into directives: inout [ReplicaDirective]
    ) {
        if let renewal = self.renewals.removeValue(forKey: question) {
            directives.append(.refuse(token: renewal.token, reason, mayApply: false))
        } else if self.duties?.confirmation == .asked(question) {
            self.duties?.confirmation = .needed
        }
    }
}
