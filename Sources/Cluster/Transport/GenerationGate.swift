import Certificates
import Protocol
import Raft
import Synchronization
import Units

/// Keeps the servers of different generations apart, and agents away from old ones. Each greeting says the generation of its
/// node, and each refusal the newest one that its node knows.
///
/// A node without a log *follows*: its generation is the newest that it has heard of. A server with a log keeps the generation of
/// that log. If it hears of a newer one, it is *superseded*, and refuses everybody. Only the heirs of a restore go on.
///
/// A cluster that has kept serving was not lost. For its nodes the newer generation is only a *rival*, until an operator decides.
public final class GenerationGate: Sendable {
    private struct State {
        var own: Generation?
        var newest: Generation?
        var rival: Generation?
        var served: ServedTimes
        var follows: Bool
        var observer: (@Sendable () -> Void)?
        var ignored: [NodeID] = []

        func outlasts(_ generation: Generation, as id: NodeID, at now: UInt64) -> Bool {
            !generation.binds(id) && self.served.outlast(generation.time, isServing: self.served.isServing(at: now))
        }
    }

    /// What a peer has said in its greeting.
    struct Claim: Sendable, Hashable {
        var generation: Generation?
        /// When the peer's history began, in nanoseconds since 1970; 0 if that is unknown.
        let historyBegan: UInt64
        let served: ServedTimes
        let isServing: Bool
        /// True if this node has taken the generation for a rival.
        var isResisted: Bool = false

        init(_ hello: PeerHello) {
            (self.generation, self.historyBegan) = (Generation(hello.generation), hello.historyBeganNs)
            (self.served, self.isServing) = (ServedTimes(bounds: hello.served), hello.isServing)
        }

        func outlasts(_ newer: Generation, as id: NodeID) -> Bool {
            newer.isNewer(than: self.generation) && !newer.binds(id)
                && self.served.outlast(newer.time, isServing: self.isServing)
        }
    }

    private let state: Mutex<State>
    private let changes = Atomic<UInt64>(0)
    private let historyBegan: @Sendable () -> UInt64
    private let wallTime: @Sendable () -> UInt64

    /// - Parameters:
    ///   - own: the generation of this server's log.
    ///   - newest: the newest that this node has heard of.
    ///   - historyBegan: when the history of this server's state began; 0 if that is unknown. It must return quickly.
    public init(
        own: Generation? = nil, newest: Generation? = nil, follows: Bool = true, served: ServedTimes = ServedTimes(),
        historyBegan: @escaping @Sendable () -> UInt64 = { 0 }, wallTime: @escaping @Sendable () -> UInt64 = { 0 }
    ) {
        let newest = [own, newest].compactMap { $0 }.max()
        self.state = Mutex(State(own: follows ? newest : own, newest: newest, served: served, follows: follows))
        (self.historyBegan, self.wallTime) = (historyBegan, wallTime)
    }

    public var own: Generation? { self.state.withLock { $0.own } }
    public var newest: Generation? { self.state.withLock { $0.newest } }
    /// The generation that has superseded this server's.
    public var successor: Generation? { self.state.withLock { $0.own == $0.newest ? nil : $0.newest } }
    /// The newest generation that this node does not obey, because its cluster has kept serving.
    public var rival: Generation? {
        self.state.withLock { $0.rival?.isNewer(than: $0.newest) == true ? $0.rival : nil }
    }
    public var served: ServedTimes { self.state.withLock { $0.served } }

    /// This server had a leader at that time.
    public func noteServing(at time: UInt64) { self.state.withLock { $0.served.note(time) } }

    /// A client agent has its lease at this server. It takes that server's side if two clusters run.
    public func noteLease(at server: RemotePeer, as id: NodeID) {
        self.noteServing(at: self.wallTime())
        guard let claim = server.claim else { return }
        if let generation = claim.generation { self.learn(generation, as: id) }
        self.change { state in
            guard let newest = state.newest, claim.outlasts(newest, as: server.identity.nodeID) else { return }
            (state.own, state.newest, state.rival) = (claim.generation, claim.generation, newest)
        }
    }

    /// `observer` is called on an event loop when `newest` has changed, or the rival of a server. Nil removes it.
    public func observe(_ observer: (@Sendable () -> Void)?) { self.state.withLock { $0.observer = observer } }

    public static let ignoredMax: Int = 32

    /// These servers can tell of no recovery. A client agent has no state from which it would know that they are shut out.
    public var ignored: [NodeID] {
        get { self.state.withLock { $0.ignored } }
        set { self.state.withLock { $0.ignored = Array(newValue.suffix(Self.ignoredMax)) } }
    }

    /// Call it before an empty log gets entries.
    /// - Parameter isFounder: true if the log is that of a new cluster, which has no generation.
    /// - Returns: the generation of the log.
    public func settle(isFounder: Bool) -> Generation? {
        defer { self.changes.wrappingAdd(1, ordering: .releasing) }
        return self.state.withLock { state in
            state.follows = false
            if isFounder { (state.own, state.served) = (nil, ServedTimes()) }
            return state.own
        }
    }

    /// Call it when the log has stayed empty after `settle`.
    public func follow() {
        self.state.withLock { ($0.follows, $0.own) = (true, $0.newest) }
        self.changes.wrappingAdd(1, ordering: .releasing)
    }

    // MARK: - Connections

    /// The version rises when a peer that was accepted may no longer be.
    var version: UInt64 { self.changes.load(ordering: .acquiring) }

    func greeting(_ hello: PeerHello) -> PeerHello {
        var hello = hello
        let (own, follows, served) = self.state.withLock { ($0.own, $0.follows, $0.served) }
        if !follows { (hello.served, hello.isServing) = (served.bounds, served.isServing(at: self.wallTime())) }
        if let own { hello.generation = own.wire }
        hello.followsGeneration = follows
        hello.historyBeganNs = self.historyBegan()
        return hello
    }

    func refusal(_ hello: PeerHello) -> PeerHello {
        var hello = hello
        if let newest = self.newest { hello.generation = newest.wire }
        return hello
    }

    /// Takes the generation of a greeting or a refusal. An agent could stop all servers with an invented one. So its word counts
    /// only with the survivor's signature, and only for the servers which that has named. A server that was removed or shut
    /// out still has the key and can recover itself. That counts for nothing, whoever tells of it.
    @discardableResult
    func hear(_ hello: PeerHello, from peer: NodeIdentity, _ security: TransportSecurity, _ clusters: ClusterGate?)
        -> Claim
    {
        let own: NodeIdentity = security.identity
        var claim = Claim(hello)
        if let heard = claim.generation, heard.clusterID == own.clusterID, heard.isNewer(than: self.newest),
            peer.role == .server || heard.replaces(own.nodeID) && heard.isTrusted(by: security.credentials)
        {
            let survivor = try? NodeIdentity(
                clusterID: own.clusterID, role: .server, name: heard.survivor.name, nodeID: heard.survivor.id)
            let isRevoked = [peer, survivor ?? peer].contains { security.refusal(of: $0, level: .max) != nil }
            if isRevoked || self.ignored.contains(peer.nodeID) { return claim }
            claim.isResisted = self.resists(heard, in: hello, as: own, clusters)
            if claim.isResisted {
                self.change { if heard.isNewer(than: $0.rival) { $0.rival = heard } }
            } else {
                self.learn(heard, as: own.nodeID)
            }
        }
        if own.role == .server, peer.role == .server, !hello.served.isEmpty, let clusters {
            self.merge(claim, isOfMember: clusters.isMember(peer.nodeID), as: own.nodeID)
        }
        return claim
    }

    private func resists(_ heard: Generation, in hello: PeerHello, as own: NodeIdentity, _ clusters: ClusterGate?)
        -> Bool
    {
        let state: State = self.state.withLock { $0 }
        let outlasts: Bool = state.outlasts(heard, as: own.nodeID, at: self.wallTime())
        // A server that has stopped names its successor in its refusal.
        if own.role == .agent { return outlasts && hello.refusal.isEmpty }
        guard !state.follows, state.own == state.newest, !heard.binds(own.nodeID) else { return false }
        return outlasts || !heard.replaces(own.nodeID) && clusters?.isUnrelated(to: hello) == true
    }

    /// The cluster may have served while this server was down, or before it joined. If it has stopped for nothing, it goes on.
    private func merge(_ claim: Claim, isOfMember: Bool, as id: NodeID) {
        self.change { state in
            guard isOfMember || state.follows, claim.generation == state.own else { return }
            state.served.merge(claim.served)
            guard let newest = state.newest, claim.outlasts(newest, as: id) else { return }
            (state.newest, state.rival) = (state.own, newest)
        }
    }

    /// - Parameter id: this node's.
    public func learn(_ heard: Generation, as id: NodeID) {
        self.change { state in
            guard heard.isNewer(than: state.newest) else { return }
            if state.follows || state.own == state.newest && heard.continues(state.own, of: id) { state.own = heard }
            state.newest = heard
        }
    }

    private func change(_ body: (inout State) -> Void) {
        let changed: State? = self.state.withLock { state in
            let (newest, rival): (Generation?, Generation?) = (state.newest, state.rival)
            body(&state)
            return state.newest != newest || state.rival != rival && !state.follows ? state : nil
        }
        guard let changed else { return }
        self.changes.wrappingAdd(1, ordering: .releasing)
        changed.observer?()
    }

    /// Why the peer is refused; nil when it is accepted. Both sides log this text.
    func complaint(about peer: NodeIdentity, _ claim: Claim, own: NodeIdentity) -> NodeRefusal? {
        let (generation, newest) = self.state.withLock { ($0.own, $0.newest) }
        let isRival: Bool = claim.isResisted && claim.generation?.isNewer(than: newest) == true
        if peer.role == .server, generation == newest,
            isRival || newest.map({ claim.outlasts($0, as: peer.nodeID) }) == true
        {
            // An agent chooses between two clusters when it asks for its lease.
            return own.role == .agent ? nil : ClusterGate.refusal(betweenClustersOf: own.name, and: peer.name)
        }
        guard let newest else {
            if claim.generation == nil || peer.role == .agent { return nil }
            return NodeRefusal(.other, "\(peer.name) names an unusable recovery")
        }
        if generation != newest { return NodeRefusal(.serverBeforeRecovery, Self.advice(for: own.name, newest)) }
        if peer.role == .agent || claim.generation == newest || newest.continues(claim.generation, of: peer.nodeID) {
            return nil
        }
        // All servers were lost after the recovery, and new ones were started with the same key.
        if own.role == .agent, claim.generation == nil, !newest.replaces(peer.nodeID) {
            if claim.historyBegan > newest.time { return nil }
            if claim.historyBegan == 0 {
                return NodeRefusal(.unable, "server \(peer.name) shows no history yet: it needs a leader first")
            }
        }
        return NodeRefusal(.beforeRecovery, Self.advice(for: peer.name, newest))
    }

    private static func advice(for server: String, _ newest: Generation) -> String {
        "server \(server) is from before \(newest): there, run serai operator raft rejoin -data-dir DATA"
    }
}

/// Each gate belongs to one node.
extension GenerationGate: Equatable {
    public static func == (left: GenerationGate, right: GenerationGate) -> Bool { left === right }
}
