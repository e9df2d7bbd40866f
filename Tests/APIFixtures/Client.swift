import HTTPAPI
import NIOCore
import NIOPosix
import Testing

extension APIFixture {
    /// Runs `body` against a listener on a free loopback port.
    public func serving(_ body: @Sendable @escaping (Int) async throws -> Void) async throws {
        let ports = AsyncStream<Int>.makeStream()
        let listener = self.api.makeListener(host: "127.0.0.1", port: 0) { ports.continuation.yield($0) }
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await listener.run() }
            var iterator = ports.stream.makeAsyncIterator()
            let port = try #require(await iterator.next())
            try await body(port)
            try await listener.shutdown()
            try await group.waitForAll()
        }
    }
}

/// A connection that sends bytes and reads answers.
public actor Client {
    public struct Response: Sendable {
        public var head: String
        public var body: String

        /// With plain line ends and without the date, which is the only header that changes.
        public var withoutDate: String {
            let lines = self.head.split(separator: "\r\n").filter { !$0.hasPrefix("Date: ") }
            return lines.joined(separator: "\n") + "\n\n" + self.body
        }
    }

    private let channel: any Channel
    private let inbound: AsyncThrowingStream<ByteBuffer, any Error>
    private var buffered = ByteBuffer()

    public init(port: Int, reads: Bool = true) async throws {
        let (stream, continuation) = AsyncThrowingStream<ByteBuffer, any Error>.makeStream()
        self.inbound = stream
        self.channel = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .channelOption(.autoRead, value: reads)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(Collector(continuation))
                }
            }
            .connect(host: "127.0.0.1", port: port).get()
    }

    private final class Collector: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        let continuation: AsyncThrowingStream<ByteBuffer, any Error>.Continuation
        init(_ continuation: AsyncThrowingStream<ByteBuffer, any Error>.Continuation) {
            self.continuation = continuation
        }
        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            self.continuation.yield(self.unwrapInboundIn(data))
        }
        func channelInactive(context: ChannelHandlerContext) { self.continuation.finish() }
        func errorCaught(context: ChannelHandlerContext, error: any Error) { self.continuation.finish() }
    }

    public func send(_ text: String) async throws {
        try await self.channel.writeAndFlush(ByteBuffer(string: text)).get()
    }

    /// Also works if the server has already closed the connection.
    public func close() async throws {
        do {
            try await self.channel.close().get()
        } catch ChannelError.alreadyClosed {
            return
        }
    }

    /// Returns false at the end of the stream.
    private func more() async throws -> Bool {
        var iterator = self.inbound.makeAsyncIterator()
        guard var piece = try await iterator.next() else { return false }
        // Otherwise the buffer would grow with each answer, and be copied again and again.
        self.buffered.discardReadBytes()
        self.buffered.writeBuffer(&piece)
        return true
    }

    public func readSome() { self.channel.read() }

    public func startReading() async throws {
        try await self.channel.setOption(.autoRead, value: true).get()
    }

    public var isGone: Bool { !self.channel.isActive }

    public func isAtEnd() async throws -> Bool {
        if self.buffered.readableBytes > 0 { return false }
        return try await !self.more()
    }

    /// Everything up to the end of the stream.
    public func rest() async throws -> String {
        while try await self.more() {}
        return self.buffered.readString(length: self.buffered.readableBytes) ?? ""
    }

    public func line() async throws -> String {
        while true {
            let view = self.buffered.readableBytesView
            if let end = view.firstIndex(of: UInt8(ascii: "\n")) {
                let line = self.buffered.readString(length: end - view.startIndex + 1) ?? ""
                return String(line.unicodeScalars.filter { $0 != "\r" && $0 != "\n" }.map(Character.init))
            }
            guard try await self.more() else { throw ChannelError.eof }
        }
    }

    /// The lines up to the end of the paragraph that contains `mark`.
    public func text(until mark: String) async throws -> String {
        var text = ""
        var isFound = false
        while true {
            let line = try await self.line()
            text += line + "\n"
            isFound = isFound || line.contains(mark)
            if isFound && line.isEmpty { return text }
        }
    }

    public func head() async throws -> String {
        var head = ""
        while true {
            let line = try await self.line()
            if line.isEmpty { return head }
            head += line + "\r\n"
        }
    }

    /// Reads an answer whose body may be binary.
    public func bytes() async throws -> (head: String, body: [UInt8]) {
        let head = try await self.head()
        let field = head.split(separator: "\r\n").first { $0.hasPrefix("Content-Length: ") }
        let length = field.flatMap { Int($0.dropFirst(16)) } ?? 0
        while self.buffered.readableBytes < length {
            guard try await self.more() else { throw ChannelError.eof }
        }
        return (head, self.buffered.readBytes(length: length) ?? [])
    }

    public func response(withBody: Bool = true) async throws -> Response {
        let head = try await self.head()
        guard withBody, let field = head.split(separator: "\r\n").first(where: { $0.hasPrefix("Content-Length: ") }),
            let length = Int(field.dropFirst(16))
        else { return Response(head: head, body: "") }
        while self.buffered.readableBytes < length {
            guard try await self.more() else { throw ChannelError.eof }
        }
        return Response(head: head, body: self.buffered.readString(length: length) ?? "")
    }
}
