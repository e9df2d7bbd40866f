import DequeModule
import Protocol
import Raft
import Registry
import Units

extension Replica {
    mutating func propose(
        _ envelope: LogEnvelope, if condition: (any ProposalCondition)? = nil, token: UInt64, at now: Instant,
        wallTime: UInt64, into directives: inout [ReplicaDirective]
    ) {
        guard self.isLeader else {
            directives.append(.refuse(token: token, .notLeader(self.raft.leader), mayApply: false))
            return
        }
        // Entries of earlier leaders may have later times than this server's clock. Until they are applied, this server
        // does not know these times. A new entry could then have an earlier time, and lock delays would end too early.
        guard self.registry.appliedTerm == self.raft.term else {
            self.proposalRefused(token: token, .notLeader(nil), into: &directives)
            return
        }
        if let reason = self.registry.refusal(of: envelope.command) {
            directives.append(.refuse(token: token, .invalid(reason), mayApply: false))
            return
        }
        if let condition, let reason = self.refusal(of: envelope, by: condition) {
            directives.append(.refuse(token: token, reason, mayApply: false))
            return
        }
        if let restore = self.registry.pendingRestore, token & Self.internalBit == 0,
            let reason = self.refusal(of: envelope, during: restore, at: now)
        {
            directives.append(.refuse(token: token, reason, mayApply: false))
            return
        }
        var stamped = envelope
        self.admitOwnNode(of: &stamped, at: now)
        stamped.format = Self.envelopeFormat
        stamped.wallTimeNs = self.clock.stamp(at: now, wallTime: wallTime)
        stamped.timeOfDayNs = LogClock.isClose(stamped.wallTimeNs, to: wallTime) ? 0 : wallTime
        guard let bytes = stamped.wireBytes else {
            directives.append(.refuse(token: token, .invalid("the command cannot be encoded"), mayApply: false))
            return
        }
        guard bytes.count <= self.settings.largestEntry.rawValue else {
            let text = "a command of \(bytes.count) bytes is larger than \(self.settings.largestEntry.rawValue)"
            directives.append(.refuse(token: token, .invalid(text), mayApply: false))
            return
        }
        self.proposing = stamped
        self.raftStep(.propose(token: token, payloads: [bytes]), at: now, into: &directives)
        self.proposing = nil
    }

    /// The format that this version writes. It is also the newest that this version can read.
    public static var envelopeFormat: UInt32 { 1 }

    mutating func proposed(token: UInt64, at index: LogIndex, term: Term) {
        guard let envelope = self.proposing else { return }
        invariant(
            self.proposals.last.map { $0.index < index || $0.term < term } ?? true,
            "proposal \(index) of term \(term) after \(String(describing: self.proposals.last?.index))")
        self.proposals.append(PendingProposal(index: index, term: term, token: token, envelope: envelope))
    }

    mutating func proposalRefused(
        token: UInt64, _ reason: RefusalReason, into directives: inout [ReplicaDirective]
    ) {
        if token & Self.internalBit == 0 {
            directives.append(.refuse(token: token, reason, mayApply: false))
        }
    }

    // MARK: - Apply

    mutating func apply(_ entries: [Entry], at now: Instant, into directives: inout [ReplicaDirective]) {
        for entry in entries {
            invariant(
                entry.index == self.registry.appliedIndex.next,
                "apply \(entry.index) after \(self.registry.appliedIndex)")
            let pending = self.takeProposal(at: entry, into: &directives)
            switch entry.payload {
            case .configuration(let next):
                let removed: [Member] = self.raft.configuration(at: entry.index.previous).0.members(removedBy: next)
                self.registry.applyConfiguration(
                    removing: removed.map { ($0.id, $0.name) }, at: entry.index, term: entry.term)
            case .noop:
                self.registry.applyEmpty(at: entry.index, term: entry.term)
            case .command(let bytes):
                self.bytesSinceSnapshot += UInt64(bytes.count)
                self.logSizes.add(bytes.count, at: entry.index)
                guard let applied = self.apply(bytes, of: entry, pending: pending, into: &directives) else { return }
                let isStampedHere = self.isLeader && entry.term == self.raft.term
                if !isStampedHere { self.clock.learn(self.registry.newestWallTime, at: now) }
                self.finish(applied, token: pending?.token, envelope: pending?.envelope, at: now, into: &directives)
            }
            self.appliedInStep = true
        }
    }

    /// Returns nil when the server must stop.
    private mutating func apply(
        _ bytes: [UInt8], of entry: Entry, pending: PendingProposal?, into directives: inout [ReplicaDirective]
    ) -> Applied? {
        do {
            let envelope = try pending?.envelope ?? bytes.withUnsafeBytes { try LogEnvelope(wire: $0) }
            guard envelope.format <= Self.envelopeFormat else {
                self.halt(
                    "log entry \(entry.index) has format \(envelope.format), this version knows up to "
                        + "\(Self.envelopeFormat): run the version that wrote it, or a newer one", into: &directives)
                return nil
            }
            let applied = try self.registry.apply(
                envelope, at: entry.index, term: entry.term, defersRows: true)
            if applied.everythingTouched { self.noteRestore(by: envelope) }
            if !applied.changes.isEmpty {
                self.changes.append(
                    LoggedChanges(
                        index: entry.index, wallTime: envelope.wallTimeNs, timeOfDay: envelope.timeOfDayNs,
                        by: envelope.identity,
                        changes: applied.changes))
            }
            return applied
        } catch {
            self.halt("log entry \(entry.index) of term \(entry.term) can't be applied: \(error)", into: &directives)
            return nil
        }
    }

    mutating func passChanges(into directives: inout [ReplicaDirective]) {
        if self.changes.isEmpty { return }
        directives.append(.journal(self.changes))
        self.changes.removeAll(keepingCapacity: true)
    }

    private mutating func finish(
        _ applied: Applied, token: UInt64?, envelope: LogEnvelope?, at now: Instant,
        into directives: inout [ReplicaDirective]
    ) {
        if applied.everythingTouched {
            self.everythingTouched = true
        } else {
            self.touched += applied.touched
        }
        if self.duties != nil {
            self.noteApplied(applied, at: now)
            if let envelope { self.grantFirstLease(after: envelope, at: now) }
        }
        if let token, token & Self.internalBit == 0 {
            if let deferred = applied.deferred { return directives.append(.buildAnswer(token: token, deferred)) }
            directives.append(.answer(token: token, applied.result))
        }
    }

    /// Removes and returns the proposal for this entry, if this server made it. Earlier proposals, and one at the same
    /// index with another term, were overwritten and can never be applied.
    private mutating func takeProposal(at entry: Entry, into directives: inout [ReplicaDirective]) -> PendingProposal? {
        while let first = self.proposals.first, first.index <= entry.index {
            self.proposals.removeFirst()
            if first.index == entry.index, first.term == entry.term { return first }
            if first.token & Self.internalBit == 0 {
                directives.append(.refuse(token: first.token, .lostLeadership, mayApply: false))
            }
        }
        return nil
    }

    /// Leadership was lost, so the next leader determines whether these proposals take effect. The callers retry with
    /// the same sequence number, and the request is applied only once.
    mutating func refuseProposals(into directives: inout [ReplicaDirective]) {
        for proposal in self.proposals where proposal.token & Self.internalBit == 0 {
            directives.append(.refuse(token: proposal.token, .lostLeadership, mayApply: true))
        }
        self.proposals.removeAll()
    }

    mutating func halt(_ reason: String, into directives: inout [ReplicaDirective]) {
        self.halted = true
        directives.append(.halt(reason))
    }
}
