import ClusterAPI
import Fairness
import Forwarding
import Logging
import NIOCore
import NIOHTTP1
import Threads

extension HTTPConnection {
    /// Up to this size in bytes, the headers and the body are sent in one buffer.
    private static let copiedBodyMax = 4096
    private static let pieceSize: Int = 120 << 10

    /// All earlier requests are answered.
    func dispatch(_ incoming: Incoming, _ context: ChannelHandlerContext) {
        switch incoming {
        case .request(let head, let body, let reservation):
            self.begin(head, reservation, context)
            if reservation == nil, self.sweep.turns.admit() { return self.answer(head, body, context) }
            self.sweep.turns.wait(as: reservation?.owner ?? self.api.lane(of: head, from: self.client).ownerOnLoop) {
                if self.isAnswering { self.answer(head, body, context) }
            }
        case .noRoom(let head):
            self.begin(head, nil, context)
            let refusal: APIError = self.api.refusal(of: self.api.lane(of: head, from: self.client), by: .requestBytes)
            self.finish(refusal.closing.response, AnswerForm(head), context)
        case .streamed(let head):
            self.begin(head, nil, context)
            self.bodyIsOpen = true
            let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
            let loop = context.eventLoop
            let stream = BodyStream {
                try await loop.flatSubmit { bound.value.0.nextPiece(bound.value.1) }.get()
            }
            self.answerInTask(head, ByteBuffer(), stream, context)
        case .tooLarge(let head, let size):
            self.begin(head, nil, context)
            self.finish(self.api.refuseTooLarge(head, size: size), AnswerForm(head), context)
        case .malformed(let head, let complaint):
            self.begin(head, nil, context)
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

    private func begin(_ head: HTTPRequestHead, _ reservation: Quota.Reservation?, _ context: ChannelHandlerContext) {
        (self.current, self.repetitions) = ((head, reservation), 0)
        self.isAnswering = true
        if self.api.logger.logLevel <= .debug {
            // On a stream of HTTP/2, `context.remoteAddress` ends the process.
            self.note = RequestLogEntry(head, from: context.channel.remoteAddress, routes: self.api.routes)
        }
    }

    private func answer(_ head: HTTPRequestHead, _ body: ByteBuffer, _ context: ChannelHandlerContext) {
        if !self.answerOnLoop(head, body, context) { self.answerInTask(head, body, nil, context) }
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
        self.startedTasks += 1
        let number: Int = self.startedTasks
        let task: Task<Void, Never> = Task.immediate(executorPreference: EventLoopExecutor(context.eventLoop)) {
            await link.send(await answer(), form)
            link.end()
        }
        // The task may have ended already, and a pipelined request may have begun.
        guard number == self.startedTasks, self.tasks > 0, self.current?.head.method == .GET else { return }
        self.reading = task
        if self.inputHasEnded { self.cancelReadSoon(context) }
    }

    func finish(_ response: APIResponse, _ form: AnswerForm, _ context: ChannelHandlerContext) {
        // The connection may already be closed.
        guard self.isAnswering else { return }
        if case .parked(let read) = response.result { return self.park(read, form, context) }
        if response.lacksMemory, self.repeatRead(context) { return }
        if response.stream != nil, form.hasBody { return self.start(form, context) { response } }
        let endsBody = response.stream != nil && !form.mayBeChunked
        let isLast = form.closes || response.closes || endsBody || self.signal.ending == .draining
        if form.hasBody, response.body.readableBytes > HTTPAPI.unreservedBytes, !self.isShared(response) {
            return self.finish(large: response, form, closes: isLast, context)
        }
        self.write(response, form, closes: isLast, context)
        self.answered(response.status, closes: isLast, context: context)
    }

    /// Lets a read wait for memory without holding any. It does not wait for a change again.
    /// - Returns: false if the client must get the refusal.
    private func repeatRead(_ context: ChannelHandlerContext) -> Bool {
        guard var head: HTTPRequestHead = self.current?.head, head.method == .GET, self.signal.ending == nil,
            self.repetitions < self.limits.repetitions
        else { return false }
        if let mark: String.Index = head.uri.firstIndex(of: "?") {
            let kept: [Substring] = head.uri[mark...].dropFirst().split(separator: "&").filter {
                !$0.hasPrefix("index=") && !$0.hasPrefix("hash=")
            }
            head.uri = head.uri[...mark] + kept.joined(separator: "&")
        }
        let half: UInt64 = 50 << self.repetitions
        let pause: TimeAmount = .milliseconds(Int64(half + self.api.surroundings.random(half)))
        self.repetitions += 1
        context.eventLoop.assumeIsolated().scheduleTask(in: pause) { [head] in
            if self.isAnswering { self.answerInTask(head, ByteBuffer(), nil, context) }
        }
        return true
    }

    /// True for a short list whose memory belongs to the cache. The connection takes no further request while it is unread.
    private func isShared(_ response: APIResponse) -> Bool {
        response.cached != nil && response.body.readableBytes <= Self.pieceSize && self.exchange == nil
    }

    private func finish(large response: APIResponse, _ form: AnswerForm, closes: Bool, _ context: ChannelHandlerContext)
    {
        guard let head = self.current?.head else { return }
        let counted: APIResponse =
            self.api.reserving(response, isRead: head.method == .GET, for: self.api.lane(of: head, from: self.client))
            ?? .lostResult
        guard let reservation = counted.reservation else { return self.finish(counted, form, context) }
        let lines: ByteBuffer = response.encodedHead(
            contentLength: response.body.readableBytes, isChunked: form.mayBeChunked, closes: closes,
            policy: self.api.defaultPolicy, common: self.api.settings.responseHeaders)
        context.write(self.wrapOutboundOut(lines), promise: nil)
        self.send(pieces: response.body, reservation, context) { [status = response.status] result in
            guard case .success = result else { return context.close(promise: nil) }
            self.answered(status, closes: closes, context: context)
        }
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

    /// Writes a piece when the socket has taken the one before. TLS would otherwise copy the whole body at once, and keep a buffer
    /// of that size as long as the connection lasts.
    private func send(
        pieces bytes: ByteBuffer, _ reservation: Quota.Reservation, _ context: ChannelHandlerContext,
        _ done: @escaping (Result<Void, any Error>) -> Void
    ) {
        guard self.isAnswering else { return done(.failure(ChannelError.ioOnClosedChannel)) }
        var rest: ByteBuffer = bytes
        let piece: ByteBuffer = rest.readSlice(length: min(bytes.readableBytes, Self.pieceSize)) ?? ByteBuffer()
        (self.isSendingPieces, self.lastActivity) = (true, .now())
        context.writeAndFlush(self.wrapOutboundOut(piece)).assumeIsolated().whenComplete { [rest] result in
            if case .success = result, rest.readableBytes > 0 {
                return self.sweep.turns.wait(as: reservation.owner, cost: 8) {
                    self.send(pieces: rest, reservation, context, done)
                }
            }
            self.isSendingPieces = false
            done(result)
        }
    }

    /// Fulfilled as soon as the socket can accept more.
    fileprivate func send(_ bytes: ByteBuffer, _ context: ChannelHandlerContext) -> EventLoopFuture<Void> {
        guard self.isAnswering else { return context.eventLoop.makeFailedFuture(ChannelError.ioOnClosedChannel) }
        self.lastActivity = .now()
        self.reading = nil
        if bytes.readableBytes > HTTPAPI.unreservedBytes, let head = self.current?.head {
            let lane: Lane = self.api.lane(of: head, from: self.client)
            guard
                let reservation = self.api.settings.responseBytes.reserve(bytes.readableBytes, for: lane.account.owner)
            else { return context.eventLoop.makeFailedFuture(self.api.refusal(of: lane, by: .responseBytes)) }
            lane.noteRequest(bytes: bytes.readableBytes, count: 0, at: self.api.surroundings.now())
            let sent: EventLoopPromise<Void> = context.eventLoop.makePromise()
            self.send(pieces: bytes, reservation, context) { sent.completeWith($0) }
            return sent.futureResult
        }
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
