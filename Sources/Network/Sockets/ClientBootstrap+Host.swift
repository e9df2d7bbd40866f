import NIOCore
import NIOPosix
import Units

extension ClientBootstrap {
    /// Connects to a host name or an IP address. An address needs no resolver, and no thread for it.
    public func connect(toHost host: String, port: Int) -> EventLoopFuture<any Channel> {
        if IPAddress(host) != nil, let address = try? SocketAddress(ipAddress: host, port: port) {
            return self.connect(to: address)
        }
        return self.connect(host: host, port: port)
    }
}
