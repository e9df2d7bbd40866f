import Certificates
import Protocol
import Raft
import Succession
import Synchronization
import Units

/// The shell around `SuccessionCore`. It keeps the servers of different generations apart, and agents away from lost ones. Each
/// greeting says the generation of its node, and each refusal the newest one that its node knows.
public final class GenerationGate: Sendable {
    private struct State {
        var core: SuccessionCore<Generation>
        var observer: (@Sendable () -> Void)?
        var ignored: [NodeID] = []
    }

    /// What a peer has said in its greeting.
    struct Claim: Sendable, Hashable {
        var generation: Generation?
        let members: [NodeID]
        /// True if the generation is that of a server which was removed or shut out.
        var isUnusable: Bool = false

        init(_ hello: PeerHello) {
            (self.generation, self.members) = (
                Generation(hello.generation), hello.cluster.members.map { NodeID($0.id) }
            )
        }
    }

    private let state: Mutex<State>
    private let changes = Atomic<UInt64>(0)

    /// - Parameters:
    ///   - own: the generation of this server's log.
    ///   - newest: the newest that this node has heard of.
    ///   - follows: true for a node without a log.
    public init(own: Generation? = nil, newest: Generation? = nil, follows: Bool = true) {
        self.state = Mutex(State(core: SuccessionCore(own: own, newest: newest, follows: follows)))
    }

    public var own: Generation? { self.state.withLock { $0.core.own } }
    public var newest: Generation? { self.state.withLock { $0.core.newest } }
    /// The generation for which this server has stopped.
    public var successor: Generation? { self.state.withLock { $0.core.successor } }

    /// A client agent has its lease at this server.
    public func noteLease(at server: RemotePeer) {
        if let generation = server.claim?.generation { self.change { $0.adopt(generation) } }
    }

    /// `observer` is called on an event loop when a generation has changed. Nil removes it.
    public func observe(_ observer: (@Sendable () -> Void)?) { self.state.withLock { $0.observer = observer } }

    public static let ignoredMax: Int = 32

    /// These servers can tell of no recovery. A client agent has no state from which it would know that they are shut out.
    public var ignored: [NodeID] {
        get { self.state.withLock { $0.ignored } }
        set { self.state.withLock { $0.ignored = Array(newValue.suffix(Self.ignoredMax)) } }
    }

    /// Call it before an empty log gets entries.
    /// - Returns: the generation of the log.
    public func settle(isFounder: Bool) -> Generation? {
        defer { self.changes.wrappingAdd(1, ordering: .releasing) }
        return self.state.withLock { state in
            state.core.settle(isFounder: isFounder)
            return state.core.own
        }
    }

    /// Call it when the log has stayed empty after `settle`.
    public func follow() {
        self.state.withLock { $0.core.follow() }
        self.changes.wrappingAdd(1, ordering: .releasing)
    }

    // MARK: - Connections

    /// The version rises when a peer that was accepted may no longer be.
    var version: UInt64 { self.changes.load(ordering: .acquiring) }

    func greeting(_ hello: PeerHello) -> PeerHello {
        var hello = hello
        let core: SuccessionCore<Generation> = self.state.withLock { $0.core }
        if let own = core.own { hello.generation = own.wire }
        hello.followsGeneration = core.follows
        return hello
    }

    func refusal(_ hello: PeerHello) -> PeerHello {
        var hello = hello
        if let newest = self.newest { hello.generation = newest.wire }
        return hello
    }

    /// Takes the generation of a greeting or a refusal. Only a server's word counts: an agent may be left over from a test.
    /// A server that was removed or shut out still has the key and can recover itself. That counts for nothing, whoever tells of it.
    @discardableResult
    func hear(_ hello: PeerHello, from peer: NodeIdentity, _ security: TransportSecurity, _ clusters: ClusterGate?)
        -> Claim
    {
        let own: NodeIdentity = security.identity
        var claim = Claim(hello)
        guard peer.role == .server, let heard = claim.generation, heard != self.own else { return claim }
        let survivor = try? NodeIdentity(
            clusterID: own.clusterID, role: .server, name: heard.survivor.name, nodeID: heard.survivor.id)
        claim.isUnusable =
            heard.clusterID != own.clusterID || self.ignored.contains(peer.nodeID)
            || [peer, survivor ?? peer].contains { security.refusal(of: $0, level: .max) != nil }
        if !claim.isUnusable { self.learn(heard, as: own.nodeID, members: clusters?.members.map(\.id) ?? []) }
        return claim
    }

    /// - Parameter id: this node's.
    public func learn(_ heard: Generation, as id: NodeID, members: [NodeID]) {
        self.change { $0.hear(heard, as: id, members: members) }
    }

    private func change(_ body: (inout SuccessionCore<Generation>) -> Void) {
        let changed: State? = self.state.withLock { state in
            let before: SuccessionCore<Generation> = state.core
            body(&state.core)
            return state.core == before ? nil : state
        }
        guard let changed else { return }
        self.changes.wrappingAdd(1, ordering: .releasing)
        changed.observer?()
    }

    /// Why the peer is refused; nil when it is accepted. Both sides log this text.
    func complaint(about peer: NodeIdentity, _ claim: Claim, own: NodeIdentity) -> NodeRefusal? {
        let core: SuccessionCore<Generation> = self.state.withLock { $0.core }
        if let successor = core.successor {
            return NodeRefusal(.serverBeforeRecovery, Self.advice(for: own.name, successor))
        }
        if peer.role == .agent { return nil }
        switch core.standing(of: .init(peer.nodeID, members: claim.members, decision: claim.generation?.decision)) {
        case .kept: return nil
        case .lost:
            let wayOut: String =
                core.follows
                ? ". If that cluster is gone for good, stop \(own.name), and remove its file DATA/generation" : ""
            return core.own.map { NodeRefusal(.beforeRecovery, Self.advice(for: peer.name, $0) + wayOut) }
        case .apart where claim.isUnusable: return NodeRefusal(.other, "\(peer.name) names an unusable recovery")
        // An agent chooses between two clusters when it asks for its lease.
        case .apart: return own.role == .agent ? nil : ClusterGate.refusal(betweenClustersOf: own.name, and: peer.name)
        }
    }

    private static func advice(for server: String, _ newest: Generation) -> String {
        "server \(server) is from before \(newest): there, run serai operator raft rejoin -data-dir DATA"
    }
}

/// Each gate belongs to one node.
extension GenerationGate: Equatable {
    public static func == (left: GenerationGate, right: GenerationGate) -> Bool { left === right }
}
