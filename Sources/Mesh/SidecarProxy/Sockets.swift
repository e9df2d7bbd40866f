import Glibc
import NIOCore
import NIOPosix
import Sockets
import Threads

// The socket options of a proxy. They allow half-closed connections and limit the amount of data that waits to be written.

extension ServerBootstrap {
    static func relaying(on group: any EventLoopGroup) -> ServerBootstrap {
        ServerBootstrap(group: group)
            .serverChannelOption(.backlog, value: 1024)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .childChannelOption(.allowRemoteHalfClosure, value: true)
            .childChannelOption(.socketOption(.so_keepalive), value: 1)
            .childChannelOption(.writeBufferWaterMark, value: .relayed)
            .childChannelOption(.recvAllocator, value: AdaptiveRecvByteBufferAllocator.relayed)
    }

    func bind(to address: ProxyDefinition.Address) async throws -> any Channel {
        switch address {
        case .port(let host, let port):
            return try await self.bind(to: SocketAddress(listeningAt: ListeningHosts.of(host), port: port)).get()
        case .socket(let path):
            // Replacing the file of a running proxy would take its calls.
            if try await SocketAddress(unixDomainSocketPath: path).isTaken() {
                throw IOError(errnoCode: EADDRINUSE, reason: "bind")
            }
            return try await self.bind(unixDomainSocketPath: path, cleanupExistingSocketFile: true).get()
        }
    }
}

extension ClientBootstrap {
    static func relaying(on loop: any EventLoop) -> ClientBootstrap {
        ClientBootstrap(group: loop)
            .connectTimeout(.seconds(5))
            .channelOption(.allowRemoteHalfClosure, value: true)
            .channelOption(.socketOption(.so_keepalive), value: 1)
            .channelOption(.writeBufferWaterMark, value: .relayed)
            .channelOption(.recvAllocator, value: AdaptiveRecvByteBufferAllocator.relayed)
    }

    func connect(to address: ProxyDefinition.Address) -> EventLoopFuture<any Channel> {
        switch address {
        case .port(let host, let port): self.connect(toHost: host, port: port)
        case .socket(let path): self.connect(unixDomainSocketPath: path)
        }
    }
}

extension ChannelOptions.Types.WriteBufferWaterMark {
    fileprivate static let relayed = Self(low: 128 * 1024, high: 512 * 1024)
}

extension AdaptiveRecvByteBufferAllocator {
    fileprivate static let relayed = AdaptiveRecvByteBufferAllocator(
        minimum: 1024, initial: 16 * 1024, maximum: 256 * 1024)
}
