/// The errors between two nodes. For a call, `surelyNotSent` says whether the other side can't have received the
/// request. Then a write can be sent to another server without being applied twice.
public enum TransportError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The text does not have the form `host:port`.
    case invalidAddress(String)
    case invalidSetting(String)
    /// The name has no address.
    case unknownHost(String, reason: String)
    /// No connection was established, and nobody has said why.
    case unreachable(address: String, reason: String, reached: Reached = .nothing)
    /// The other side runs, but one side has rejected the other.
    case refused(address: String, reason: String, code: RefusalCode = .other)
    /// The address belongs to this node itself.
    case thisNode(address: String)
    /// Too many calls wait on this connection, or too many connections are open.
    case overloaded(String)
    case requestTooLarge(bytes: Int, limit: Int)
    /// This process has closed the connection.
    case shutDown
    /// The deadline of the call has passed.
    case timedOut(sent: Bool)
    /// The task of the call was cancelled.
    case cancelled(sent: Bool)
    case connectionLost(reason: String, sent: Bool)
    /// The credentials can't be used for TLS.
    case tls(String)
    /// Listening on the address failed.
    case bind(address: String, reason: String)
    /// No server has given this node a certificate.
    case joinRefused(String)

    /// How far an attempt has come.
    public enum Reached: Sendable {
        case nothing
        /// The machine has answered that nothing listens at the port.
        case machine
        /// A node of this cluster has shown its certificate. An alert of TLS can get lost when the connection is reset.
        case node
    }

    /// True when no byte of the request has left this process.
    public var surelyNotSent: Bool {
        switch self {
        case .timedOut(let sent), .cancelled(let sent), .connectionLost(_, let sent): !sent
        case .invalidAddress, .invalidSetting, .unknownHost, .unreachable, .refused, .thisNode, .overloaded,
            .requestTooLarge, .shutDown, .tls, .bind:
            true
        case .joinRefused: false
        }
    }

    public var description: String {
        switch self {
        case .invalidAddress(let address): "'\(address)' is not host:port"
        case .invalidSetting(let reason): "invalid transport setting: \(reason)"
        case .unknownHost(let host, let reason): "can't look up \(host): \(reason)"
        case .unreachable(let address, let reason, _): "can't reach \(address): \(reason)"
        case .refused(let address, let reason, _): "connection with \(address) refused: \(reason)"
        case .thisNode(let address): "\(address) is the address of this node itself"
        case .overloaded(let what): "overloaded: \(what)"
        case .requestTooLarge(let bytes, let limit): "the request has \(bytes) bytes, the limit is \(limit)"
        case .shutDown: "the connection is shut down"
        case .timedOut(let sent): "no response in time\(sent ? "" : " (the request was not sent)")"
        case .cancelled(let sent): "cancelled\(sent ? "" : " (the request was not sent)")"
        case .connectionLost(let reason, let sent):
            "connection lost: \(reason)\(sent ? "" : " (the request was not sent)")"
        case .tls(let reason): "TLS: \(reason)"
        case .bind(let address, let reason): "can't listen on \(address): \(reason)"
        case .joinRefused(let reason): "joining the cluster was refused: \(reason)"
        }
    }
}
