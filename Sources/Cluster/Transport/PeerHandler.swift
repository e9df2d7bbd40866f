import Certificates
import NIOCore
import Protocol
import Raft
import Units

/// What this process says about itself in greetings, in addition to its certificate.
public struct LocalPeer: Sendable, Equatable {
    public var featureLevel: UInt32
    /// The feature level of the oldest release whose nodes are accepted.
    public var oldestLevel: UInt32
    /// `host:port` of this node's own listener; empty for agents, which have none.
    public var rpcAddress: String
    public var datacenter: String
    public var generations: GenerationGate
    /// Nil for a command that borrows the certificate of a node.
    public var identities: IdentityGuard?
    /// Nil for a command.
    public var clusters: ClusterGate?

    public init(
        featureLevel: UInt32, oldestLevel: UInt32 = 0, rpcAddress: String = "", datacenter: String = "",
        generations: GenerationGate = GenerationGate(), identities: IdentityGuard? = nil,
        clusters: ClusterGate? = nil
    ) {
        self.clusters = clusters
        self.identities = identities
        self.generations = generations
        self.featureLevel = featureLevel
        self.oldestLevel = oldestLevel
        self.rpcAddress = rpcAddress
        self.datacenter = datacenter
    }
}

/// The node at the other end of a connection. Its certificate proves the identity; the other values are its own statements.
public struct RemotePeer: Sendable, Hashable {
    public let identity: NodeIdentity
    public let featureLevel: UInt32
    /// Empty when the peer has no listener.
    public let rpcAddress: String
    public let datacenter: String
    /// Identifies the connection within this process; never reused.
    public let connection: UInt64
    /// Nil for a client agent.
    var claim: GenerationGate.Claim?
}

/// Handles the messages that a listener receives. All methods except `handle` and `sign` run on an event loop and must
/// return within microseconds, so they must pass the work on.
public protocol PeerHandler: Sendable {
    /// Receives Raft messages from one server, in the order of sending, in bursts. The sender has been checked against
    /// the certificate, and the messages are for this node.
    func received(raft messages: [Raft.Message], from peer: NodeIdentity)

    /// Handles a forwarded write without a token. This is the hot path, so no task is created for it. Returns false if `handle` should
    /// be called instead. `reply` may be called once, from any thread. Further calls, and calls after the connection
    /// has been lost, have no effect.
    func propose(
        _ envelope: LogEnvelope, from peer: NodeIdentity, reply: @escaping @Sendable (PeerResponse) -> Void
    ) -> Bool

    /// Handles a forwarded HTTP request on the hot path. The rules of `propose` apply.
    func answer(
        _ request: PeerHTTPRequest, from peer: NodeIdentity, on loop: any EventLoop,
        reply: @escaping @Sendable (PeerResponse) -> Void
    ) -> Bool

    /// Renews a lease without a task, because this is most of the work of an idle server. Nil if `handle` should be called.
    func answer(_ keep: PeerLeaseKeep, from peer: NodeIdentity) -> PeerResponse?

    /// Holds the request for a view without a task. `reply` must be called once, also after a cancellation.
    /// - Returns: a function that is called when the requester gives up or disconnects. Nil if `handle` should be called.
    func answer(_ view: PeerViewRequest, from peer: NodeIdentity, reply: @escaping @Sendable (PeerResponse) -> Void)
        -> (@Sendable () -> Void)?

    /// Handles any other request. The task is cancelled when the requester gives up or disconnects.
    func handle(_ request: PeerRequest, from peer: NodeIdentity) async -> PeerResponse

    /// Handles a certificate request from a node that has no certificate yet. The token in the request is the only
    /// proof of the sender.
    /// - Parameter address: the sender's IP address.
    func sign(_ request: PeerSignCertificate, from address: String) async -> PeerResponse

    /// Each accepted connection causes one `peerUp` and one `peerDown`. Connections of one peer may overlap, so count
    /// them or keep the newest.
    func peerUp(_ peer: RemotePeer)
    func peerDown(_ peer: RemotePeer)
}

extension PeerHandler {
    public func propose(
        _ envelope: LogEnvelope, from peer: NodeIdentity, reply: @escaping @Sendable (PeerResponse) -> Void
    ) -> Bool { false }
    public func answer(
        _ request: PeerHTTPRequest, from peer: NodeIdentity, on loop: any EventLoop,
        reply: @escaping @Sendable (PeerResponse) -> Void
    ) -> Bool { false }
    public func answer(_ keep: PeerLeaseKeep, from peer: NodeIdentity) -> PeerResponse? { nil }
    public func answer(
        _ view: PeerViewRequest, from peer: NodeIdentity, reply: @escaping @Sendable (PeerResponse) -> Void
    ) -> (@Sendable () -> Void)? { nil }
    public func peerUp(_ peer: RemotePeer) {}
    public func peerDown(_ peer: RemotePeer) {}
}

/// A change of an outgoing connection.
public enum PeerEvent: Sendable, Equatable {
    case up(address: String, RemotePeer)
    /// `peer` is nil when there was no greeting. Each failed attempt is reported, too.
    case down(address: String, RemotePeer?, reason: String)
    /// After the connection to this peer was lost, the first attempt to connect again was refused: nothing listens at its
    /// address any more. Follows the `down` of this attempt.
    case ended(RemotePeer)
}
