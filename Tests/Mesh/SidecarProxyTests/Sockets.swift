import NIOCore
import NIOPosix
import NIOSSL
import Synchronization

let group = MultiThreadedEventLoopGroup.singleton

private let lastPort = Mutex(Int.random(in: 10_000..<20_000))

/// Returns a port on which nothing listens now. Each call returns another one, and Linux gives none of them to clients.
func freePort() async throws -> Int {
    while true {
        let port = lastPort.withLock { last in
            last += 1
            return last
        }
        guard let channel = try? await ServerBootstrap(group: group).bind(host: "127.0.0.1", port: port).get() else {
            continue
        }
        try await channel.close().get()
        return port
    }
}

/// Returns everything it has received when the other side has finished. The line `ping` is answered immediately.
private final class Echo: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer
    private var heard = ByteBuffer()

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var data = self.unwrapInboundIn(data)
        if data.readableBytes == 5, data.getString(at: data.readerIndex, length: 5) == "ping\n" {
            context.writeAndFlush(self.wrapOutboundOut(ByteBuffer(string: "pong\n")), promise: nil)
        } else {
            self.heard.writeBuffer(&data)
        }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard case ChannelEvent.inputClosed = event else { return context.fireUserInboundEventTriggered(event) }
        let channel = context.channel
        context.writeAndFlush(self.wrapOutboundOut(self.heard)).whenComplete { _ in channel.close(promise: nil) }
    }
}

/// Starts the program behind a proxy.
func startEcho() async throws -> (channel: any Channel, port: Int) {
    let channel = try await ServerBootstrap(group: group)
        .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
        .childChannelOption(.allowRemoteHalfClosure, value: true)
        .childChannelInitializer { channel in
            channel.eventLoop.makeCompletedFuture { try channel.pipeline.syncOperations.addHandler(Echo()) }
        }.bind(host: "127.0.0.1", port: 0).get()
    return (channel, channel.localAddress?.port ?? 0)
}

/// Records what arrives on a connection and whether it has ended.
final class Ear: Sendable {
    private let state = Mutex<(bytes: ByteBuffer, isOver: Bool)>((ByteBuffer(), false))
    var text: String { self.state.withLock { String(buffer: $0.bytes) } }
    var bytes: ByteBuffer { self.state.withLock { $0.bytes } }
    var isOver: Bool { self.state.withLock { $0.isOver } }

    func hear(_ piece: ByteBuffer) {
        self.state.withLock { state in
            var piece = piece
            state.bytes.writeBuffer(&piece)
        }
    }

    func end() { self.state.withLock { $0.isOver = true } }
}

private final class Listening: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    private let ear: Ear
    init(_ ear: Ear) { self.ear = ear }
    func channelRead(context: ChannelHandlerContext, data: NIOAny) { self.ear.hear(self.unwrapInboundIn(data)) }
    func channelInactive(context: ChannelHandlerContext) { self.ear.end() }
    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case ChannelEvent.inputClosed = event { self.ear.end() }
    }
    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
}

/// A program that connects to a port.
struct Caller: Sendable {
    let channel: any Channel
    let ear = Ear()

    /// - Parameter tls: used to connect directly to a proxy.
    init(port: Int, tls: NIOSSLContext? = nil) async throws {
        let ear = self.ear
        self.channel = try await ClientBootstrap(group: group)
            .channelOption(.allowRemoteHalfClosure, value: true)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    if let tls {
                        let handler = try NIOSSLClientHandler(context: tls, serverHostname: nil)
                        try channel.pipeline.syncOperations.addHandler(handler)
                    }
                    try channel.pipeline.syncOperations.addHandler(Listening(ear))
                }
            }.connect(host: "127.0.0.1", port: port).get()
    }

    func say(_ text: String) async throws { try await self.say(ByteBuffer(string: text)) }
    func say(_ bytes: ByteBuffer) async throws { try await self.channel.writeAndFlush(bytes).get() }
    /// Closes the sending direction. The answer can still be received.
    func finish() async throws { try await self.channel.close(mode: .output).get() }

    /// True if a message reaches the other program and its answer comes back.
    func ping() async throws -> Bool {
        let wanted = self.ear.text + "pong\n"
        do { try await self.say("ping\n") } catch { return false }
        // A refused caller may receive a few bytes, because TLS sends the reason.
        _ = await eventually { self.ear.isOver || self.ear.text.utf8.count >= wanted.utf8.count }
        return !self.ear.isOver && self.ear.text == wanted
    }
}
