import NIOCore

extension SocketAddress {
    /// An IP address does not pass through the resolver, which refuses `::` on a machine that has IPv6 only at loopback.
    public init(listeningAt host: String, port: Int) throws {
        self = try (try? SocketAddress(ipAddress: host, port: port)) ?? .makeAddressResolvingHost(host, port: port)
    }
}
