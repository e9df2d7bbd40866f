import Glibc
import NIOCore
import NIOPosix

extension SocketAddress {
    /// True if a program listens here. False for a Unix socket that an ended program has left, or that this process can't reach.
    public func isTaken() async -> Bool {
        let group: MultiThreadedEventLoopGroup = .singleton
        do {
            if self.pathname != nil {
                try await ClientBootstrap(group: group).connectTimeout(.seconds(1)).connect(to: self).get()
                    .close(promise: nil)
                return true
            }
            try await ServerBootstrap(group: group).serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
                .bind(to: self).get().close()
            return false
        } catch {
            return (error as? IOError)?.errnoCode == EADDRINUSE
        }
    }
}
