/// Files that were written for Consul name a server with its gossip port. Serai's servers have only their RPC port.
public struct JoinPorts: Sendable {
    public let server: Int
    private let gossip: Int
    private let keepsWritten: Bool

    /// Consul's default. It counts beside the configured port, because the servers may have another one than this node.
    public static let usualGossip = 8301

    /// - Parameter keepsWritten: whether a gossip port is tried, too. A server can have any port, also 8301.
    public init(server: Int, gossip: Int = Self.usualGossip, keepsWritten: Bool = true) {
        self.server = server
        self.gossip = gossip
        self.keepsWritten = keepsWritten
    }

    public func isGossip(_ port: Int) -> Bool {
        port != self.server && (port == self.gossip || port == Self.usualGossip)
    }

    /// Where to look for this server, as `host:port`. The first address is the likely one.
    public func addresses(host: String, port: Int?) -> [String] {
        let port = port ?? self.server
        let ports = self.isGossip(port) ? [self.server] + (self.keepsWritten ? [port] : []) : [port]
        return ports.map { host.contains(":") ? "[\(host)]:\($0)" : "\(host):\($0)" }
    }
}
