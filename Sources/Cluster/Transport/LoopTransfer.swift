import Glibc
import NIOCore
import NIOPosix

/// Moves an accepted connection to the event loops of its kind, so that neither clients nor agents delay Raft.
///
/// A channel can't change its loop, and neither can a TLS session. So the connecting side names the traffic class in its first
/// packet, as the server name (RFC 6066 §3), and a new channel takes over the socket before TLS has seen a byte.
final class LoopTransfer: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer

    /// The server names. They grant nothing.
    enum Kind: String {
        case clients = "clients.serai.invalid"
        case servers = "servers.serai.invalid"
    }

    typealias Groups = [Kind: any EventLoopGroup]

    private let groups: Groups
    private let release: () -> Void
    private let prepare: @Sendable (any Channel) -> EventLoopFuture<Void>

    /// - Parameter release: is called before the old channel closes.
    /// - Parameter prepare: adds the handlers of the new channel.
    init(
        to groups: Groups, release: @escaping () -> Void,
        prepare: @escaping @Sendable (any Channel) -> EventLoopFuture<Void>
    ) {
        (self.groups, self.release, self.prepare) = (groups, release, prepare)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let hello: ByteBuffer = self.unwrapInboundIn(data)
        guard let (kind, group) = self.groups.first(where: { Self.names($0.key, hello) }),
            let socket = Self.duplicateSocket(of: context, kind)
        else {
            context.fireChannelRead(data)
            return context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
        }
        self.release()
        context.close(promise: nil)
        // A failure closes the socket, and the peer connects again.
        _ = ClientBootstrap(group: group)
            .channelOption(
                .writeBufferWaterMark, value: kind == .servers ? .peer : .init(low: 64 << 10, high: 256 << 10)
            )
            .channelInitializer { [prepare] channel in
                channel.pipeline.addHandler(Replay(hello)).flatMap { prepare(channel) }
            }
            .withConnectedSocket(socket)
    }

    private static func names(_ kind: Kind, _ hello: ByteBuffer) -> Bool {
        let name: [UInt8] = Array(kind.rawValue.utf8)
        return hello.withUnsafeReadableBytes { bytes in bytes.indices.contains { bytes[$0...].starts(with: name) } }
    }

    private static func duplicateSocket(of context: ChannelHandlerContext, _ kind: Kind) -> CInt? {
        let copy: CInt? = try? context.pipeline.syncOperations.withUnsafeTransportIfAvailable(of: CInt.self) {
            fcntl($0, F_DUPFD_CLOEXEC, 0)
        }
        guard let copy, copy >= 0 else { return nil }
        if kind == .servers { return copy }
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
