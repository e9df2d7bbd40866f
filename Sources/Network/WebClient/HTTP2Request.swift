import NIOCore
import NIOHPACK
import NIOHTTP1
import NIOHTTP2
import Units

/// Sends one request over an HTTP/2 connection that serves only this request, and passes the response on.
final class HTTP2Request: ChannelInboundHandler {
    typealias InboundIn = HTTP2Frame
    typealias OutboundOut = HTTP2Frame

    private let headers: HPACKHeaders
    private let body: ByteBuffer
    private let limits: ReplyLimits
    private let exchange: Exchange
    private var hasHead: Bool = false

    private static let stream: HTTP2StreamID = 1
    /// The windows stay open. TCP holds the server back while the reader is slow.
    private static let window: Int = .init(Int32.max)

    init(_ request: WebRequest, limits: ReplyLimits, for exchange: Exchange) {
        (self.headers, self.body, self.limits, self.exchange) = (request.fieldsForHTTP2, request.body, limits, exchange)
    }

    /// Call it when the TLS handshake has chosen `h2`.
    func start(on channel: any Channel) throws {
        let settings: [HTTP2Setting] = [
            HTTP2Setting(parameter: .enablePush, value: 0),
            HTTP2Setting(parameter: .initialWindowSize, value: Self.window),
            HTTP2Setting(parameter: .maxHeaderListSize, value: self.limits.headBytes),
        ]
        // As with HTTP/1, the status counts also if the fields are untidy.
        let codec = NIOHTTP2Handler(
            mode: .client, initialSettings: settings, headerBlockValidation: .disabled,
            contentLengthValidation: .disabled)
        try channel.pipeline.syncOperations.addHandler(codec, position: .before(self.exchange))
        try channel.pipeline.syncOperations.addHandler(self, position: .before(self.exchange))
    }

    func handlerAdded(context: ChannelHandlerContext) {
        let hasBody: Bool = self.body.readableBytes > 0
        var frames: [HTTP2Frame] = [
            HTTP2Frame(streamID: .rootStream, payload: .windowUpdate(windowSizeIncrement: Self.window - 65_535)),
            HTTP2Frame(streamID: Self.stream, payload: .headers(.init(headers: self.headers, endStream: !hasBody))),
        ]
        if hasBody {
            frames.append(
                HTTP2Frame(streamID: Self.stream, payload: .data(.init(data: .byteBuffer(self.body), endStream: true))))
        }
        for frame in frames { context.write(self.wrapOutboundOut(frame), promise: nil) }
        context.flush()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch self.unwrapInboundIn(data).payload {
        case .headers(let frame):
            if !self.hasHead { self.read(frame.headers) }
            if frame.endStream { self.finish() }
        case .data(let frame):
            if case .byteBuffer(let piece) = frame.data { self.exchange.handOver(piece) }
            if frame.endStream { self.finish() }
        case .rstStream: self.exchange.end(self.hasHead ? WebError.cutOff : .unanswered)
        case .goAway(let last, _, _) where last < Self.stream: self.exchange.end(WebError.unanswered)
        default: break
        }
    }

    func channelInactive(context: ChannelHandlerContext) {
        self.exchange.end(self.hasHead ? WebError.cutOff : .unanswered)
        context.fireChannelInactive()
    }

    private func finish() { self.exchange.end(self.hasHead ? nil : WebError.unanswered) }

    private func read(_ fields: HPACKHeaders) {
        guard let code = fields.first(name: ":status").flatMap({ Int($0) }), (100...999).contains(code) else {
            return self.exchange.end(WebError.malformed("the response has no valid :status"))
        }
        if code < 200 { return }
        // HTTP/2 has no reason phrase.
        let known = HTTPResponseStatus(statusCode: code)
        let reason: String = known.reasonPhrase.isEmpty ? "" : " " + known.reasonPhrase
        var head = ReplyHead(status: WebStatus(code: code, text: "\(code)\(reason)"))
        for (name, value, _) in fields where !name.hasPrefix(":") { head.headers.add(name: name, value: value) }
        self.hasHead = true
        self.exchange.answer(head)
    }
}

extension WebRequest {
    /// Without the fields that belong to a connection of HTTP/1 (RFC 9113 §8.2.2).
    fileprivate var fieldsForHTTP2: HPACKHeaders {
        var fields = HPACKHeaders([
            (":method", self.method), (":scheme", "https"), (":authority", self.authority), (":path", self.url.target),
        ])
        for field in self.fields(for: nil) {
            let name: String = field.name.asciiLowercased
            if ["keep-alive", "proxy-connection", "upgrade", "te"].contains(name) { continue }
            fields.add(name: name, value: field.value)
        }
        return fields
    }
}
