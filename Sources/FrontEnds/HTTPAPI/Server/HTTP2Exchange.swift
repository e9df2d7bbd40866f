import NIOCore
import NIOHPACK
import NIOHTTP1
import NIOHTTP2
import Units

/// Shows one stream of HTTP/2 to `HTTPConnection` as a connection of HTTP/1.0: one request, and an answer whose body ends when the
/// output is closed.
final class HTTP2Exchange: ChannelDuplexHandler {
    typealias InboundIn = HTTP2Frame.FramePayload
    typealias InboundOut = HTTPServerRequestPart
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = HTTP2Frame.FramePayload

    /// In bytes.
    private let longestHead: Int
    /// True when the client has the whole response.
    private var isComplete: Bool = false
    private var hasRequest: Bool = false
    private var hasAnswer: Bool = false
    /// The bytes of the answer that the client has not taken yet.
    private(set) var untaken: Int = 0

    /// A large body is written in pieces, so that the progress of a slow client shows.
    private static let pieceSize: Int = 1 << 16
    /// RFC 9113 §8.2.2.
    private static let forbidden: Set<String> = [
        "connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade",
    ]

    init(longestHead: Int) { self.longestHead = longestHead }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let isLast: Bool
        switch self.unwrapInboundIn(data) {
        case .headers(let frame):
            isLast = frame.endStream
            // Later ones are trailers.
            if exchange(&self.hasRequest, with: true) { break }
            let size: Int = frame.headers.reduce(0) { $0 + $1.name.utf8.count + $1.value.utf8.count }
            if frame.headers.count > 1000 || size > self.longestHead {
                return context.fireErrorCaught(HTTPParserError.headerOverflow)
            }
            guard let head = Self.head(frame.headers) else { return context.close(promise: nil) }
            context.fireChannelRead(self.wrapInboundOut(.head(head)))
        case .data(let frame):
            isLast = frame.endStream
            if case .byteBuffer(let piece) = frame.data, piece.readableBytes > 0 {
                context.fireChannelRead(self.wrapInboundOut(.body(piece)))
            }
        default: return
        }
        if isLast { context.fireChannelRead(self.wrapInboundOut(.end(nil))) }
    }

    /// Nil for a request that no request line could carry. Its target is passed on in one, during a migration.
    private static func head(_ fields: HPACKHeaders) -> HTTPRequestHead? {
        guard let method = fields.first(name: ":method"), let target = fields.first(name: ":path"),
            [method, target].allSatisfy({ $0.utf8.allSatisfy { $0 > 0x20 && $0 != 0x7F } })
        else { return nil }
        var head: HTTPRequestHead = .init(
            version: .http1_0, method: HTTPMethod(rawValue: method), uri: target)
        if let host = fields.first(name: ":authority") ?? fields.first(name: "host") {
            head.headers.add(name: "Host", value: host)
        }
        for (name, value, _) in fields where !name.hasPrefix(":") && name != "host" {
            guard name.utf8.allSatisfy({ $0 < 0x80 }) else { return nil }
            head.headers.add(name: name, value: value)
        }
        return head
    }

    /// The first write has the whole head.
    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        var bytes: ByteBuffer = self.unwrapOutboundIn(data)
        var frames: [HTTP2Frame.FramePayload] = []
        if !self.hasAnswer, let fields = Self.fields(&bytes) {
            self.hasAnswer = fields.first(name: ":status") != "100"
            frames.append(.headers(HTTP2Frame.FramePayload.Headers(headers: fields)))
        }
        while bytes.readableBytes > 0, let piece = bytes.readSlice(length: min(bytes.readableBytes, Self.pieceSize)) {
            frames.append(.data(HTTP2Frame.FramePayload.Data(data: .byteBuffer(piece))))
        }
        var last: EventLoopFuture<Void> = context.eventLoop.makeSucceededVoidFuture()
        for frame in frames {
            let size: Int = if case .data(let piece) = frame { piece.data.readableBytes } else { 0 }
            self.untaken += size
            last = context.write(self.wrapOutboundOut(frame))
            last.assumeIsolated().whenComplete { _ in self.untaken -= size }
        }
        last.cascade(to: promise)
    }

    private static func fields(_ bytes: inout ByteBuffer) -> HPACKHeaders? {
        var lastFour: UInt32 = 0
        let last: Int? = bytes.withUnsafeReadableBytes { text in
            text.firstIndex { byte in
                lastFour = lastFour << 8 | UInt32(byte)
                return lastFour == 0x0D0A_0D0A
            }
        }
        guard let last, let head = bytes.readBytes(length: last + 1) else { return nil }
        let lines: [ArraySlice<UInt8>] = head.split { $0 == UInt8(ascii: "\r") || $0 == UInt8(ascii: "\n") }
        var fields: HPACKHeaders = [
            ":status": String(decoding: head.dropFirst("HTTP/1.1 ".utf8.count).prefix(3), as: UTF8.self)
        ]
        for line in lines.dropFirst() {
            let name: String = String(decoding: line.prefix { $0 != UInt8(ascii: ":") }, as: UTF8.self).asciiLowercased
            if self.forbidden.contains(name) { continue }
            fields.add(name: name, value: String(decoding: line.dropFirst(name.utf8.count + 2), as: UTF8.self))
        }
        return fields
    }

    /// Any other closing resets the stream, which shows the client that the answer is incomplete.
    func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        if self.isComplete, context.channel.isActive {
            // The client is still sending a body that nobody needs (RFC 9113 §8.1).
            self.isComplete = false
            return context.writeAndFlush(self.wrapOutboundOut(.rstStream(.noError)), promise: promise)
        }
        guard mode == .output, self.hasAnswer else { return context.close(promise: promise) }
        let end: HTTP2Frame.FramePayload.Data = .init(
            data: .byteBuffer(ByteBuffer()), endStream: true)
        let sent: EventLoopFuture<Void> = context.writeAndFlush(self.wrapOutboundOut(.data(end)))
        sent.assumeIsolated().whenSuccess { self.isComplete = true }
        sent.cascade(to: promise)
    }
}
