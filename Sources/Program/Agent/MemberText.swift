import Replica
import Transport

/// Formats the addresses and names of members for messages and URLs.
public enum MemberText {
    /// Returns `host:port` or `[v6]:port`, for an address with or without a port.
    public static func withPort(_ address: String, _ port: Int) -> String {
        if address.hasPrefix("[") { return address.contains("]:") ? address : "\(address):\(port)" }
        switch address.utf8.count(where: { $0 == UInt8(ascii: ":") }) {
        case 0: return "\(address):\(port)"
        case 1: return address
        default: return "[\(address)]:\(port)"
        }
    }

    /// The reason why a join failed, in the wording that Consul's users know.
    public static func joinFailure(_ error: TransportError, name: String) -> String {
        switch error {
        case .invalidAddress: "Failed to parse \(name): it is not host, host:port or [address]:port"
        case .unknownHost(let host, let reason): "Failed to resolve \(name): lookup \(host): \(reason)"
        case .unreachable(let place, let reason, _):
            "Failed to join \(Self.host(place)): dial tcp \(place): connect: \(reason)"
        case .refused(let place, let reason, _): "Failed to join \(Self.host(place)): \(reason)"
        case .timedOut: "Failed to join \(name): i/o timeout"
        case .joinRefused, .thisNode, .invalidSetting, .overloaded, .requestTooLarge, .shutDown, .cancelled,
            .connectionLost, .tls, .bind:
            "Failed to join \(name): \(error)"
        }
    }

    private static func host(_ place: String) -> String { Replica.split(address: place).host }
}
