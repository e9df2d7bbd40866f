import NIOCore

/// Asks a proxy for a connection to a server (CONNECT, RFC 9110 §9.3.6). Afterwards it passes everything on.
final class Tunnel: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private let request: ByteBuffer
    /// A successful answer to CONNECT has no body, like one to HEAD.
    private var reader = ReplyReader(answering: "HEAD")
    /// Nil once it was called.
    private var ended: ((WebError?) -> Void)?

    /// - Parameter ended: called once; with nil when the tunnel is open.
    init(_ request: ByteBuffer, ended: @escaping (WebError?) -> Void) {
        self.request = request
        self.ended = ended
    }

    static func request(to url: WebURL, through proxy: WebURL, as agent: String?) throws(WebError) -> ByteBuffer {
        var text = "CONNECT \(url.address) HTTP/1.1\r\n"
        for (name, value) in [("Host", url.address), ("User-Agent", agent), ("Proxy-Authorization", proxy.credentials)]
        {
            if let value { try WebRequest.write(&text, name, value) }
        }
        return ByteBuffer(string: text + "\r\n")
    }

    func handlerAdded(context: ChannelHandlerContext) {
        context.writeAndFlush(self.wrapOutboundOut(self.request), promise: nil)
        context.read()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard self.ended != nil else { return context.fireChannelRead(data) }
        var input = self.unwrapInboundIn(data).readableBytesView
        do throws(WebError) {
            guard case .head(let head)? = try self.reader.next(&input) else { return }
            let code = head.status.code
            // Only the code is shown, because a proxy's own words may repeat the credentials.
            self.end((200..<300).contains(code) ? nil : .unsendable("it responds to CONNECT with the status \(code)"))
        } catch {
            self.end(.unsendable("its response to CONNECT is not HTTP"))
        }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        if self.ended == nil { context.fireChannelReadComplete() } else { context.read() }
    }

    func channelInactive(context: ChannelHandlerContext) {
        self.end(.unanswered)
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if self.ended == nil { context.fireErrorCaught(error) } else { self.end(WebError(connection: error)) }
    }

    private func end(_ error: WebError?) {
        let ended = self.ended
        self.ended = nil
        ended?(error)
    }
}
