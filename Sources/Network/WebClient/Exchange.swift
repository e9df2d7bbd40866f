import NIOCore
import NIOPosix
import NIOSSL
import NIOTLS
import Sockets
import Threads
import Units

/// One request over its own connection. It ends when the response has been read or nobody needs it any more.
// Unchecked: only the event loop accesses the variables. Other threads use `loop.execute`.
final class Exchange: ChannelInboundHandler, NIOAsyncSequenceProducerDelegate, @unchecked Sendable {
    typealias InboundIn = ByteBuffer

    struct Plan: Sendable {
        var url: WebURL
        var head: ByteBuffer
        var body: ByteBuffer
        var reader: ReplyReader
        /// Nil without TLS.
        var tls: Handshake?
        var connectTimeout: TimeAmount
        var end: NIODeadline?
        var headEnd: NIODeadline?
        var proxy: Proxy?
        var upload: Upload?
        /// Set if the TLS handshake offers HTTP/2. Nothing is sent until the server has chosen.
        var http2: (request: WebRequest, limits: ReplyLimits)?
    }

    struct Proxy: Sendable {
        var url: WebURL
        var tls: Handshake?
        /// The request for a tunnel. Nil if the proxy reads the request itself.
        var tunnel: ByteBuffer?
    }

    private enum State {
        case connecting
        case waiting
        case answering(WebBody.Producer.Source)
        case over
    }

    private let plan: Plan
    private let loop: any EventLoop
    /// Released with the response. A promise keeps its value alive, so otherwise nobody would notice that the reader
    /// has dropped the body.
    private var answered: EventLoopPromise<WebResponse>?
    private var state = State.connecting
    private var reader: ReplyReader
    /// The part of the request's body that has not been sent yet.
    private var unsent: ByteBuffer
    /// How many bytes of the upload were read.
    private var uploaded: Int = 0
    /// While connecting: one channel for each address that is tried. Afterwards: the established connection.
    private var channels: [any Channel] = []
    private var timers: [Scheduled<Void>] = []
    private var wantsMore = true
    /// True when the request's body may be sent: the TLS handshake is complete, or there is no TLS.
    private var isSecured: Bool
    /// Why the client has refused a certificate.
    private var distrust: (any Error)?

    /// - Parameter answered: completed in every case.
    init(_ plan: Plan, _ loop: any EventLoop, _ answered: EventLoopPromise<WebResponse>) {
        self.plan = plan
        self.loop = loop
        self.answered = answered
        self.reader = plan.reader
        self.unsent = plan.body
        self.isSecured = plan.tls == nil && plan.proxy?.tls == nil
    }

    // MARK: - Beginning and end

    func start() {
        // The request was cancelled before it started.
        guard case .connecting = self.state else { return }
        self.timers = [self.plan.end, self.plan.headEnd].compactMap { $0 }.map { deadline in
            self.loop.scheduleTask(deadline: deadline) { self.end(WebError.timedOut) }
        }
        self.connect().whenComplete { result in
            switch result {
            case .success(let channel): self.begin(on: channel)
            case .failure(ChannelError.connectTimeout): self.end(self.atProxy(.timedOut))
            case .failure(let error): self.end(self.atProxy(.unreachable(error)))
            }
        }
    }

    /// Names the proxy, if there is one.
    private func atProxy(_ error: WebError) -> WebError {
        self.plan.proxy.map { .proxy(address: $0.url.address, error) } ?? error
    }

    private func connect() -> EventLoopFuture<any Channel> {
        let bootstrap = ClientBootstrap(group: self.loop)
            .connectTimeout(self.plan.connectTimeout)
            .channelOption(.autoRead, value: false)
            .channelInitializer { channel in
                guard case .connecting = self.state else {
                    return channel.eventLoop.makeFailedFuture(WebError.cutOff)
                }
                self.channels.append(channel)
                return channel.eventLoop.makeCompletedFuture { try FileReserve.requests.demandRoom() }
            }
        let url = self.plan.proxy?.url ?? self.plan.url
        switch url.place {
        case .socket(let path): return bootstrap.connect(unixDomainSocketPath: path)
        case .host(let host, _): return bootstrap.connect(toHost: host, port: url.port)
        }
    }

    private func begin(on channel: any Channel) {
        guard case .connecting = self.state else { return channel.close(promise: nil) }
        self.channels = [channel]
        self.state = .waiting
        guard channel.isActive else { return self.end(WebError.unanswered) }
        do {
            try self.secure(channel, self.plan.proxy?.tls)
            guard let request = self.plan.proxy?.tunnel else { return self.ask(on: channel) }
            let tunnel = Tunnel(request) { error in
                guard let error else { return self.ask(on: channel) }
                self.end(self.atProxy(self.distrust.map { .insecure($0) } ?? error))
            }
            try channel.pipeline.syncOperations.addHandler(tunnel)
        } catch {
            self.end(self.atProxy(.insecure(error)))
        }
    }

    private func secure(_ channel: any Channel, _ tls: Handshake?) throws {
        guard let tls else { return }
        try channel.pipeline.syncOperations.addHandler(tls.handler { [weak self] in self?.distrust = $0 })
    }

    private func ask(on channel: any Channel) {
        do {
            try self.secure(channel, self.plan.tls)
            try channel.pipeline.syncOperations.addHandler(self)
        } catch {
            return self.end(WebError.insecure(error))
        }
        if self.plan.http2 == nil { channel.write(self.plan.head, promise: nil) }
        if self.isSecured { self.sendMore(to: channel) }
        channel.flush()
        channel.read()
    }

    /// Ends the exchange. Further calls have no effect.
    /// - Parameter error: nil when the whole response was read.
    func end(_ error: (any Error)?) {
        let last = self.state
        self.state = .over
        switch last {
        case .over: return
        case .connecting, .waiting: self.answered?.fail(error ?? WebError.cutOff)
        case .answering(let body): if let error { body.finish(error) } else { body.finish() }
        }
        for timer in self.timers { timer.cancel() }
        self.timers = []
        self.unsent = ByteBuffer()
        for channel in self.channels { channel.close(promise: nil) }
        self.channels = []
    }

    // MARK: - The request

    /// Writes as much of the body as the connection accepts at once. Each piece is flushed, because `isWritable` does
    /// not count unflushed data or data that waits for a handshake. Without this, the whole body would be encrypted at
    /// once and be in memory twice.
    private func sendMore(to channel: any Channel) {
        while channel.isWritable, let piece = self.unsent.readSlice(length: min(self.unsent.readableBytes, 65_536)),
            piece.readableBytes > 0
        {
            channel.writeAndFlush(piece, promise: nil)
        }
        while channel.isWritable, channel.isActive, let upload = self.plan.upload, self.uploaded < upload.size {
            do {
                let piece: ArraySlice<UInt8> = try upload.read(self.uploaded).prefix(upload.size - self.uploaded)
                if piece.isEmpty { throw WebError.unsendable("the body ends after \(self.uploaded) bytes") }
                self.uploaded += piece.count
                channel.writeAndFlush(ByteBuffer(bytes: piece), promise: nil)
            } catch {
                return self.end(error)
            }
        }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .handshakeCompleted(let chosen) = event as? TLSUserEvent { self.send(chosen, to: context.channel) }
        context.fireUserInboundEventTriggered(event)
    }

    /// - Parameter chosen: the protocol of the TLS handshake.
    private func send(_ chosen: String?, to channel: any Channel) {
        if let offer = self.plan.http2 {
            if chosen == "h2" {
                do { try HTTP2Request(offer.request, limits: offer.limits, for: self).start(on: channel) } catch {
                    self.end(WebError.broken(error))
                }
                return
            }
            channel.writeAndFlush(self.plan.head, promise: nil)
        }
        self.isSecured = true
        self.sendMore(to: channel)
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if self.isSecured { self.sendMore(to: context.channel) }
        context.fireChannelWritabilityChanged()
    }

    // MARK: - The answer

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var input = self.unwrapInboundIn(data).readableBytesView
        var body = ByteBuffer()
        do {
            while let event = try self.reader.next(&input) {
                switch event {
                case .head(let head): self.answer(head)
                case .body(let bytes):
                    var piece = ByteBuffer(bytes)
                    // Combine small chunks into one piece, which limits the memory for a slow reader.
                    if body.readableBytes == 0 { body = piece } else { body.writeBuffer(&piece) }
                case .end:
                    self.handOver(body)
                    return self.end(nil)
                }
            }
            self.handOver(body)
        } catch {
            self.handOver(body)
            self.end(error)
        }
    }

    func answer(_ head: ReplyHead) {
        guard case .waiting = self.state else { return }
        let body = WebBody.produced(for: self)
        self.state = .answering(body.source)
        if self.plan.headEnd != nil { self.timers.removeLast().cancel() }
        self.answered?.succeed(
            WebResponse(status: head.status, headers: head.headers, body: WebBody(pieces: body.sequence)))
        self.answered = nil
    }

    func handOver(_ piece: ByteBuffer) {
        guard case .answering(let body) = self.state, piece.readableBytes > 0 else { return }
        if body.yield(piece) == .stopProducing { self.wantsMore = false }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        if self.wantsMore { context.read() }
        context.fireChannelReadComplete()
    }

    func channelInactive(context: ChannelHandlerContext) {
        do throws(WebError) {
            try self.reader.finish()
            self.end(nil)
        } catch {
            self.end(error)
        }
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // A missing TLS close message is a normal end. The reader of the response knows whether data is missing.
        if case NIOSSLError.uncleanShutdown = error { return }
        if self.distrust == nil { self.distrust = CertificateOutOfDate(after: error, on: context.channel) }
        self.end(self.distrust.map { WebError.insecure($0) } ?? WebError(connection: error))
    }

    // MARK: - The answer's reader

    /// The reader has consumed the available pieces.
    func produceMore() {
        self.loop.execute {
            self.wantsMore = true
            if case .answering = self.state { self.channels.first?.read() }
        }
    }

    /// The reader has finished or was dropped.
    func didTerminate() { self.loop.execute { self.end(CancellationError()) } }
}
