import ClusterAPI
import NodeParts
import Protocol
import Raft
import Registry
import Replica
import Synchronization
import Units

/// Requests from other threads to the replica's thread.
public enum LoopItem: Sendable {
    case input(ReplicaInput)
    case messages([Message])
    case propose(LogEnvelope, by: WriteAuthor?, deadline: Instant, reply: @Sendable (ProposeOutcome) -> Void)
    case read(deadline: Instant, reply: @Sendable (ReadOutcome) -> Void)
    case renewSession(String, deadline: Instant, reply: @Sendable (RenewOutcome) -> Void)
    case administer(Administration, deadline: Instant, reply: @Sendable (RefusalReason?) -> Void)
    case status(reply: @Sendable (PeerRaftStatus) -> Void)
    case stop
}

public enum Administration: Sendable {
    case join(Member)
    case change(MembershipChange)
    case transfer(to: NodeID?)
}

public enum ReadOutcome: Sendable { case readable, refused(RefusalReason) }
public enum RenewOutcome: Sendable { case renewed(found: Bool), refused(RefusalReason) }

/// State that other threads may read. Published after each batch.
public struct Published: Sendable {
    var state: SharedRegistry
    public var registry: Registry { self.state.registry }
    public var isReady = false
    public var leader: NodeID?
    public var isLeader = false
    var term = Term.zero
    /// The candidate that this server voted for in `term`.
    var vote: NodeID?
    public var configuration = Configuration.empty
    public private(set) var formerServers = FormerServers()
    var lastLeaderContact = Instant.start
    var caughtUpAt: Instant = .start
    var isQuarantined: Bool = false
    /// When this server, as the leader, last saw that a follower lacks acknowledged entries.
    var lostEntries: [NodeID: Instant] = [:]
    /// Why the server stopped. Nil while it runs.
    var halted: String?
    public var conflict: LogConflict?
    /// This server accepts that leader although it has revoked it: see `ConflictHealer`.
    public var pardoned: NodeID?

    public init(_ registry: Registry) { self.state = SharedRegistry(registry) }

    var leaderMember: Member? { self.leader.flatMap { self.configuration.member($0) } }

    var leaderStanding: LeaderStanding {
        LeaderStanding(
            hasLeader: self.leader != nil, isHalted: self.halted != nil, term: self.term,
            appliedTerm: self.registry.appliedTerm)
    }

    /// A snapshot may be from between a shut-out and its undoing. The log, which is not applied yet, then has that server as a voter.
    public func isRevoked(_ id: NodeID) -> Bool {
        self.registry.isRevoked(id) && (self.isReady || !self.configuration.isVoter(id))
    }

    /// The leader, as far as the server `id` knows. Without an address if it is that server itself.
    public func knownLeader(to id: NodeID) -> (member: Member, isSelf: Bool)? {
        if self.isLeader { return (Member(id: id), true) }
        return self.leaderMember.map { ($0, false) }
    }

    /// Returns nil if `mustBeReady` is set and the server may not show its state yet, during a conflict, and after a halt.
    public func view(mustBeReady: Bool, at now: Instant) -> ReadView? {
        if mustBeReady, !self.isReady { return nil }
        if self.halted != nil || self.conflict != nil { return nil }
        return ReadView(
            self.state, lastContact: self.isLeader ? .zero : now.since(self.caughtUpAt),
            knownLeader: self.leader != nil)
    }

    /// - Parameter state: the replica's new state. It is exchanged for the previous one, so that the caller can release
    ///   that outside of the lock. The release may free a lot of memory.
    mutating func show(_ replica: Replica, _ state: inout SharedRegistry) {
        swap(&self.state, &state)
        self.isReady = replica.isReady
        self.leader = replica.raft.leader
        self.isLeader = replica.isLeader
        self.term = replica.raft.term
        self.vote = replica.raft.vote
        self.configuration = replica.raft.configuration
        if replica.raft.configurationIndex > self.formerServers.index { self.noteRemovals(replica) }
        self.lastLeaderContact = replica.raft.lastLeaderContact
        self.caughtUpAt = replica.raft.caughtUpAt
        self.isQuarantined = replica.raft.isQuarantined
        self.conflict = replica.raft.conflict
    }

    private mutating func noteRemovals(_ replica: Replica) {
        self.formerServers.advance(
            to: replica.raft.commitIndex, configuration: replica.raft.configuration(at:),
            isRevoked: replica.registry.isRevoked)
    }
}

/// Everyone who waits for answers of the replica. Each gets exactly one answer. The state that an answer refers to is
/// visible before the answer is sent.
public struct PendingRequests {
    private enum Waiter {
        case propose(@Sendable (ProposeOutcome) -> Void, WriteAuthor?)
        case read(@Sendable (ReadOutcome) -> Void)
        case renew(@Sendable (RenewOutcome) -> Void)
        case administer(@Sendable (RefusalReason?) -> Void)
    }

    private struct Publication {
        var touched: [Touch] = []
        var everything = false
        var isNeeded = false
        var leadershipChanged = false

        mutating func add(_ directive: ReplicaDirective) {
            switch directive {
            case .publish(let keys, let everything):
                self.isNeeded = true
                self.touched += keys
                self.everything = self.everything || everything
            case .leadership:
                self.isNeeded = true
                self.leadershipChanged = true
            case .persist, .send, .fetchEntries, .readSnapshotChunk, .storeSnapshotChunk, .installSnapshot,
                .takeSnapshot, .compact, .answer, .buildAnswer, .refuse, .readable, .readRefused, .sessionRenewed,
                .administered,
                .journal, .trace, .halt:
                break
            }
        }
    }

    private var waiters: [UInt64: (waiter: Waiter, deadline: Instant)] = [:]
    private var nextToken: UInt64 = 0
    private var nextExpiry = Instant.start
    private var lastContactPublished = Instant.start
    private let builder: (any TaskExecutor)?

    /// - Parameter builder: builds large results. Nil to do that on the caller's thread.
    public init(builder: (any TaskExecutor)? = nil) { self.builder = builder }

    /// Registers the waiting caller of a request, and returns the replica's input for it. Nil for items that are not
    /// such requests.
    public mutating func input(for item: LoopItem) -> ReplicaInput? {
        switch item {
        case .propose(let envelope, let author, let deadline, let reply):
            let token = self.register(.propose(reply, author), deadline: deadline)
            guard let author else { return .propose(token: token, envelope: envelope) }
            return .proposeIf(author, token: token, envelope: envelope)
        case .read(let deadline, let reply):
            return .read(token: self.register(.read(reply), deadline: deadline))
        case .renewSession(let id, let deadline, let reply):
            return .renewSession(token: self.register(.renew(reply), deadline: deadline), id: id)
        case .administer(let administration, let deadline, let reply):
            let token = self.register(.administer(reply), deadline: deadline)
            switch administration {
            case .join(let member): return .join(token: token, member)
            case .change(let change): return .changeMembership(token: token, change)
            case .transfer(let to): return .transferLeadership(token: token, to: to)
            }
        case .input, .messages, .status, .stop: return nil
        }
    }

    private mutating func register(_ waiter: Waiter, deadline: Instant) -> UInt64 {
        self.nextToken += 1
        self.waiters[self.nextToken] = (waiter, deadline)
        return self.nextToken
    }

    private mutating func take(_ token: UInt64) -> Waiter? { self.waiters.removeValue(forKey: token)?.waiter }

    /// Runs after each batch. Publishes the new state first and sends the answers afterwards.
    /// - Parameter replica: is only read. Without `inout`, the caller would copy it for each batch: 4 % of a single write.
    public mutating func tell(
        _ directives: [ReplicaDirective], of replica: inout Replica, published: borrowing Mutex<Published>,
        watches: WatchHub, leadershipChanged: () -> Void
    ) {
        var publication = Publication()
        for directive in directives { publication.add(directive) }
        if publication.isNeeded || self.contactMoved(replica) {
            Self.publish(replica, publication, published, watches)
        }
        if publication.leadershipChanged { leadershipChanged() }
        for directive in directives { self.answer(directive) }
    }

    /// Publishes the state before the first batch.
    public static func publish(_ replica: Replica, to published: borrowing Mutex<Published>, watches: WatchHub) {
        Self.publish(replica, Publication(), published, watches)
    }

    private static func publish(
        _ replica: Replica, _ publication: Publication, _ published: borrowing Mutex<Published>, _ watches: WatchHub
    ) {
        var state = SharedRegistry(replica.registry)
        published.withLock { $0.show(replica, &state) }
        if publication.everything || !publication.touched.isEmpty {
            watches.publish(
                publication.touched, at: replica.registry.appliedIndex, everything: publication.everything)
        }
    }

    private mutating func answer(_ directive: ReplicaDirective) {
        switch directive {
        case .answer(let token, let result):
            if case .propose(let reply, _) = self.take(token) { reply(.applied(result)) }
        case .buildAnswer(let token, let deferred):
            guard case .propose(let reply, let author) = self.take(token) else { return }
            let build: @Sendable () -> Void = { reply(.applied(deferred.build { author?.maySee($0) ?? true })) }
            guard let builder = self.builder else { return build() }
            Task(executorPreference: builder) { build() }
        case .refuse(let token, let reason, let mayApply):
            self.refuse(token, reason, mayApply: mayApply)
        case .readable(let tokens):
            for token in tokens {
                if case .read(let reply) = self.take(token) { reply(.readable) }
            }
        case .readRefused(let tokens, let reason):
            for token in tokens { self.refuse(token, reason, mayApply: false) }
        case .sessionRenewed(let token, let found):
            if case .renew(let reply) = self.take(token) { reply(.renewed(found: found)) }
        case .administered(let token, let reason):
            if case .administer(let reply) = self.take(token) { reply(reason) }
        case .persist, .send, .fetchEntries, .readSnapshotChunk, .storeSnapshotChunk, .installSnapshot,
            .takeSnapshot, .compact, .journal, .publish, .leadership, .trace, .halt:
            break
        }
    }

    private mutating func refuse(_ token: UInt64, _ reason: RefusalReason, mayApply: Bool) {
        switch self.take(token) {
        case .propose(let reply, _): reply(.refused(reason, mayApply: mayApply))
        case .read(let reply): reply(.refused(reason))
        case .renew(let reply): reply(.refused(reason))
        case .administer(let reply): reply(reason)
        case nil: break
        }
    }

    /// True if somebody waits for an answer.
    public var isWaiting: Bool { !self.waiters.isEmpty }

    /// Runs ten times a second, and refuses the requests whose deadline has passed.
    public mutating func expire(at now: Instant) {
        guard now >= self.nextExpiry else { return }
        self.nextExpiry = now + .milliseconds(100)
        let late = self.waiters.filter { $0.value.deadline <= now }.keys.sorted()
        for token in late { self.refuse(token, .timedOut, mayApply: true) }
    }

    /// Refuses all requests, after the replica has ended.
    public mutating func refuseAll() {
        for token in self.waiters.keys.sorted() { self.refuse(token, .lostLeadership, mayApply: true) }
    }

    /// True if the last contact with a leader is at least 100 ms newer than the published one.
    private mutating func contactMoved(_ replica: Replica) -> Bool {
        let contact = replica.raft.lastLeaderContact
        guard contact.since(self.lastContactPublished) >= .milliseconds(100) else { return false }
        self.lastContactPublished = contact
        return true
    }
}
