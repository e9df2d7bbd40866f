import Glibc
import NIOCore
import NIOPosix

/// Moves an accepted connection for clients' calls to the event loops of clients, so that it never delays Raft.
///
/// A channel can't change its loop, and neither can a TLS session. So the connecting side names the traffic class in its first
/// packet, as the server name (RFC 6066 §3), and a new channel takes over the socket before TLS has seen a byte.
final class LoopTransfer: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer

    /// It grants nothing, and older servers ignore it.
    static let serverName: String = "clients.serai.invalid"

    private let group: any EventLoopGroup
    private let release: () -> Void
    private let prepare: @Sendable (any Channel) -> EventLoopFuture<Void>

    /// - Parameter release: is called before the old channel closes.
    /// - Parameter prepare: adds the handlers of the new channel.
    init(
        to group: any EventLoopGroup, release: @escaping () -> Void,
        prepare: @escaping @Sendable (any Channel) -> EventLoopFuture<Void>
    ) {
        (self.group, self.release, self.prepare) = (group, release, prepare)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let hello: ByteBuffer = self.unwrapInboundIn(data)
        guard Self.namesClients(hello), let socket = Self.duplicateSocket(of: context) else {
            context.fireChannelRead(data)
            return context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
        }
        self.release()
        context.close(promise: nil)
        // A failure closes the socket, and the peer connects again.
        _ = ClientBootstrap(group: self.group)
            .channelOption(.writeBufferWaterMark, value: .init(low: 64 << 10, high: 256 << 10))
            .channelInitializer { [prepare] channel in
                channel.pipeline.addHandler(Replay(hello)).flatMap { prepare(channel) }
            }
            .withConnectedSocket(socket)
    }

    private static func namesClients(_ hello: ByteBuffer) -> Bool {
        let name: [UInt8] = Array(self.serverName.utf8)
        return hello.withUnsafeReadableBytes { bytes in bytes.indices.contains { bytes[$0...].starts(with: name) } }
    }

    private static func duplicateSocket(of context: ChannelHandlerContext) -> CInt? {
        let copy: CInt? = try? context.pipeline.syncOperations.withUnsafeTransportIfAvailable(of: CInt.self) {
            fcntl($0, F_DUPFD_CLOEXEC, 0)
        }
        guard let copy, copy >= 0 else { return nil }
        // A small response can pass large ones only until they are in the socket's buffer.
        var unsent: CInt = 128 << 10
        setsockopt(copy, CInt(IPPROTO_TCP), TCP_NOTSENT_LOWAT, &unsent, socklen_t(MemoryLayout<CInt>.size))
        return copy
    }

    /// Gives the new channel the bytes that the old one has read.
    private final class Replay: ChannelInboundHandler, RemovableChannelHandler, Sendable {
        typealias InboundIn = ByteBuffer

        private let bytes: ByteBuffer

        init(_ bytes: ByteBuffer) { self.bytes = bytes }

        func channelActive(context: ChannelHandlerContext) {
            context.fireChannelActive()
            context.fireChannelRead(NIOAny(self.bytes))
            context.fireChannelReadComplete()
            context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
        }
    }
}
