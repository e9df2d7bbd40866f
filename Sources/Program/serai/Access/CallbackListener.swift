import NIOCore
import NIOHTTP1
import NIOPosix
import Terminal
import Units

/// Waits on this machine for the browser that comes back from the identity provider. Every other request is refused.
final class CallbackListener: Sendable {
    static let path = "/oidc/callback"

    struct Callback: Sendable {
        var code: String
        var state: String
        /// Why the provider sends no code.
        var failure: String?
        fileprivate let channel: any Channel

        /// Shows the browser how the login has ended.
        func answer(_ status: HTTPResponseStatus, _ title: String, _ text: String) async {
            let page = Page(status: status, title: title, text: text)
            // The browser may be gone. The login does not depend on it.
            try? await self.channel.writeAndFlush(page).get()
        }
    }

    /// Requests that look like the end of a login. The stream ends with the listener.
    let callbacks: AsyncStream<Callback>
    let port: Int
    private let continuation: AsyncStream<Callback>.Continuation
    private let channel: any Channel

    /// - Parameter port: 0 for any free one.
    init(host: String, port: Int) async throws {
        // A few browsers open several connections at once.
        let (callbacks, continuation) = AsyncStream.makeStream(of: Callback.self, bufferingPolicy: .bufferingOldest(16))
        do {
            self.channel = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
                .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
                .childChannelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture {
                        try channel.pipeline.syncOperations.configureHTTPServerPipeline()
                        try channel.pipeline.syncOperations.addHandler(
                            IdleStateHandler(readTimeout: .minutes(2)))
                        try channel.pipeline.syncOperations.addHandler(CallbackHandler(continuation))
                    }
                }
                .bind(host: host == "localhost" ? "127.0.0.1" : host, port: port).get()
        } catch {
            throw CommandFailure(
                "Error! \(host):\(port) can't be used to wait for the browser: \(error)\n"
                    + "-oidc-callback-listen-addr takes another address.")
        }
        self.callbacks = callbacks
        self.continuation = continuation
        self.port = self.channel.localAddress?.port ?? port
    }

    func stop() async {
        self.continuation.finish()
        try? await self.channel.close()
    }

    /// A field of a URL's query; nil when it has none of this name.
    static func field(_ name: String, in url: String) -> String? {
        let query = url.utf8.firstIndex(of: UInt8(ascii: "?")).map { url[url.utf8.index(after: $0)...] } ?? ""
        return query.split(separator: "&").first { $0.hasPrefix("\(name)=") }.map {
            PercentEncoding.decoded($0.dropFirst(name.utf8.count + 1).replacing("+", with: " "))
        }
    }
}

private struct Page: Sendable {
    var status: HTTPResponseStatus
    var title: String
    var text: String

    var html: String {
        """
        <!doctype html><html lang="en"><meta charset="utf-8"><title>\(self.title)</title>
        <style>body{font:1.1rem system-ui;margin:20vh auto;max-width:32rem;padding:0 1rem;color-scheme:light dark}</style>
        <h1>\(self.title)</h1><p>\(self.text)</p></html>

        """
    }
}

/// Reads one request of a connection and writes one page.
private final class CallbackHandler: ChannelInboundHandler, ChannelOutboundHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundIn = Page
    typealias OutboundOut = HTTPServerResponsePart

    private let callbacks: AsyncStream<CallbackListener.Callback>.Continuation
    private var hasRequest = false

    init(_ callbacks: AsyncStream<CallbackListener.Callback>.Continuation) { self.callbacks = callbacks }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard case .head(let head) = self.unwrapInboundIn(data), !self.hasRequest else { return }
        self.hasRequest = true
        let path = head.uri.prefix { $0 != "?" }
        guard head.method == .GET, path == CallbackListener.path else {
            return self.refuse(context, .notFound, "This address only accepts the response of an identity provider.")
        }
        let field = { CallbackListener.field($0, in: head.uri) }
        let failure = field("error").map { Self.plain(field("error_description") ?? $0) }
        guard let state = field("state"), failure != nil || field("code") != nil else {
            return self.refuse(context, .badRequest, "The address does not contain a code from an identity provider.")
        }
        let callback = CallbackListener.Callback(
            code: field("code") ?? "", state: state, failure: failure, channel: context.channel)
        if case .dropped = self.callbacks.yield(callback) {
            self.refuse(context, .serviceUnavailable, "Too many connections. Try again.")
        }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event is IdleStateHandler.IdleStateEvent { context.close(promise: nil) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        let page = self.unwrapOutboundIn(data)
        let body = ByteBuffer(string: page.html)
        let headers: HTTPHeaders = [
            "Content-Type": "text/html; charset=utf-8", "Content-Length": "\(body.readableBytes)",
            "Cache-Control": "no-store", "Content-Security-Policy": "default-src 'none'; style-src 'unsafe-inline'",
            "Referrer-Policy": "no-referrer", "Connection": "close",
        ]
        let head = HTTPResponseHead(version: .http1_1, status: page.status, headers: headers)
        context.write(self.wrapOutboundOut(.head(head)), promise: nil)
        context.write(self.wrapOutboundOut(.body(.byteBuffer(body))), promise: nil)
        let done = promise ?? context.eventLoop.makePromise()
        let channel = context.channel
        done.futureResult.whenComplete { _ in channel.close(promise: nil) }
        context.write(self.wrapOutboundOut(.end(nil)), promise: done)
    }

    private func refuse(_ context: ChannelHandlerContext, _ status: HTTPResponseStatus, _ text: String) {
        self.write(
            context: context, data: NIOAny(Page(status: status, title: "Not a login", text: text)), promise: nil)
        context.flush()
    }

    /// The text comes from outside and is shown in a terminal.
    private static func plain(_ text: String) -> String {
        String(
            decoding: text.utf8.prefix(200).map { (0x20...0x7E).contains($0) ? $0 : UInt8(ascii: "?") }, as: UTF8.self)
    }
}
