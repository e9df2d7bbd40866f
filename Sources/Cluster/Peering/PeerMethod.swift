import ClusterAPI
import Federation
import Protocol
import Transport

/// The requests of a peering. They travel as HTTP methods that no route has. Only the side that has used the token asks.
public enum PeerMethod: String, CaseIterable, Sendable {
    /// `PeeringToken` → `PeerFacts`, of a visitor.
    case establish = "PEER-ESTABLISH"
    /// A visitor asks about the peering with the target as its id. The response is false only if that was deleted.
    case exists = "PEER-EXISTS"
    /// A visitor has deleted its side of the peering with the target as its id. The body is the id of that side, or empty.
    case end = "PEER-END"
    /// The leader's `PeerFacts`, or nothing → `PeerFacts`. The target is the peering's id.
    case hello = "PEER-HELLO"
    /// A digest as the target → a difference, within a second.
    case pull = "PEER-PULL"
    /// The id from a response's header as the target → the next part of that difference.
    case rest = "PEER-REST"
    /// A part of a difference that is not the last. The target is its offset.
    case part = "PEER-PART"
    /// The last part, likewise → the digest after the difference.
    case push = "PEER-PUSH"
    /// Between the servers of one cluster: `Channel.RelayRequest` → a difference, with its age in a header.
    case relay = "PEER-RELAY"

    public func request(_ target: String = "", body: [UInt8] = []) -> PeerRequest {
        var request = PeerRequest()
        request.http = PeerHTTPRequest(self.rawValue, target, body: body)
        // With a header, the response counts for the other server's limit on unsent bytes.
        request.http.headers = [PeerHeader("Accept", "")]
        return request
    }
}
