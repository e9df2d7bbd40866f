import Fairness
import NIOCore
import NIOHTTP1
import NIOHTTP2
import NIOTLS
import Sockets
import Threads

/// Installs the handlers of a connection. They decode its requests and encode the answers. With TLS, the client chooses between
/// HTTP/1.1 and HTTP/2.
public struct HTTPPipeline: Sendable {
    let api: HTTPAPI
    let sweeps: IdleSweeps
    private let tls: ServerTLS?

    public init(api: HTTPAPI, tls: ServerTLS?) {
        self.api = api
        self.tls = tls
        self.sweeps = IdleSweeps(every: api.settings.connectionLimits.idleCheckInterval)
    }

    /// Call this on the channel's event loop. The result is fulfilled when the connection has ended and its last
    /// request is finished.
    public func open(_ channel: any Channel) throws -> EventLoopFuture<Void> {
        let refusal: ClientConnections.Refusal? = self.api.clients.admit(channel)
        let client: ClientInfo = self.api.clientInfo(of: channel, isEncrypted: self.tls != nil)
        guard let tls else { return try self.serveHTTP1(channel, client, refusal) }
        try tls.addHandlers(to: channel)
        let choice: ProtocolChoice = ProtocolChoice { isHTTP2 in
            try isHTTP2 ? self.serveHTTP2(channel, client, refusal) : self.serveHTTP1(channel, client, refusal)
        }
        try channel.pipeline.syncOperations.addHandler(choice)
        let bound: NIOLoopBound<ProtocolChoice> = NIOLoopBound(choice, eventLoop: channel.eventLoop)
        return channel.closeFuture.flatMap { bound.value.ended ?? channel.closeFuture }
    }

    private func serveHTTP1(_ channel: any Channel, _ client: ClientInfo, _ refusal: ClientConnections.Refusal?) throws
        -> EventLoopFuture<Void>
    {
        let headers: Int = self.api.settings.connectionLimits.headers
        var limits: NIOHTTPDecoderLimitConfiguration = .init()
        (limits.maxHeaderFieldSize, limits.maxHeaderListSize, limits.maxHeaderFieldCount) = (headers, headers, 1000)
        let decoder: HTTPRequestDecoder = .init(
            leftOverBytesStrategy: .dropBytes, limitConfiguration: limits)
        let connection: HTTPConnection = .init(api: self.api, sweep: self.sweeps.sweep(of: channel.eventLoop))
        (connection.refusal, connection.client) = (refusal, client)
        connection.idleMark = self.api.clients.idle.add(channel, of: client.address)
        try channel.pipeline.syncOperations.addHandler(connection.heads)
        // This limits the data after a CONNECT, which the decoder would buffer without a limit.
        try channel.pipeline.syncOperations.addHandler(ByteToMessageHandler(decoder, maximumBufferSize: 2 * headers))
        return try connection.serve(channel)
    }

    private func serveHTTP2(_ channel: any Channel, _ client: ClientInfo, _ refusal: ClientConnections.Refusal?) throws
        -> EventLoopFuture<Void>
    {
        let session: HTTP2Session = .init(self, client, refusal, on: channel.eventLoop)
        session.idleMark = self.api.clients.idle.add(channel, of: client.address)
        let bound: NIOLoopBound<HTTP2Session> = NIOLoopBound(session, eventLoop: channel.eventLoop)
        let limits: ConnectionLimits = self.api.settings.connectionLimits
        var configuration: NIOHTTP2Handler.Configuration = .init()
        configuration.connection.initialSettings = [
            HTTP2Setting(parameter: .maxConcurrentStreams, value: limits.streams),
            // Above this size, the decoder ends the connection. Below it, `HTTP2Exchange` refuses only the request.
            HTTP2Setting(parameter: .maxHeaderListSize, value: 4 * limits.headers),
        ]
        configuration.connection.maximumSequentialContinuationFrames = 4 * limits.headers / (16 << 10) + 1
        // A client that reloads cancels all of its blocking queries at once.
        configuration.connection.maximumRecentlyResetStreams = limits.streams
        configuration.stream.streamResetFrameRateLimit.maximumCount = 4 * limits.streams
        let frames: NIOHTTP2Handler = .init(
            mode: .server, eventLoop: channel.eventLoop, connectionConfiguration: configuration.connection,
            streamConfiguration: configuration.stream
        ) { stream in
            stream.eventLoop.makeCompletedFuture { try bound.value.serve(stream) }
        }
        let slices = SlicedInput(self.sweeps.sweep(of: channel.eventLoop).turns, as: Owner(address: client.address))
        try channel.pipeline.syncOperations.addHandlers(slices, session.failure, frames, session)
        return channel.closeFuture.flatMap { bound.value.workEnds() }
    }
}

extension HTTPConnection {
    /// Adds this handler as the last one.
    /// - Returns: fulfilled when the channel is closed and its last request is finished.
    func serve(_ channel: any Channel) throws -> EventLoopFuture<Void> {
        try channel.pipeline.syncOperations.addHandler(self)
        let bound: NIOLoopBound<HTTPConnection> = NIOLoopBound(self, eventLoop: channel.eventLoop)
        return channel.closeFuture.flatMap { bound.value.workEnds(on: channel.eventLoop) }
    }
}

/// Waits for the end of the TLS handshake, which names the protocol (RFC 7301). No data comes before that.
private final class ProtocolChoice: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer

    private let serve: (_ isHTTP2: Bool) throws -> EventLoopFuture<Void>
    private(set) var ended: EventLoopFuture<Void>?
    private var isParting: Bool = false

    init(serve: @escaping (Bool) throws -> EventLoopFuture<Void>) { self.serve = serve }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event is ChannelShouldQuiesceEvent { self.isParting = true }
        if case .inputClosed? = event as? ChannelEvent { context.close(promise: nil) }
        guard case .handshakeCompleted(let name)? = event as? TLSUserEvent else { return }
        do { self.ended = try self.serve(name == "h2") } catch { return context.close(promise: nil) }
        if self.isParting { context.fireUserInboundEventTriggered(ChannelShouldQuiesceEvent()) }
        context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
}
