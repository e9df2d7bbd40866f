import MeshPolicy
import Units

/// The port of a service that a connection is for. It stands in the server name of the TLS connection, as in `ProxySnapshot`:
/// `grpc.port.web.default.dc1.internal.<trust domain>`.
enum PortName {
    static func prefix(_ port: String) -> String { "\(port).port." }

    /// In lower case. Nil if the name is for the default port.
    static func port(in serverName: String, of own: ServiceIdentity) -> String? {
        let name = serverName.asciiLowercased
        let suffix = ".port.\(own.service).default.\(own.datacenter).internal.\(own.trustDomain)".asciiLowercased
        guard name.hasSuffix(suffix) else { return nil }
        let port = name.dropLast(suffix.count)
        return port.isEmpty ? nil : String(port)
    }
}
