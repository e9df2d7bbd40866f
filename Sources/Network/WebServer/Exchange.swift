import NIOCore
import NIOHTTP1

/// Reads one request, writes its response, and closes the connection.
final class Exchange: ChannelInboundHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundOut = HTTPServerResponsePart

    private enum Phase { case reading, answering, done }
    private struct TimeIsUp: Sendable {}

    private let clients: Clients
    private let handler: WebServer.Handler
    private var phase: Phase = .reading
    private var request = WebServer.Request(method: "", path: "", body: [])
    private var deadline: Scheduled<Void>?
    private var task: Task<Void, Never>?

    init(clients: Clients, handler: @escaping WebServer.Handler) {
        self.clients = clients
        self.handler = handler
    }

    func handlerAdded(context: ChannelHandlerContext) { self.enter(.reading, context) }

    func handlerRemoved(context: ChannelHandlerContext) {
        self.phase = .done
        self.deadline?.cancel()
        self.task?.cancel()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard self.phase == .reading else { return }
        switch self.unwrapInboundIn(data) {
        case .head(let head):
            self.request.method = head.method.rawValue
            self.request.path = String(head.uri.prefix { $0 != "?" })
        case .body(let piece):
            if self.request.body.count + piece.readableBytes > self.clients.limits.bodyBytes {
                self.refuse(413, "the body is larger than \(self.clients.limits.bodyBytes) bytes", context)
            } else if self.clients.reserve(piece.readableBytes, for: context.channel) {
                self.request.body.append(contentsOf: piece.readableBytesView)
            } else {
                self.refuse(503, "too many large requests are open", context)
            }
        case .end:
            self.enter(.answering, context)
            self.clients.noteRequest(on: context.channel)
            let handler: WebServer.Handler = self.handler
            let request: WebServer.Request = self.request
            let pipeline: ChannelPipeline = context.pipeline
            self.task = Task {
                let response: WebServer.Response = await handler(request)
                pipeline.fireUserInboundEventTriggered(response)
            }
        }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if let response = event as? WebServer.Response, self.phase == .answering { self.send(response, context) }
        guard event is TimeIsUp else { return }
        switch self.phase {
        case .answering: self.refuse(503, "the answer took too long", context)
        case .reading, .done: context.close(promise: nil)
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if error is HTTPParserError, self.phase == .reading {
            self.send(WebServer.Response(status: 400, text: "the request is not valid HTTP"), context)
        } else {
            context.close(promise: nil)
        }
    }

    private func enter(_ phase: Phase, _ context: ChannelHandlerContext) {
        let time: Duration = phase == .answering ? self.clients.limits.answerTime : self.clients.limits.readTime
        let pipeline: ChannelPipeline = context.pipeline
        self.phase = phase
        self.deadline?.cancel()
        self.deadline = context.eventLoop.scheduleTask(in: TimeAmount(time)) {
            pipeline.fireUserInboundEventTriggered(TimeIsUp())
        }
    }

    private func refuse(_ status: Int, _ reason: String, _ context: ChannelHandlerContext) {
        self.clients.warn("a request was refused: \(reason)")
        self.send(WebServer.Response(status: status, text: reason), context)
    }

    private func send(_ response: WebServer.Response, _ context: ChannelHandlerContext) {
        self.enter(.done, context)
        var head = HTTPResponseHead(version: .http1_1, status: HTTPResponseStatus(statusCode: response.status))
        head.headers.add(name: "Content-Type", value: response.contentType)
        head.headers.add(name: "Content-Length", value: String(response.body.count))
        head.headers.add(name: "Connection", value: "close")
        if response.status == 503 { head.headers.add(name: "Retry-After", value: "1") }
        context.write(self.wrapOutboundOut(.head(head)), promise: nil)
        if self.request.method != "HEAD" {
            context.write(self.wrapOutboundOut(.body(.byteBuffer(ByteBuffer(bytes: response.body)))), promise: nil)
        }
        let channel: any Channel = context.channel
        context.writeAndFlush(self.wrapOutboundOut(.end(nil))).whenComplete { _ in channel.close(promise: nil) }
    }
}
