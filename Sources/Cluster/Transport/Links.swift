import Certificates
import Protocol
import Units

/// A server of another cluster. It is no `NodeIdentity`, so no code can take it for a member. The handshake proves only that
/// the CA with this pin has signed its certificate.
public struct LinkPeer: Sendable, Equatable {
    public let cluster: String
    /// In hexadecimal.
    public let pin: String

    public init(cluster: String, pin: String) { (self.cluster, self.pin) = (cluster, pin) }

    init(_ chain: VerifiedChain) { self.init(cluster: chain.identity.clusterID, pin: Hex.encode(chain.authority.pin)) }
}

/// Answers the servers of other clusters. A listener passes on nothing but their HTTP requests.
public protocol LinkHandler: Sendable {
    /// Nil while the peer's cluster has a link. It runs on event loops, also for open connections.
    func refusal(of peer: LinkPeer) -> NodeRefusal?
    /// The number of connections that the peer's cluster may have to this server, and their largest frame. Nil for a trusted one.
    func limits(of peer: LinkPeer) -> (connections: Int, frameBytes: ByteCount)?
    /// The link may have ended since the last call of `refusal`.
    func answer(_ request: PeerHTTPRequest, within milliseconds: UInt32, from peer: LinkPeer) async -> PeerResponse
    /// Answers a small request on a short connection that needs no link.
    func answer(_ request: PeerHTTPRequest, fromVisitor peer: LinkPeer) async -> PeerResponse
}

extension LinkHandler {
    public func limits(of peer: LinkPeer) -> (connections: Int, frameBytes: ByteCount)? { nil }
}

/// Whom the connections of a pool accept, in place of the cluster's own servers.
public struct LinkTrust: Sendable {
    /// The role in the greeting of a connection that needs no link.
    static let visitor: String = "visitor"
    static let refusalInDrill = NodeRefusal(.unable, "a server of a drill talks to no other datacenter and no peer")

    let isVisit: Bool
    /// The largest frame from the other side. Nil for that of the settings.
    let frameBytes: ByteCount?
    let refusal: @Sendable (LinkPeer) -> String?

    /// - Parameter refusal: runs on event loops, before anything is sent, and again while the connection lasts.
    public init(isVisit: Bool = false, frameBytes: ByteCount? = nil, refusal: @escaping @Sendable (LinkPeer) -> String?)
    {
        (self.isVisit, self.frameBytes, self.refusal) = (isVisit, frameBytes, refusal)
    }
}

extension Greeting {
    /// It has no generation and no process. The recovery of one cluster means nothing to another.
    static func hello(toLink local: LocalPeer, isVisit: Bool = false) -> PeerHello {
        var hello = PeerHello()
        (hello.version, hello.featureLevel) = (Self.version, local.featureLevel)
        if isVisit { hello.role = LinkTrust.visitor }
        return hello
    }
}
