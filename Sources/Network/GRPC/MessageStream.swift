import NIOCore
import NIOHPACK
import NIOHTTP2

/// One end of a call's stream. It assembles messages from frames and returns them one by one on request. Without a request, it
/// reads nothing. HTTP/2's flow-control window then closes and the other side waits, so the memory is limited to the requested
/// message and two windows. A write is complete when the socket has accepted it, which the other side's window determines.
///
/// `@unchecked Sendable`: only `eventLoop` accesses the variables. Other threads use `run`.
class MessageStream: ChannelInboundHandler, @unchecked Sendable {
    typealias InboundIn = HTTP2Frame.FramePayload
    typealias OutboundOut = HTTP2Frame.FramePayload
    /// Nil after the last message.
    typealias Receiver = @Sendable (Result<[UInt8]?, GRPCError>) -> Void
    typealias Written = @Sendable (Result<Void, GRPCError>) -> Void

    final let eventLoop: any EventLoop
    /// Nil before and after the life of the stream.
    private(set) final var context: ChannelHandlerContext?
    /// The result after the other side's last message; nil while more messages may follow.
    private(set) final var end: Result<Void, GRPCError>?
    /// True when the other side sends nothing more, not even headers.
    private(set) final var hasAll = false
    /// True when this side sends nothing more.
    final var hasSentAll = false
    /// The number of writes that the socket has not accepted yet.
    private(set) final var writes = 0
    private final var reader: MessageReader
    private final var receiver: Receiver?

    init(eventLoop: any EventLoop, limit: Int) {
        self.eventLoop = eventLoop
        self.reader = MessageReader(limit: limit)
    }

    // MARK: - Differences between server and client

    /// Headers may be written from now on.
    func opened(_ context: ChannelHandlerContext) {}
    func received(_ headers: HPACKHeaders) {}
    /// The other side's last frame was a data frame.
    func receivedAll() {}
    /// Called before each message is written.
    func writeHead(_ context: ChannelHandlerContext) {}
    /// False if the stream may not keep this many bytes.
    func reserve(_ size: Int) -> Bool { true }
    /// Ends the call from this side.
    func fail(_ error: GRPCError) {}
    /// The stream no longer exists.
    func closed() {}

    // MARK: - From any thread

    final func run(_ body: @escaping @Sendable () -> Void) {
        if self.eventLoop.inEventLoop { body() } else { self.eventLoop.execute(body) }
    }

    /// - Parameter receiver: called exactly once, on the event loop.
    final func next(_ receiver: @escaping Receiver) {
        self.run {
            guard self.receiver == nil else {
                return receiver(.failure(.status(.internalError, "another reader already waits for a message")))
            }
            self.receiver = receiver
            self.deliver()
        }
    }

    final func next() async throws(GRPCError) -> [UInt8]? {
        try await self.outcome { (done: @escaping Receiver) in self.next(done) }
    }

    final func send(_ message: [UInt8], isLast: Bool = false) async throws(GRPCError) {
        let bytes = try MessageReader.framed(message)
        try await self.outcome { (done: @escaping Written) in
            self.run { self.write(bytes, isLast: isLast, done) }
        }
    }

    /// Waits until `body` has called the given closure. It must do so exactly once, in every case.
    final func outcome<Value: Sendable>(
        _ body: (@escaping @Sendable (Result<Value, GRPCError>) -> Void) -> Void
    ) async throws(GRPCError) -> Value {
        let result = await withCheckedContinuation {
            (continuation: CheckedContinuation<Result<Value, GRPCError>, Never>) in
            body { continuation.resume(returning: $0) }
        }
        return try result.get()
    }

    // MARK: - On the event loop

    final func write(_ bytes: ByteBuffer, isLast: Bool, _ done: @escaping Written) {
        guard let context = self.context, context.channel.isActive, !self.hasSentAll else {
            return done(.failure(self.reason))
        }
        self.writeHead(context)
        self.hasSentAll = isLast
        self.writes += 1
        let written = self.eventLoop.makePromise(of: Void.self)
        written.futureResult.whenComplete { result in
            self.writes -= 1
            done(result.mapError { _ in self.reason })
        }
        let data = HTTP2Frame.FramePayload.Data(data: .byteBuffer(bytes), endStream: isLast)
        context.writeAndFlush(self.wrapOutboundOut(.data(data)), promise: written)
    }

    /// Why nothing more can be written.
    private final var reason: GRPCError {
        if case .failure(let error) = self.end { return error }
        return .status(.unavailable, "the stream is closed")
    }

    /// Sets the result that follows the received messages.
    final func finish(_ end: Result<Void, GRPCError>) {
        if self.end == nil { self.end = end }
    }

    /// Discards all messages that were not requested yet and ends the stream with an error.
    final func abort(_ error: GRPCError) {
        self.end = .failure(error)
        self.reader = MessageReader(limit: self.reader.limit)
        _ = self.reserve(0)
        self.answer(.failure(error))
    }

    private final func answer(_ result: Result<[UInt8]?, GRPCError>) {
        guard let receiver = self.receiver else { return }
        self.receiver = nil
        receiver(result)
    }

    private final func deliver() {
        if self.receiver == nil { return }
        do throws(GRPCError) {
            if let message = try self.reader.next() {
                _ = self.reserve(self.reader.size)
                self.answer(.success(message))
            } else if let end = self.end {
                if case .success = end, !self.reader.isEmpty {
                    throw .status(.internalError, "the stream ended within a message")
                }
                self.answer(end.map { nil })
            } else if self.reserve(self.reader.size) {
                self.context?.read()
            } else {
                throw .status(.resourceExhausted, "this address has too many bytes in unfinished messages: try again")
            }
        } catch {
            self.abort(error)
            self.fail(error)
        }
    }

    // MARK: - From the channel

    final func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    final func channelActive(context: ChannelHandlerContext) {
        self.opened(context)
        // Headers must be read without a request.
        context.read()
    }

    final func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch self.unwrapInboundIn(data) {
        case .headers(let headers):
            self.hasAll = self.hasAll || headers.endStream
            self.received(headers.headers)
        case .data(let data):
            if self.end == nil, case .byteBuffer(let bytes) = data.data { self.reader.append(bytes) }
            if data.endStream {
                self.hasAll = true
                self.receivedAll()
            }
        default: break
        }
    }

    final func channelReadComplete(context: ChannelHandlerContext) { self.deliver() }

    final func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if self.end == nil {
            let reset = error as? NIOHTTP2Errors.StreamClosed
            self.abort(reset.map { CallStatus.reset($0.errorCode) } ?? .status(.internalError, "\(error)"))
        }
        context.close(promise: nil)
    }

    final func channelInactive(context: ChannelHandlerContext) { self.over() }
    final func handlerRemoved(context: ChannelHandlerContext) { self.over() }

    private final func over() {
        if self.context == nil { return }
        self.context = nil
        self.closed()
    }
}
