import NIOCore
import NIOSSL
import NIOTLS
import Sockets
import WebClient

extension ProbeTLS {
    /// The client side of TLS. A prober creates it once, because reading the machine's trusted roots takes milliseconds.
    struct Client: Sendable {
        let context: NIOSSLContext
        /// Nil for an IP address, which SNI does not allow (RFC 6066 §3).
        let serverName: String?

        fileprivate init(context: NIOSSLContext, serverName: String?) {
            self.context = context
            self.serverName = serverName
        }

        /// - Parameter promise: completed when the handshake has ended.
        func secure(_ channel: any Channel, promise: EventLoopPromise<Void>) throws {
            let handler = try NIOSSLClientHandler.asking(for: self.serverName, self.context)
            try channel.pipeline.syncOperations.addHandler(handler)
            try channel.pipeline.syncOperations.addHandler(HandshakeWaiter(promise: promise))
        }
    }

    /// - Parameters:
    ///   - host: the name to request and verify, unless `serverName` is set.
    ///   - protocols: offered by ALPN.
    func client(host: String, protocols: [String] = []) throws -> Client {
        var configuration = self.configuration
        configuration.applicationProtocols = protocols
        // HTTP/2 requires TLS 1.2 or later (RFC 9113 §9.2).
        if protocols.contains("h2") { configuration.minimumTLSVersion = .tlsv12 }
        let name = self.serverName ?? host
        if configuration.certificateVerification == .fullVerification, ServerName.needsOwnCheck(name) {
            configuration.certificateVerification = .noHostnameVerification
        }
        let isAddress = (try? SocketAddress(ipAddress: name, port: 0)) != nil
        return Client(context: try TLSContexts.context(configuration), serverName: isAddress ? nil : name)
    }
}

/// Completes a promise when the TLS handshake has ended.
private final class HandshakeWaiter: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    private let promise: EventLoopPromise<Void>

    init(promise: EventLoopPromise<Void>) { self.promise = promise }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .handshakeCompleted = event as? TLSUserEvent { self.promise.succeed() }
        context.fireUserInboundEventTriggered(event)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        self.promise.fail(CertificateOutOfDate(after: error, on: context.channel) ?? error)
        context.fireErrorCaught(error)
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        self.promise.fail(ChannelError.eof)
        context.fireChannelInactive()
    }
}
