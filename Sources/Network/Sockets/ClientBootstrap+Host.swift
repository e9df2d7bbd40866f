import NIOCore
import NIOPosix
import Units

extension ClientBootstrap {
    /// Connects to an IP address, or to the first address of a name that answers. An address needs no resolver, and no thread.
    public func connect(
        toHost host: String, port: Int, by lookups: NameLookups = .targets
    ) -> EventLoopFuture<any Channel> {
        if IPAddress(host) != nil, let address = try? SocketAddress(ipAddress: host, port: port) {
            return self.connect(to: address)
        }
        // SwiftNIO moves the answer to the connection's event loop, which is usually this one.
        let resolver: ConnectionResolver = .init(lookups, on: MultiThreadedEventLoopGroup.singleton.any())
        return self.resolver(resolver).connect(host: host, port: port)
    }
}

/// Resolves the name for one connection. NIO asks separately for IPv6 and IPv4 addresses, but the system returns both
/// in one answer.
private final class ConnectionResolver: Resolver, Sendable {
    private let lookups: NameLookups
    private let v4: EventLoopPromise<[SocketAddress]>
    private let v6: EventLoopPromise<[SocketAddress]>

    /// Each instance must be used. Its promises are completed only after the first query.
    init(_ lookups: NameLookups, on loop: any EventLoop) {
        self.lookups = lookups
        self.v4 = loop.makePromise()
        self.v6 = loop.makePromise()
    }

    func initiateAAAAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        let (v4, v6) = (self.v4, self.v6)
        self.lookups.lookUp(host) { answer in
            switch answer {
            case .success(var found):
                for position in found.indices { found[position].port = port }
                v6.succeed(found.filter { $0.protocol == .inet6 })
                v4.succeed(found.filter { $0.protocol == .inet })
            case .failure(let error):
                v6.fail(error)
                v4.fail(error)
            }
        }
        return v6.futureResult
    }

    func initiateAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> { self.v4.futureResult }

    func cancelQueries() {}
}
