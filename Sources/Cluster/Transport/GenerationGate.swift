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
public final class GenerationGate: Sendable {
    private struct State {
        var own: Generation?
        var newest: Generation?
        var follows: Bool
        var observer: (@Sendable () -> Void)?
        var ignored: [NodeID] = []
    }

    /// What a peer has said in its greeting.
    struct Claim: Sendable {
        var generation: Generation?
        /// When the peer's history began, in nanoseconds since 1970; 0 if that is unknown.
        var historyBegan: UInt64
    }

    private let state: Mutex<State>
    private let changes = Atomic<UInt64>(0)
    private let historyBegan: @Sendable () -> UInt64

    /// - Parameters:
    ///   - own: the generation of this server's log.
    ///   - newest: the newest that this node has heard of.
    ///   - historyBegan: when the history of this server's state began; 0 if that is unknown. It must return quickly.
    public init(
        own: Generation? = nil, newest: Generation? = nil, follows: Bool = true,
        historyBegan: @escaping @Sendable () -> UInt64 = { 0 }
    ) {
        let newest = [own, newest].compactMap { $0 }.max()
        self.state = Mutex(State(own: follows ? newest : own, newest: newest, follows: follows))
        self.historyBegan = historyBegan
    }

    public var own: Generation? { self.state.withLock { $0.own } }
    public var newest: Generation? { self.state.withLock { $0.newest } }
    /// The generation that has superseded this server's.
    public var successor: Generation? { self.state.withLock { $0.own == $0.newest ? nil : $0.newest } }

    /// `observer` is called on an event loop when `newest` has changed. Nil removes it.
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
            if isFounder { state.own = nil }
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
        let (own, follows) = self.state.withLock { ($0.own, $0.follows) }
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
    func hear(_ hello: PeerHello, from peer: NodeIdentity, _ security: TransportSecurity) -> Claim {
        let (own, heard) = (security.identity, Generation(hello.generation))
        if let heard, heard.clusterID == own.clusterID, heard.isNewer(than: self.newest),
            peer.role == .server || heard.replaces(own.nodeID) && heard.isTrusted(by: security.credentials)
        {
            let survivor = try? NodeIdentity(
                clusterID: own.clusterID, role: .server, name: heard.survivor.name, nodeID: heard.survivor.id)
            let isRevoked = [peer, survivor ?? peer].contains { security.refusal(of: $0, level: .max) != nil }
            if !isRevoked, !self.ignored.contains(peer.nodeID) { self.learn(heard, as: own.nodeID) }
        }
        return Claim(generation: heard, historyBegan: hello.historyBeganNs)
    }

    /// - Parameter id: this node's.
    public func learn(_ heard: Generation, as id: NodeID) {
        let observer = self.state.withLock { state -> (@Sendable () -> Void)? in
            guard heard.isNewer(than: state.newest) else { return nil }
            if state.follows || state.own == state.newest && heard.continues(state.own, of: id) { state.own = heard }
            state.newest = heard
            return state.observer
        }
        self.changes.wrappingAdd(1, ordering: .releasing)
        observer?()
    }

    /// Why the peer is refused; nil when it is accepted. Both sides log this text.
    func complaint(about peer: NodeIdentity, _ claim: Claim, own: NodeIdentity) -> NodeRefusal? {
        let (generation, newest) = self.state.withLock { ($0.own, $0.newest) }
        guard let newest else {
            if claim.generation == nil || peer.role == .agent { return nil }
            return NodeRefusal(.other, "\(peer.name) names an unusable recovery")
        }
        if generation != newest { return NodeRefusal(.serverBeforeRecovery, Self.advice(for: own.name, newest)) }
        if peer.role == .agent || claim.generation == newest || newest.continues(claim.generation, of: peer.nodeID) {
            return nil
        }
        // All servers were lost after the recovery, and new ones were started with the same key.
        if own.role == .agent, claim.generation == nil, claim.historyBegan > newest.time, !newest.replaces(peer.nodeID)
        {
            return nil
        }
        return NodeRefusal(.beforeRecovery, Self.advice(for: peer.name, newest))
    }

    private static func advice(for server: String, _ newest: Generation) -> String {
        "server \(server) is from before \(newest): there, run serai operator raft rejoin -data-dir DATA. "
            + "A server of version 0.3.0 or older needs an upgrade first"
    }
}

/// Each gate belongs to one node.
extension GenerationGate: Equatable {
    public static func == (left: GenerationGate, right: GenerationGate) -> Bool { left === right }
}
