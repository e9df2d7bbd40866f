import Fairness
import NIOCore
import NIOHTTP1
import Threads
import Units

/// The parts of requests that wait until earlier ones are answered.
enum Incoming {
    /// Only a large request has a reservation.
    case request(HTTPRequestHead, ByteBuffer, Quota.Reservation?)
    /// The caller has too many bytes in requests. The rest is not read.
    case noRoom(HTTPRequestHead)
    /// The body follows as several `chunk`s and one `end`.
    case streamed(HTTPRequestHead)
    case chunk(ByteBuffer)
    case end
    /// The body exceeds the route's limit. `size` is its announced length in bytes, or the length read so far. The rest
    /// is not read.
    case tooLarge(HTTPRequestHead, size: Int)
    /// The request can't be parsed, for this reason.
    case malformed(HTTPRequestHead, String)
    /// The parser has refused the bytes.
    case unreadable
}

/// The properties of an answer's format that depend on the request's headers.
struct AnswerForm: Sendable {
    var hasBody: Bool
    var closes: Bool
    /// HTTP/1.0 has no chunked encoding, so the end of the connection ends the body (RFC 9112 §6.1).
    var mayBeChunked: Bool

    init(_ head: HTTPRequestHead) {
        self.hasBody = head.method != .HEAD
        // After these requests, the decoder reads no further one.
        self.closes = !head.isKeepAlive || head.method == .CONNECT || head.headers.contains(name: "upgrade")
        self.mayBeChunked = head.version != .http1_0
    }
}

/// How a request's body is read.
enum BodyRule: Sendable, Equatable {
    case collect(limit: Int)
    case stream
}

/// The connection of one client. It assembles requests from their decoded parts and answers them one after another in
/// order. It also handles its own closing, idle timeouts and a shutdown. It has no task of its own. Each request gets a
/// task only while it is processed, so a connection that waits costs very little. Memory is limited to one body of the
/// route's maximum size and a few pipelined requests. Further ones wait in the socket.
final class HTTPConnection: ChannelInboundHandler, ChannelOutboundHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    enum State {
        case idle
        case collecting(HTTPRequestHead, ByteBuffer, limit: Int)
        case streaming
        /// The connection is closing, and further input is ignored.
        case discarding
    }

    let api: HTTPAPI
    let signal = ConnectionSignal()
    let heads: RequestHeads
    let limits: ConnectionLimits
    let sweep: IdleSweep
    var state = State.idle
    /// Not nil if there are too many connections. This one gets an error and is closed.
    var refusal: ClientConnections.Refusal?
    /// Nil unless this is one stream of HTTP/2.
    var exchange: HTTP2Exchange?
    var client = ClientInfo()
    /// Nil for a stream of HTTP/2.
    var idleMark: IdleConnections.Mark?
    /// How often the current read has waited for memory.
    var repetitions: Int = 0
    /// The number of requests that were received and not answered yet.
    var unanswered = 0
    /// True while the first request is being answered. Further ones wait, and they also wait while the client does not
    /// read its answers. The socket is not read while more than a few requests wait.
    var isAnswering = false
    /// The log entry for the request, if the log level requires one.
    var note: RequestLogEntry?
    /// The request that is being answered. Its task is known only until the response begins, and only if it reads.
    var current: (head: HTTPRequestHead, reservation: Quota.Reservation?)?
    var reading: Task<Void, Never>?
    /// The number of tasks that were ever started.
    var startedTasks: Int = 0
    /// Counts the request that is being collected.
    var collected: Quota.Reservation?
    /// True while a large body leaves in pieces.
    var isSendingPieces: Bool = false
    var isPassing = false
    var waiting: [Incoming] = []
    /// True while more pieces of a body will follow for the current or last answered request.
    var bodyIsOpen = false
    /// Waits for the next piece of the request's body. Nil marks its end.
    var wantsPiece: EventLoopPromise<ByteBuffer?>?
    /// True when further input would be useless.
    var inputHasEnded = false
    var readIsHeld = false
    /// True when the socket was asked for more data and none has arrived yet.
    var awaitsInput = false
    static let waitingMax = 16
    /// True when the connection must close as soon as no request is active.
    var isDraining = false
    /// True when nothing more will be written. Data that is already written is still being sent.
    var isClosing = false
    var lastActivity = NIODeadline.now()
    /// The number of bytes of answers that the socket had not accepted at the last check.
    var untaken = 0
    var parting: Scheduled<Void>?
    /// The number of tasks that process requests. It is at most 1, except for the short moment between two requests.
    var tasks = 0
    var whenWorkEnds: EventLoopPromise<Void>?

    init(api: HTTPAPI, sweep: IdleSweep) {
        self.api = api
        self.sweep = sweep
        self.limits = api.settings.connectionLimits
        self.heads = RequestHeads(longest: api.settings.connectionLimits.headers)
    }

    // MARK: reading

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        self.lastActivity = .now()
        self.awaitsInput = false
        // A request that has begun gets more time.
        if self.unanswered == 0 { self.idleMark?.noteIdle(since: self.lastActivity + .seconds(10)) }
        switch self.unwrapInboundIn(data) {
        case .head(let head):
            self.heads.parserHasRead(head)
            self.receive(head: head, context: context)
        case .body(let piece): self.receive(piece: piece, context: context)
        case .end:
            self.heads.parserHasEndedRequest()
            self.receiveEnd(context: context)
        }
    }

    func receive(_ request: PlainRequest, context: ChannelHandlerContext) {
        self.lastActivity = .now()
        self.awaitsInput = false
        self.api.settings.fastPathCounts?.note(.plainRequest)
        if case .idle = self.state, request.head.hostComplaint == nil,
            case .collect(let limit) = self.api.bodyRule(for: request.head), request.body.readableBytes <= limit,
            request.head.uri.utf8.count + request.body.readableBytes <= HTTPAPI.unreservedBytes
        {
            return self.accept(.request(request.head, request.body, nil), context: context)
        }
        self.receive(head: request.head, context: context)
        if request.body.readableBytes > 0 { self.receive(piece: request.body, context: context) }
        self.receiveEnd(context: context)
    }

    private func receive(head: HTTPRequestHead, context: ChannelHandlerContext) {
        if case .discarding = self.state { return }
        if let complaint = head.hostComplaint {
            self.state = .discarding
            return self.accept(.malformed(head, complaint), context: context)
        }
        switch self.api.bodyRule(for: head) {
        case .stream where head.contentLength ?? 0 > self.api.limit(of: .stream):
            self.state = .discarding
            self.accept(.tooLarge(head, size: head.contentLength ?? 0), context: context)
        case .stream:
            self.state = .streaming
            self.continueIfAsked(head, context: context)
            self.accept(.streamed(head), context: context)
        case .collect(let limit):
            if let announced = head.contentLength, announced > limit {
                self.state = .discarding
                self.accept(.tooLarge(head, size: announced), context: context)
            } else if self.reserve(head.size, for: head, context) {
                self.state = .collecting(head, ByteBuffer(), limit: limit)
                self.continueIfAsked(head, context: context)
            }
        }
    }

    private func receive(piece: ByteBuffer, context: ChannelHandlerContext) {
        switch self.state {
        case .collecting(let head, var body, let limit):
            let size = body.readableBytes + piece.readableBytes
            if size > limit {
                self.state = .discarding
                self.accept(.tooLarge(head, size: size), context: context)
                return
            }
            guard self.reserve(head.size + size, for: head, context) else { return }
            // With a second reference to the buffer, the append would copy it.
            self.state = .idle
            if body.readableBytes == 0 {
                body = piece
            } else {
                var piece = piece
                body.writeBuffer(&piece)
            }
            self.state = .collecting(head, body, limit: limit)
        case .streaming: self.pass(.chunk(piece), context: context)
        case .idle, .discarding: break
        }
    }

    /// Counts the bytes that have arrived. An announced length costs nothing.
    /// - Returns: false if the request was refused.
    private func reserve(_ size: Int, for head: HTTPRequestHead, _ context: ChannelHandlerContext) -> Bool {
        if size <= HTTPAPI.unreservedBytes { return true }
        if self.collected == nil {
            self.collected = self.api.settings.requestBytes.reserve(
                0, for: self.api.lane(of: head, from: self.client).account.owner)
        }
        if self.collected?.resize(to: size) == true { return true }
        (self.state, self.collected) = (.discarding, nil)
        self.accept(.noRoom(head), context: context)
        return false
    }

    private func receiveEnd(context: ChannelHandlerContext) {
        switch self.state {
        case .collecting(let head, let body, limit: _):
            self.state = .idle
            self.accept(.request(head, body, self.collected.take()), context: context)
        case .streaming:
            self.state = .idle
            self.pass(.end, context: context)
        case .idle, .discarding: break
        }
    }

    func accept(_ incoming: Incoming, context: ChannelHandlerContext) {
        self.unanswered += 1
        self.idleMark?.noteBusy()
        self.pass(incoming, context: context)
    }

    private func pass(_ incoming: Incoming, context: ChannelHandlerContext) {
        if self.isAnswering || !self.waiting.isEmpty || !context.channel.isWritable {
            self.waiting.append(incoming)
            self.givePiece()
        } else {
            self.dispatch(incoming, context)
        }
    }

    /// Processes the waiting requests until one of them is being answered. An immediate answer calls this function
    /// again while it runs. The inner call returns at once, and the loop below continues.
    func passWaiting(_ context: ChannelHandlerContext) {
        if self.isPassing { return }
        self.isPassing = true
        while !self.isAnswering, context.channel.isWritable, !self.waiting.isEmpty {
            self.dispatch(self.waiting.removeFirst(), context)
        }
        self.isPassing = false
        self.readOn(context)
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if context.channel.isWritable { self.passWaiting(context) }
        context.fireChannelWritabilityChanged()
    }

    func read(context: ChannelHandlerContext) {
        if self.waiting.count >= Self.waitingMax { self.readIsHeld = true } else { self.ask(context) }
    }

    func readOn(_ context: ChannelHandlerContext) {
        guard self.readIsHeld, self.waiting.count < Self.waitingMax else { return }
        self.readIsHeld = false
        self.ask(context)
    }

    private func ask(_ context: ChannelHandlerContext) {
        if !self.awaitsInput {
            self.awaitsInput = true
            // Until now, this side was the slow one.
            self.lastActivity = .now()
        }
        context.read()
    }

    /// Sends `100 Continue` (RFC 9110 §10.1.1), but not while an earlier answer is pending, because that must come first.
    private func continueIfAsked(_ head: HTTPRequestHead, context: ChannelHandlerContext) {
        guard self.unanswered == 0, let expect = head.headers.first(name: "expect"),
            equalsIgnoringCase(expect.utf8, "100-continue".utf8)
        else { return }
        let text = ByteBuffer(string: "HTTP/1.1 100 Continue\r\n\r\n")
        context.writeAndFlush(self.wrapOutboundOut(text), promise: nil)
    }

    // MARK: a streamed body

    /// Returns the next piece of the current request's body, or nil at its end.
    func nextPiece(_ context: ChannelHandlerContext) -> EventLoopFuture<ByteBuffer?> {
        guard self.bodyIsOpen else { return context.eventLoop.makeSucceededFuture(nil) }
        let promise = context.eventLoop.makePromise(of: ByteBuffer?.self)
        self.wantsPiece = promise
        self.givePiece()
        self.readOn(context)
        return promise.futureResult
    }

    /// The pieces of the current request are always first in the queue.
    func givePiece() {
        guard let wants = self.wantsPiece else { return }
        switch self.waiting.first {
        case .chunk(let piece)?:
            self.waiting.removeFirst()
            self.wantsPiece = nil
            wants.succeed(piece)
        case .end?:
            self.waiting.removeFirst()
            self.wantsPiece = nil
            self.bodyIsOpen = false
            wants.succeed(nil)
        case .request?, .streamed?, .noRoom?, .tooLarge?, .malformed?, .unreadable?, nil:
            guard self.inputHasEnded else { return }
            self.wantsPiece = nil
            wants.fail(ChannelError.inputClosed)
        }
    }
}

extension HTTPRequestHead {
    /// About the bytes that it takes in memory.
    fileprivate var size: Int {
        self.headers.reduce(self.uri.utf8.count) { $0 + $1.name.utf8.count + $1.value.utf8.count + 32 }
    }

    /// Nil when the header is missing or not a number.
    var contentLength: Int? { self.headers.first(name: "content-length").flatMap { Int($0) } }

    /// The error for an invalid `Host` header, which a server must refuse (RFC 9112 §3.2). Nil for a valid one. The
    /// texts are Consul's.
    var hostComplaint: String? {
        guard self.version == .http1_1 else { return nil }
        var host: String?
        for (name, value) in self.headers
        where name == "Host" || (name.utf8.count == 4 && equalsIgnoringCase(name.utf8, "host".utf8)) {
            if host != nil { return "too many Host headers" }
            host = value
        }
        guard var host else { return "missing required Host header" }
        return host.withUTF8 { $0.allSatisfy(Self.mayStandInHost) } ? nil : "malformed Host header"
    }

    /// The characters that a host may contain (RFC 3986 §3.2.2).
    private static func mayStandInHost(_ byte: UInt8) -> Bool {
        switch byte {
        case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
            UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "."), UInt8(ascii: ":"), UInt8(ascii: "-"):
            true
        default: "_~%!$&'()*+,;=[]".utf8.contains(byte)
        }
    }
}
