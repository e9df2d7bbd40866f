import NIOCore
import NIOHPACK
import NIOHTTP2

/// The client's end of one call and of its connection, which serves only this call. It is created before the
/// connection, so that the call can be cancelled from the start.
final class ClientStream: MessageStream, @unchecked Sendable {
    private let request: HPACKHeaders
    /// A name may have several addresses, which may be tried at the same time.
    private var attempts: [ClientConnection] = []
    /// The first established connection; nil before that.
    private var connection: ClientConnection?
    private var opening: Written?
    private var deadline: Scheduled<Void>?
    private var hasHead = false
    private let isSecured: Bool

    /// - Parameter isSecured: true when the connection uses TLS.
    init(_ request: HPACKHeaders, isSecured: Bool, eventLoop: any EventLoop, limit: Int) {
        self.request = request
        self.isSecured = isSecured
        super.init(eventLoop: eventLoop, limit: limit)
    }

    // MARK: - From any thread

    /// Returns when the call has been sent.
    /// - Parameter connect: runs on the event loop. It must lead to a call of `take` or `fail`.
    func open(timeout: TimeAmount?, _ connect: @escaping @Sendable () -> Void) async throws(GRPCError) {
        try await self.outcome { (done: @escaping Written) in
            self.run {
                // The call was cancelled before it started.
                if case .failure(let error) = self.end { return done(.failure(error)) }
                self.opening = done
                self.deadline = timeout.map { timeout in
                    self.eventLoop.scheduleTask(in: timeout) {
                        self.fail(.status(.deadlineExceeded, "no response before the deadline"))
                    }
                }
                connect()
            }
        }
    }

    /// Ends the call. A TLS connection may need a moment longer to close.
    func cancel() { self.run { self.fail(.status(.cancelled, "the call was cancelled")) } }

    // MARK: - On the event loop

    /// Observes a connection that is being established.
    func attempt(_ channel: any Channel) -> ClientConnection {
        let attempt = ClientConnection(channel)
        self.attempts.append(attempt)
        return attempt
    }

    /// The connection is established.
    func attach(_ channel: any Channel) {
        self.connection = self.attempts.first { $0.channel === channel }
        self.attempts = []
        if self.end != nil { return channel.close(promise: nil) }
        self.connection?.stream = self
        guard channel.isActive else { return self.lost() }
        do {
            let http = try channel.pipeline.syncOperations.handler(type: NIOHTTP2Handler.self)
            try http.syncMultiplexer().createStreamChannel(promise: nil) { stream in
                stream.eventLoop.makeCompletedFuture {
                    try stream.syncOptions?.setOption(.autoRead, value: false)
                    try stream.pipeline.syncOperations.addHandler(self)
                }
            }
        } catch {
            self.fail(.unreachable(error))
        }
    }

    override func opened(_ context: ChannelHandlerContext) {
        context.writeAndFlush(self.wrapOutboundOut(.headers(.init(headers: self.request))), promise: nil)
        self.opening?(.success(()))
        self.opening = nil
    }

    override func received(_ headers: HPACKHeaders) {
        if self.hasAll { return self.finish(CallStatus.read(headers)) }
        // Interim headers (1xx): the response follows.
        if headers.first(name: ":status")?.first == "1" || self.hasHead { return }
        self.hasHead = true
        if let error = CallStatus.answered(headers) { self.fail(error) }
    }

    override func receivedAll() {
        self.finish(.failure(.status(.internalError, "the server sent no grpc-status")))
    }

    /// Only the first end of the call counts.
    override func fail(_ error: GRPCError) {
        self.deadline?.cancel()
        if self.end == nil { self.abort(error) }
        self.opening?(.failure(error))
        self.opening = nil
        self.connection?.channel.close(promise: nil)
    }

    override func closed() { self.lost() }

    /// The connection is lost or useless.
    func lost() {
        let isGreeted = self.connection?.isGreeted ?? false
        let error = self.connection?.error
        if error is any NIOHTTP2Error {
            self.fail(.status(.unavailable, "the server does not \(isGreeted ? "keep to" : "speak") HTTP/2"))
        } else if self.isSecured, !isGreeted {
            self.fail(.untrusted(error ?? ChannelError.eof))
        } else if let error {
            self.fail(.unreachable(error))
        } else {
            self.fail(.status(.unavailable, "the server has closed the connection"))
        }
    }
}

/// Records the events of a connection and informs the call that uses it.
final class ClientConnection: ChannelInboundHandler {
    typealias InboundIn = HTTP2Frame

    let channel: any Channel
    weak var stream: ClientStream?
    /// True when the server speaks HTTP/2 and has accepted the TLS handshake.
    private(set) var isGreeted = false
    private(set) var error: (any Error)?

    init(_ channel: any Channel) { self.channel = channel }

    /// Receives the frames that belong to no stream. The server's settings come first.
    func channelRead(context: ChannelHandlerContext, data: NIOAny) { self.isGreeted = true }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if error is NIOHTTP2Errors.StreamError { return }
        if self.error == nil { self.error = error }
        self.stream?.lost()
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        self.stream?.lost()
        context.fireChannelInactive()
    }
}
