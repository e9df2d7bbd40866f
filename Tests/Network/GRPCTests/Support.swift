import GRPC
import Logging
import NIOCore
import NIOHPACK
import NIOHTTP2
import NIOPosix
import Synchronization

/// Runs `body` with a server and its loopback port, and stops the server afterwards.
func withServer<Result>(
    _ methods: [String: GRPCServer.Handler], _ settings: GRPCServer.Settings = .init(),
    _ body: (GRPCServer, Int) async throws -> Result
) async throws -> Result {
    let server = GRPCServer(
        methods, settings: settings, logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
    let address = try await server.listen(
        on: SocketAddress(ipAddress: "127.0.0.1", port: 0), group: MultiThreadedEventLoopGroup.singleton)
    do {
        let result = try await body(server, address?.port ?? 0)
        await server.stop(within: .milliseconds(200))
        return result
    } catch {
        await server.stop(within: .milliseconds(200))
        throw error
    }
}

func client(_ port: Int, answerMax: Int = 4 * 1024 * 1024) -> GRPCClient {
    GRPCClient(host: "127.0.0.1", port: port, answerMax: answerMax, group: MultiThreadedEventLoopGroup.singleton)
}

/// Returns each message to the client.
@Sendable func echo(_ call: ServerCall) async throws(GRPCError) {
    while let message = try await call.next() { try await call.send(message) }
}

/// Tells the test what happened in a handler.
final class Notes<Note: Sendable>: Sendable {
    private let notes = AsyncStream.makeStream(of: Note.self, bufferingPolicy: .bufferingOldest(1000))

    func add(_ note: Note) { self.notes.continuation.yield(note) }

    /// Returns the next note. If none comes, the test's time limit ends the wait.
    func next() async -> Note? { await self.notes.stream.first { _ in true } }
}

final class Count: Sendable {
    private let value = Atomic(0)
    var now: Int { self.value.load(ordering: .relaxed) }
    func add() { self.value.wrappingAdd(1, ordering: .relaxed) }
}

/// An HTTP/2 connection that sends whatever a test specifies, including data that our client would never send.
struct RawConnection {
    let channel: any Channel

    init(port: Int) async throws {
        self.channel = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let http = NIOHTTP2Handler(mode: .client, eventLoop: channel.eventLoop) { $0.close() }
                    try channel.pipeline.syncOperations.addHandler(http)
                }
            }
            .connect(host: "127.0.0.1", port: port).get()
    }

    static let headers: HPACKHeaders = [
        ":method": "POST", ":scheme": "http", ":path": "/test/echo", ":authority": "test", "te": "trailers",
        "content-type": "application/grpc",
    ]

    /// Sends headers and bytes, and returns the headers of the response. If a name occurs twice, the last value counts.
    func call(_ headers: HPACKHeaders, _ bytes: [UInt8] = [], isLast: Bool = true) async throws -> HPACKHeaders {
        let ended = self.channel.eventLoop.makePromise(of: HPACKHeaders.self)
        let loop = self.channel.eventLoop
        // After this, the connection has sent the HTTP/2 preface.
        try await loop.submit {
            let http = try self.channel.pipeline.syncOperations.handler(type: NIOHTTP2Handler.self)
            try http.syncMultiplexer().createStreamChannel(promise: nil) { stream in
                stream.eventLoop.makeCompletedFuture {
                    try stream.pipeline.syncOperations.addHandler(RawStream(headers, bytes, isLast, ended))
                }
            }
        }.get()
        return try await ended.futureResult.get()
    }
}

private final class RawStream: ChannelInboundHandler {
    typealias InboundIn = HTTP2Frame.FramePayload
    typealias OutboundOut = HTTP2Frame.FramePayload
    private let headers: HPACKHeaders
    private let bytes: [UInt8]
    private let isLast: Bool
    private let ended: EventLoopPromise<HPACKHeaders>
    private var found = HPACKHeaders()

    init(_ headers: HPACKHeaders, _ bytes: [UInt8], _ isLast: Bool, _ ended: EventLoopPromise<HPACKHeaders>) {
        self.headers = headers
        self.bytes = bytes
        self.isLast = isLast
        self.ended = ended
    }

    func channelActive(context: ChannelHandlerContext) {
        context.write(self.wrapOutboundOut(.headers(.init(headers: self.headers))), promise: nil)
        let data = HTTP2Frame.FramePayload.Data(
            data: .byteBuffer(ByteBuffer(bytes: self.bytes)), endStream: self.isLast)
        context.writeAndFlush(self.wrapOutboundOut(.data(data)), promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard case .headers(let headers) = self.unwrapInboundIn(data) else { return }
        for (name, value, _) in headers.headers { self.found.replaceOrAdd(name: name, value: value) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {}

    func channelInactive(context: ChannelHandlerContext) { self.ended.succeed(self.found) }
}
