import ClusterAPI
import FoundationEssentials
import NodeParts
import Protocol
import Transport
import Units

/// The requests that the ends of a link send for themselves. They travel as HTTP methods. No route has these, so no client
/// can send them. Each message may gain optional fields.
enum LinkMethod: String {
    /// `Probe` → `ProbeResponse`
    case probe = "PROBE"
    /// A visitor asks whether the server has a leader.
    case ping = "PING"
    /// `JoinRequest` → `JoinResponse`, of a visitor.
    case join = "JOIN"
    case leave = "LEAVE"
    /// The target names a `PrimaryService`, which defines the bodies.
    case ask = "ASK"
    /// `EndedTrust` → `EndedTrust.Response`, before a datacenter accepts the primary's records.
    case endTrust = "ENDTRUST"
    /// `PeerViewRequest` → `PeerViewAnswer`. The target is the sender's `AccessMode`.
    case view = "VIEW"
    /// `PeerDNSRequest` → a packet
    case dns = "DNS"
}

struct Probe: Codable, Sendable {
    /// The sender's own. It mends a link whose known addresses have all changed.
    var address: String
    /// The version of the roster that the sender has. Nil if it wants none.
    var rosterVersion: UInt64?
}

struct ProbeResponse: Codable, Sendable {
    var own: Link
    var hasLeader: Bool
    var isLeader: Bool
    /// An `AccessMode`.
    var access: String
    /// The pins that this datacenter has stored of the one that asks.
    var storedPins: [String]
    var rosterVersion: UInt64
    var roster: Membership.Roster?
    /// True while its copy waits for an operator. It takes no shared writes then.
    var holdsCopy: Bool?
    /// A server of 0.6.0 does not send it.
    var history: FarHistory?
}

struct JoinRequest: Codable, Sendable {
    var secret: String
    var own: Link
    /// True to make all checks, and to change nothing.
    var isTrial: Bool
    var hasAccessControl: Bool?
}

struct JoinResponse: Codable, Sendable {
    var own: Link
    var roster: Membership.Roster
}

public struct NoContent: Codable, Sendable {
    public init() {}
}

extension PeerRequest {
    init(_ method: LinkMethod, _ body: some Encodable) {
        self.init()
        self.http = PeerHTTPRequest(method.rawValue, "", body: LinkJSON.bytes(body))
    }
}

extension PeerResponse {
    public init(linkMessage: some Encodable) {
        self.init()
        self.http.body = Data(LinkJSON.bytes(linkMessage))
    }

    public func linkMessage<Message: Decodable>() throws(ClusterError) -> Message {
        guard self.error.isEmpty else { throw RefusalWire.refusal(self) }
        guard let message: Message = LinkJSON.value(self.http.body) else {
            throw .refused(.failed, "its response can't be read")
        }
        return message
    }
}

extension TransportError {
    /// The text with the address, which some errors lack.
    public func text(at address: String) -> String {
        switch self {
        case .refused(_, _, .distrusted):
            "\(self) (a clock is wrong, or that server needs an upgrade to 0.6.0 or later)"
        case .unreachable, .refused: "\(self)"
        default: "\(address): \(self)"
        }
    }
}
