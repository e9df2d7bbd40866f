import Logging
import NIOCore
import NIOHTTP2
import NIOSSL
import Sockets
import Threads

/// The server's end of one connection. It detects clients that have disappeared, and closes the connection properly
/// when the server stops. It comes after `NIOHTTP2Handler`, which passes on the frames that belong to no stream.
final class ServerConnection: ChannelInboundHandler {
    typealias InboundIn = HTTP2Frame
    typealias OutboundOut = HTTP2Frame

    let eventLoop: any EventLoop
    let settings: GRPCServer.Settings
    let methods: [String: GRPCServer.Handler]
    let failure = HTTP2Failure()
    private let logger: Logger
    private var context: ChannelHandlerContext?
    /// The client's address as text. Empty for a Unix socket.
    private(set) var client = ""
    private var streams = 0
    private var isParting = false
    private var lastRead = NIODeadline.now()
    private var timer: Scheduled<Void>?

    private static let handshakeWarnings: LogThrottle = .init(every: .minutes(1))
    private static let life = HTTP2PingData(withInteger: 0x5365_7261_694C_6966)
    private static let farewell = HTTP2PingData(withInteger: 0x5365_7261_6942_7965)

    init(
        _ methods: [String: GRPCServer.Handler], _ settings: GRPCServer.Settings, eventLoop: any EventLoop,
        logger: Logger
    ) {
        self.methods = methods
        self.settings = settings
        self.eventLoop = eventLoop
        self.logger = logger
    }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    func channelActive(context: ChannelHandlerContext) {
        self.client = context.remoteAddress?.ipAddress ?? ""
        // A socket for both families shows IPv4 addresses in this form.
        if self.client.contains(".") { self.client.trimPrefix("::ffff:") }
        self.lastRead = .now()
        self.listen(for: self.settings.silenceMax, then: self.ask)
        context.fireChannelActive()
    }

    func channelInactive(context: ChannelHandlerContext) {
        self.timer?.cancel()
        context.fireChannelInactive()
    }

    // MARK: - Checking whether the client is alive

    /// Calls `body` when nothing has been read for this long.
    private func listen(for time: TimeAmount, then body: @escaping () -> Void) {
        let deadline = self.lastRead + time
        self.timer = self.eventLoop.assumeIsolated().scheduleTask(deadline: deadline) {
            if self.lastRead + time <= .now() { body() } else { self.listen(for: time, then: body) }
        }
    }

    private func ask() {
        self.ping(Self.life)
        let asked = NIODeadline.now()
        self.timer = self.eventLoop.assumeIsolated().scheduleTask(in: self.settings.answerMax) {
            if self.lastRead > asked { return self.listen(for: self.settings.silenceMax, then: self.ask) }
            self.logger.info(
                "closed a gRPC connection, because its client does not respond",
                metadata: ["address": "\(self.address)"]
            )
            self.context?.close(promise: nil)
        }
    }

    private func ping(_ data: HTTP2PingData) {
        let frame = HTTP2Frame(streamID: .rootStream, payload: .ping(data, ack: false))
        self.context?.writeAndFlush(self.wrapOutboundOut(frame), promise: nil)
    }

    /// Every read is a sign of life. This method also runs after data frames, which this handler does not receive.
    func channelReadComplete(context: ChannelHandlerContext) {
        self.lastRead = .now()
        context.fireChannelReadComplete()
    }

    // MARK: - Closing the connection

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event is ChannelShouldQuiesceEvent, !self.isParting {
            self.isParting = true
            // Running calls may continue, whatever their stream ids.
            let frame = HTTP2Frame(
                streamID: .rootStream, payload: .goAway(lastStreamID: .maxID, errorCode: .noError, opaqueData: nil))
            context.writeAndFlush(self.wrapOutboundOut(frame), promise: nil)
            self.partWhenIdle()
        }
        context.fireUserInboundEventTriggered(event)
    }

    func streamOpened() { self.streams += 1 }

    func streamClosed() {
        self.streams -= 1
        self.partWhenIdle()
    }

    /// Sends a last ping when no call is running, and closes the connection after the response. If a socket is closed
    /// while it has unread data, the system resets the connection, and the client may lose data that it has not read
    /// yet. The response to the ping proves that the client has read everything.
    private func partWhenIdle() {
        if self.isParting, self.streams == 0 { self.ping(Self.farewell) }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if case .ping(Self.farewell, ack: true) = self.unwrapInboundIn(data).payload { context.close(promise: nil) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // The error concerns a single call. It may have started before the client knew that this server stops; the
        // client then repeats it elsewhere.
        if !self.failure.isFatal { return }
        // A check of the port closes its connection without a handshake.
        if case NIOSSLError.handshakeFailed = error, let reason = TLSFailure.reason(error), reason != TLSFailure.ended,
            Self.handshakeWarnings.isDue()
        {
            self.logger.warning(
                "the TLS handshake of a gRPC client failed: compare its CA and its certificate with tls.grpc",
                metadata: ["address": "\(self.client)", "reason": "\(reason)"])
        }
        self.logger.debug("a connection failed", metadata: ["address": "\(self.address)", "error": "\(error)"])
        context.close(promise: nil)
    }

    private var address: String { self.context?.remoteAddress?.description ?? "" }
}
