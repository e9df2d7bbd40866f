import NIOCore
import NIOHTTP2
import Sockets

/// One connection with HTTP/2 (RFC 9113). Each stream is served like a connection with one request, by the same code and with the
/// same limits. This handler ends the whole connection: when it is idle or broken, or when the listener shuts down.
final class HTTP2Session: ChannelInboundHandler {
    typealias InboundIn = HTTP2Frame
    typealias OutboundOut = HTTP2Frame

    private let pipeline: HTTPPipeline
    private let client: ClientInfo
    private let refusal: ClientConnections.Refusal?
    private let loop: any EventLoop
    private var context: ChannelHandlerContext?
    /// The streams that are open, or whose request is not finished.
    private let streams: AcceptedConnections = .init()
    let failure = HTTP2Failure()
    var idleMark: IdleConnections.Mark?
    private var open: Int = 0
    private var idleSince: NIODeadline = .now()
    private var isParting: Bool = false
    private var timer: Scheduled<Void>?

    private var limits: ConnectionLimits { self.pipeline.api.settings.connectionLimits }
    /// A refused client gets the time for its first request.
    private var timeLimit: TimeAmount { self.isParting || self.refusal != nil ? self.limits.parting : self.limits.idle }

    init(_ pipeline: HTTPPipeline, _ client: ClientInfo, _ refusal: ClientConnections.Refusal?, on loop: any EventLoop)
    {
        (self.pipeline, self.client, self.refusal, self.loop) = (pipeline, client, refusal, loop)
    }

    func serve(_ stream: any Channel) throws {
        let api: HTTPAPI = self.pipeline.api
        self.idleMark?.noteBusy()
        let exchange = HTTP2Exchange(longestHead: self.limits.headers)
        let connection: HTTPConnection = .init(api: api, sweep: self.pipeline.sweeps.sweep(of: self.loop))
        (connection.client, connection.exchange) = (self.client, exchange)
        connection.client.isMultiplexed = true
        connection.refusal = self.refusal ?? api.clients.admit(stream: stream, atLeast: self.limits.streams)
        try stream.pipeline.syncOperations.addHandler(exchange)
        self.streams.add(stream, until: try connection.serve(stream))
        self.open += 1
        stream.closeFuture.assumeIsolated().whenComplete { _ in
            self.open -= 1
            if self.open == 0 { self.idleMark?.noteIdle(since: .now()) }
            if self.refusal == nil { self.idleSince = .now() }
        }
    }

    /// Call this once, for a closed connection.
    func workEnds() -> EventLoopFuture<Void> { self.streams.ended(on: self.loop) }

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        self.look()
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
        self.timer?.cancel()
    }

    private func look() {
        self.timer?.cancel()
        guard let context else { return }
        if self.open == 0 || self.refusal != nil, .now() - self.idleSince >= self.timeLimit {
            self.part()
            return context.close(promise: nil)
        }
        let pause: TimeAmount = min(self.limits.idleCheckInterval, .nanoseconds(self.timeLimit.nanoseconds / 8))
        self.timer = self.loop.assumeIsolated().scheduleTask(in: pause) { self.look() }
    }

    /// The highest id lets the requests count that are on their way (RFC 9113 §6.8).
    private func part() {
        if exchange(&self.isParting, with: true) { return }
        let frame: HTTP2Frame = .init(
            streamID: .rootStream, payload: .goAway(lastStreamID: .maxID, errorCode: .noError, opaqueData: nil))
        self.context?.writeAndFlush(self.wrapOutboundOut(frame), promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {}

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .inputClosed? = event as? ChannelEvent { return context.close(promise: nil) }
        guard event is ChannelShouldQuiesceEvent else { return }
        self.idleSince = .now()
        self.part()
        self.streams.part()
        self.look()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // Any other error concerns only one request.
        if self.failure.isFatal { context.close(promise: nil) }
    }
}
