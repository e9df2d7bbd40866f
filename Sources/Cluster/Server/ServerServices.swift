import Audit
import Certificates
import ClusterAPI
import NIOCore
import Protocol
import Transport

/// The parts of a node that stand above its server and answer other nodes. They need the server, so they come in when it starts.
public protocol ServerServices: Sendable {
    /// Knows the rights of the tokens that come with writes.
    var callers: any CallerDirectory { get }
    /// Gets a line for each join with a token. Nil without an audit file.
    var audit: AuditTrail? { get }
    /// The links to other datacenters and to peers, and the part that answers them.
    var links: (datacenters: any DatacenterAPI, peerings: any PeeringAPI, door: any LinkHandler)? { get }

    /// Answers a request that a node forwards whole.
    func answer(_ request: PeerHTTPRequest, from node: String) async -> PeerHTTPResponse
    /// Answers such a request on the event loop where it arrived. Returns false if the request is not a quick one.
    func answer(
        _ request: PeerHTTPRequest, from node: String, on loop: any EventLoop,
        reply: @escaping @Sendable (PeerHTTPResponse) -> Void
    ) -> Bool
    /// Answers a packet that an agent forwards, with the agent's token for questions.
    func answer(_ question: PeerDNSRequest, from agent: String, token: String) async -> [UInt8]
    /// Answers a client agent that asks for its first certificate with a JWT.
    func admit(_ request: PeerSignCertificate, with jwt: JoinJWT, from address: String) async -> PeerResponse
}
