import FoundationEssentials
import Protocol
import Raft
import Registry
import Units

/// The leader's state in memory: session timers, node leases and joining servers. Each new leader starts with new
/// state, in which every lease has its full length.
public struct LeaderDuties: Sendable {
    var term: Term
    var since: Instant
    /// False until the leader has applied the entries of earlier terms.
    var hasCaughtUp: Bool = false
    var sessions = DeadlineQueue()
    /// Sessions whose end has been proposed but not applied yet, each with the time at which to propose it again.
    var endingSessions = DeadlineQueue()
    var nodes = DeadlineQueue()
    /// After the process was suspended, the leader decides nothing until a quorum has confirmed its leadership.
    var confirmation = Confirmation.given
    /// Nodes that are alive although their check is critical or missing.
    var revived: [String] = []
    /// The folded names of nodes whose check was found passing, until a check of the node changes. Each name is reported once a second.
    var passing: Set<ByteKey> = []
    /// Learners that have caught up, each with the time when this was first seen; sorted by id.
    var caughtUp: [(id: NodeID, since: Instant)] = []
    /// The token of the leader's own membership change that is still under way.
    var changeInFlight: UInt64?
    var nextSweep: Instant
    /// The configuration whose servers were last compared with the catalog, and the time of that comparison.
    var reconciledConfiguration = LogIndex.zero
    var reconciledAt = Instant.start
    /// The commit index at two moments. `earlier` is 2 to 4 s old, so a server that stores writes has reached it.
    var committed: (earlier: LogIndex, recent: LogIndex, at: Instant) = (.zero, .zero, .start)
    /// The last write that this leader has proposed during a restore. Before that, it is the end of the log at its election.
    var lastWrite: LogIndex
    /// The restore for which writes are held back.
    var hold: (restore: UInt64, until: Instant)?

    enum Confirmation: Sendable, Equatable {
        case given
        case needed
        /// A quorum was asked; the value is the token of the question.
        case asked(UInt64)
    }

    mutating func membershipAnswered(token: UInt64, _ reason: RefusalReason?) {
        if self.changeInFlight == token { self.changeInFlight = nil }
    }
}

extension Replica {
    /// Detects a gained or lost leadership, once per flush.
    mutating func noteLeadership(at now: Instant, wallTime: UInt64, into directives: inout [ReplicaDirective]) {
        let leads = self.isLeader
        if self.raft.leader != self.knownLeader || self.raft.term != self.knownTerm || leads != self.wasLeader {
            self.knownLeader = self.raft.leader
            self.knownTerm = self.raft.term
            directives.append(.leadership(leader: self.raft.leader, term: self.raft.term, isLeader: leads))
        }
        let stillSame = leads && self.duties?.term == self.raft.term
        if self.wasLeader, !stillSame {
            self.refuseProposals(into: &directives)
            self.duties = nil
        }
        if leads, self.duties == nil { self.beginDuties(at: now) }
        self.wasLeader = leads
    }

    private mutating func beginDuties(at now: Instant) {
        self.duties = LeaderDuties(term: self.raft.term, since: now, nextSweep: now, lastWrite: self.raft.lastIndex)
        self.grantFullLeases(at: now)
    }

    /// Gives every existing session and node a lease of full length and drops all other leases.
    mutating func grantFullLeases(at now: Instant) {
        guard var duties = self.duties else { return }
        duties.sessions.removeAll()
        duties.nodes.removeAll()
        duties.passing = []
        self.registry.forEachSessionWithTTL { id, ttl in
            if duties.endingSessions.deadline(of: id) == nil {
                duties.sessions.set(id, deadline: now + self.sessionLease(ttl))
            }
        }
        for name in self.registry.nodesWithCheck(Self.serfHealth) {
            duties.nodes.set(Self.folded(name), deadline: now + self.settings.nodeLease)
        }
        self.duties = duties
    }

    func sessionLease(_ ttl: Nanoseconds) -> Nanoseconds {
        Nanoseconds(ttl.rawValue * self.settings.sessionTTLFactor)
    }

    static var serfHealth: String { "serfHealth" }

    /// Nodes are found regardless of ASCII case, so each name must have a single lease.
    static func folded(_ name: String) -> String {
        guard name.utf8.contains(where: { (0x41...0x5A).contains($0) }) else { return name }
        return String(decoding: name.utf8.map { (0x41...0x5A).contains($0) ? $0 + 0x20 : $0 }, as: UTF8.self)
    }

    /// Adjusts the timers to the applied changes.
    mutating func noteApplied(_ applied: Applied, at now: Instant) {
        // A restore does not name the rows that it changed.
        if applied.everythingTouched {
            // The backup may have other servers under the names of the present ones.
            self.duties?.reconciledConfiguration = .zero
            return self.grantFullLeases(at: now)
        }
        for touch in applied.touched {
            switch touch.table {
            case .sessions:
                let id = touch.key.description
                if let ttl = self.registry.sessionTTL(id) {
                    if self.duties?.endingSessions.deadline(of: id) == nil,
                        self.duties?.sessions.deadline(of: id) == nil
                    {
                        let deadline = now + self.sessionLease(ttl)
                        self.duties?.sessions.set(id, deadline: deadline)
                    }
                } else {
                    self.duties?.sessions.remove(id)
                    self.duties?.endingSessions.remove(id)
                }
            case .nodes:
                let name = touch.key.description
                if self.registry.hasCheck(Self.serfHealth, onNode: name) {
                    if self.duties?.nodes.deadline(of: name) == nil {
                        self.duties?.nodes.set(name, deadline: now + self.settings.nodeLease)
                    }
                } else {
                    self.duties?.nodes.remove(name)
                }
            case .checks where touch.isPrefix: self.duties?.passing = []
            case .checks: self.duties?.passing.remove(touch.key)
            case .kv, .services:
                break
            }
        }
    }

    mutating func leasesHeld(_ names: [String], at now: Instant) {
        guard self.duties != nil else { return }
        for name in names {
            let key: ByteKey = .init(Self.folded(name))
            self.duties?.nodes.set(key, deadline: now + self.settings.nodeLease)
            if self.duties?.passing.contains(key) == true { continue }
            if self.registry.check(Self.serfHealth, onNode: name)?.status == .passing {
                self.duties?.passing.insert(key)
            } else {
                self.noteAlive(name)
            }
        }
    }

    /// Remembers a node that is alive although its check is not passing. The next sweep corrects the check.
    mutating func noteAlive(_ name: String) {
        guard self.registry.isMisjudged(Self.serfHealth, aliveNode: name),
            let revived = self.duties?.revived, revived.count < 1024, !revived.contains(name)
        else { return }
        self.duties?.revived.append(name)
    }

    // MARK: - On each tick

    mutating func performDuties(at now: Instant, wallTime: UInt64, into directives: inout [ReplicaDirective]) {
        // Until an entry of the leader's own term is applied, no proposal is accepted, so no duty could be completed.
        guard self.isLeader, self.duties != nil, self.registry.appliedTerm == self.raft.term else { return }
        self.noteCaughtUp(at: now)
        guard self.isConfirmed(at: now, into: &directives) else { return }
        self.expireSessions(at: now, wallTime: wallTime, into: &directives)
        guard let sweep = self.duties?.nextSweep, sweep <= now else { return }
        self.duties?.nextSweep = now + .milliseconds(250)
        if let committed = self.duties?.committed, now.since(committed.at) >= .seconds(2) {
            self.duties?.committed = (committed.recent, self.raft.commitIndex, now)
        }
        self.renewServerLeases(at: now)
        self.judgeNodes(at: now, wallTime: wallTime, into: &directives)
        self.removeSilentAgents(at: now, wallTime: wallTime, into: &directives)
        self.reconcileServers(at: now, wallTime: wallTime, into: &directives)
        self.promoteJoined(at: now, into: &directives)
    }

    /// A leader restarts all leases after it has applied a long log, because no renewal could reach it meanwhile.
    private mutating func noteCaughtUp(at now: Instant) {
        guard self.duties?.hasCaughtUp == false, let since = self.duties?.since else { return }
        self.duties?.hasCaughtUp = true
        guard now.since(since) >= self.settings.raft.electionTimeoutMin else { return }
        self.duties?.since = now
        self.grantFullLeases(at: now)
    }

    /// Proposes a command of the leader itself.
    /// - Returns: true when the command is in the log.
    @discardableResult
    mutating func decide(
        _ command: LogCommand, at now: Instant, wallTime: UInt64, into directives: inout [ReplicaDirective]
    ) -> Bool {
        var envelope = LogEnvelope()
        envelope.command = command
        envelope.originNode = self.id.rawValue
        envelope.identity = "leader"
        envelope.decidedInTerm = self.raft.term.rawValue
        let token = self.internalToken()
        self.propose(envelope, token: token, at: now, wallTime: wallTime, into: &directives)
        return self.proposals.last?.token == token
    }

    private mutating func expireSessions(
        at now: Instant, wallTime: UInt64, into directives: inout [ReplicaDirective]
    ) {
        var destroy = LogSessionDestroy()
        while destroy.ids.count < 128, let id = self.duties?.sessions.popExpired(at: now) { destroy.ids.append(id) }
        let fresh = destroy.ids
        // Propose the end of a session again if the first proposal was lost.
        while destroy.ids.count < 256, let id = self.duties?.endingSessions.popExpired(at: now) {
            // A restore may have removed the session in the meantime.
            if self.registry.hasSession(id) { destroy.ids.append(id) }
        }
        guard !destroy.ids.isEmpty else { return }
        for id in destroy.ids { self.duties?.endingSessions.set(id, deadline: now + .seconds(10)) }
        var command = LogCommand()
        command.sessionDestroy = destroy
        guard !self.decide(command, at: now, wallTime: wallTime, into: &directives) else { return }
        // The command is not in the log, because the log is overloaded or leadership is being transferred. The sessions
        // may be renewed until the next attempt.
        for id in fresh {
            self.duties?.endingSessions.remove(id)
            self.duties?.sessions.set(id, deadline: now)
        }
    }

    /// Renews the leases of the servers: of those that answer the leader's appends, and of the leader itself.
    private mutating func renewServerLeases(at now: Instant) {
        guard let since = self.duties?.since else { return }
        let deadline = now + self.settings.nodeLease
        for member in self.raft.configuration.allMembers {
            let recent: Bool
            if member.id == self.id {
                recent = true
            } else if let contact = self.raft.lastContact(with: member.id) {
                // When leadership begins, every server gets a contact time, but that is no sign of life.
                recent = contact > since && now.since(contact) < .seconds(2)
            } else {
                recent = false
            }
            if recent {
                self.duties?.nodes.set(Self.folded(member.name), deadline: deadline)
                self.noteAlive(member.name)
            }
        }
    }
}
