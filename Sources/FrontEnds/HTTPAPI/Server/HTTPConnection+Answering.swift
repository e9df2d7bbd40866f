import Logging
import NIOCore
import NIOHTTP1
import Threads

extension HTTPConnection {
    /// Up to this size in bytes, the headers and the body are sent in one buffer.
    private static let copiedBodyMax = 4096

    /// All earlier requests are answered.
    func dispatch(_ incoming: Incoming, _ context: ChannelHandlerContext) {
        switch incoming {
        case .request(let head, let body):
            self.begin(head, context)
            if !self.answerOnLoop(head, body, context) { self.answerInTask(head, body, nil, context) }
        case .streamed(let head):
            self.begin(head, context)
            self.bodyIsOpen = true
            let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
            let loop = context.eventLoop
            let stream = BodyStream {
                try await loop.flatSubmit { bound.value.0.nextPiece(bound.value.1) }.get()
            }
            self.answerInTask(head, ByteBuffer(), stream, context)
        case .tooLarge(let head, let size):
            self.begin(head, context)
            self.finish(self.api.refuseTooLarge(head, size: size), AnswerForm(head), context)
        case .malformed(let head, let complaint):
            self.begin(head, context)
            var refusal = APIResponse(
                status: 400, content: .text, body: ByteBuffer(string: "400 Bad Request: \(complaint)"))
            refusal.closes = true
            refusal.isRouted = false
            self.finish(refusal, AnswerForm(head), context)
        case .unreadable:
            self.isAnswering = true
            let text =
                "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n"
                + "Content-Length: 15\r\n\r\n400 Bad Request"
            context.writeAndFlush(self.wrapOutboundOut(ByteBuffer(string: text)), promise: nil)
            self.answered(400, closes: true, context: context)
        // The rest of a body that the answer did not need.
        case .chunk: break
        case .end: self.bodyIsOpen = false
        }
    }

    private func begin(_ head: HTTPRequestHead, _ context: ChannelHandlerContext) {
        self.isAnswering = true
        if self.api.logger.logLevel <= .debug {
            // On a stream of HTTP/2, `context.remoteAddress` ends the process.
            self.note = RequestLogEntry(head, from: context.channel.remoteAddress, routes: self.api.routes)
        }
    }

    private func answerOnLoop(_ head: HTTPRequestHead, _ body: ByteBuffer, _ context: ChannelHandlerContext) -> Bool {
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        let form = AnswerForm(head)
        return self.api.respondOnLoop(to: head, body: body, from: self.client, context.eventLoop) { response in
            let (connection, context) = bound.value
            connection.finish(response, form, context)
        }
    }

    private func answerInTask(
        _ head: HTTPRequestHead, _ body: ByteBuffer, _ stream: BodyStream?, _ context: ChannelHandlerContext
    ) {
        let (api, signal, client) = (self.api, self.signal, self.client)
        self.start(AnswerForm(head), context) {
            await api.respond(to: head, body: body, stream: stream, connection: signal, from: client)
        }
    }

    /// The task starts immediately on the connection's event loop. So a request that needs no other thread is answered
    /// without a switch of threads.
    private func start(
        _ form: AnswerForm, _ context: ChannelHandlerContext, _ answer: @escaping @Sendable () async -> APIResponse
    ) {
        let link = ConnectionLink(self, context)
        self.tasks += 1
        Task.immediate(executorPreference: EventLoopExecutor(context.eventLoop)) {
            await link.send(await answer(), form)
            link.end()
        }
    }

    func finish(_ response: APIResponse, _ form: AnswerForm, _ context: ChannelHandlerContext) {
        // The connection may already be closed.
        guard self.isAnswering else { return }
        if let read = response.parked { return self.park(read, form, context) }
        if response.stream != nil, form.hasBody { return self.start(form, context) { response } }
        let endsBody = response.stream != nil && !form.mayBeChunked
        let isLast = form.closes || response.closes || endsBody || self.signal.ending == .draining
        self.write(response, form, closes: isLast, context)
        self.answered(response.status, closes: isLast, context: context)
    }

    /// The connection does nothing until something changes.
    private func park(_ read: ParkedRead, _ form: AnswerForm, _ context: ChannelHandlerContext) {
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        read.wait(on: context.eventLoop) { outcome in
            let (connection, context) = bound.value
            guard connection.isAnswering else { return }
            // The client has disconnected, so nobody would read the answer.
            if connection.signal.ending == .closed { return context.close(promise: nil) }
            connection.lastActivity = .now()
            switch outcome {
            case .answer(let response): connection.finish(response, form, context)
            case .again:
                let api = connection.api
                connection.start(form, context) { await api.answer(read.request) }
            }
        }
    }

    // MARK: writing

    private func write(
        _ response: APIResponse, _ form: AnswerForm, closes: Bool, _ context: ChannelHandlerContext
    ) {
        self.lastActivity = .now()
        var body = form.hasBody ? response.body : ByteBuffer()
        // For a stream, only the headers are sent here, as the answer to HEAD.
        let length = response.stream == nil ? response.body.readableBytes : nil
        let isCopied = body.readableBytes <= Self.copiedBodyMax
        var head = response.encodedHead(
            contentLength: length, isChunked: form.mayBeChunked, closes: closes,
            policy: self.api.defaultPolicy, common: self.api.settings.responseHeaders,
            room: isCopied ? body.readableBytes : 0)
        if isCopied {
            head.writeBuffer(&body)
            context.writeAndFlush(self.wrapOutboundOut(head), promise: nil)
        } else {
            context.write(self.wrapOutboundOut(head), promise: nil)
            context.writeAndFlush(self.wrapOutboundOut(body), promise: nil)
        }
    }

    /// Fulfilled as soon as the socket can accept more.
    fileprivate func send(_ bytes: ByteBuffer, _ context: ChannelHandlerContext) -> EventLoopFuture<Void> {
        guard self.isAnswering else { return context.eventLoop.makeFailedFuture(ChannelError.ioOnClosedChannel) }
        self.lastActivity = .now()
        let output = self.wrapOutboundOut(bytes)
        if !context.channel.isWritable { return context.writeAndFlush(output) }
        context.writeAndFlush(output, promise: nil)
        return context.eventLoop.makeSucceededVoidFuture()
    }
}

/// Gives a request's task access to its connection.
private struct ConnectionLink: Sendable {
    private let loop: any EventLoop
    private let bound: NIOLoopBound<(HTTPConnection, ChannelHandlerContext)>
    private let signal: ConnectionSignal
    private let policy: String
    private let common: [(name: String, value: String)]

    init(_ connection: HTTPConnection, _ context: ChannelHandlerContext) {
        self.loop = context.eventLoop
        self.bound = NIOLoopBound((connection, context), eventLoop: context.eventLoop)
        self.signal = connection.signal
        self.policy = connection.api.defaultPolicy
        self.common = connection.api.settings.responseHeaders
    }

    private func run(_ body: @escaping @Sendable (HTTPConnection, ChannelHandlerContext) -> Void) {
        self.loop.run { body(self.bound.value.0, self.bound.value.1) }
    }

    func end() { self.run { connection, _ in connection.endTask() } }

    func send(_ response: APIResponse, _ form: AnswerForm) async {
        guard let stream = response.stream, form.hasBody else {
            return self.run { $0.finish(response, form, $1) }
        }
        let isLast = form.closes || response.closes || !form.mayBeChunked || self.signal.ending == .draining
        let head = response.encodedHead(
            contentLength: nil, isChunked: form.mayBeChunked, closes: isLast, policy: self.policy,
            common: self.common)
        do {
            try await self.send(head)
            try await self.send(stream, isChunked: form.mayBeChunked)
            self.run { $0.answered(response.status, closes: isLast, context: $1) }
        } catch {
            // The closed connection shows the client that the answer is incomplete.
            self.run { $1.close(promise: nil) }
        }
    }

    private func send(_ stream: BodyStream, isChunked: Bool) async throws {
        while let piece = try await stream.next() {
            if piece.readableBytes > 0 { try await self.send(isChunked ? Self.chunk(piece) : piece) }
        }
        if isChunked { try await self.send(ByteBuffer(string: "0\r\n\r\n")) }
    }

    private func send(_ bytes: ByteBuffer) async throws {
        let (loop, bound) = (self.loop, self.bound)
        try await loop.flatSubmit { bound.value.0.send(bytes, bound.value.1) }.get()
    }

    private static func chunk(_ piece: ByteBuffer) -> ByteBuffer {
        var chunk = ByteBuffer(string: String(piece.readableBytes, radix: 16) + "\r\n")
        chunk.writeImmutableBuffer(piece)
        chunk.writeStaticString("\r\n")
        return chunk
    }
}
