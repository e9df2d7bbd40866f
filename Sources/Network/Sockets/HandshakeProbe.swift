import NIOCore
import NIOPosix
import NIOSSL

/// Begins a TLS handshake with a server name, and waits for the first bytes of the response. Through a gateway that only passes
/// bytes on, those come from the far end. The probe has no certificate, and never finishes the handshake.
public enum HandshakeProbe {
    private static let timeout: TimeAmount = .seconds(2)

    private static let context: NIOSSLContext? = {
        var configuration: TLSConfiguration = .makeClientConfiguration()
        (configuration.certificateVerification, configuration.trustRoots) = (.none, .certificates([]))
        return try? NIOSSLContext(configuration: configuration)
    }()

    public static func responds(_ serverName: String, throughAnyOf gateways: [SocketAddress]) async -> Bool {
        await withTaskGroup(of: Bool.self) { group in
            for gateway in gateways { group.addTask { await Self.responds(serverName, through: gateway) } }
            return await group.contains(true)
        }
    }

    private static func responds(_ serverName: String, through address: SocketAddress) async -> Bool {
        guard let context else { return false }
        let loop: any EventLoop = MultiThreadedEventLoopGroup.singleton.next()
        let result: EventLoopPromise<Bool> = loop.makePromise()
        let connection: EventLoopFuture<any Channel> = ClientBootstrap(group: loop).connectTimeout(Self.timeout)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandlers([
                        FirstBytes(result), NIOSSLClientHandler(context: context, serverHostname: serverName),
                    ])
                }
            }
            .connect(to: address)
        connection.whenFailure { _ in result.succeed(false) }
        let deadline: Scheduled<Void> = loop.scheduleTask(in: Self.timeout) { result.succeed(false) }
        defer {
            deadline.cancel()
            connection.whenSuccess { $0.close(promise: nil) }
        }
        return (try? await result.futureResult.get()) ?? false
    }

    private final class FirstBytes: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer

        /// The content type of a handshake record (RFC 8446 §5.1).
        private static let handshake: UInt8 = 22
        private let result: EventLoopPromise<Bool>

        init(_ result: EventLoopPromise<Bool>) { self.result = result }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            self.result.succeed(self.unwrapInboundIn(data).readableBytesView.first == Self.handshake)
        }

        func channelInactive(context: ChannelHandlerContext) {
            self.result.succeed(false)
            context.fireChannelInactive()
        }
    }
}
