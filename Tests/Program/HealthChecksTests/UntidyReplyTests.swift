import HealthChecks
import NIOCore
import NIOPosix
import Testing
import Units

/// Tests HTTP checks with servers whose responses break the rules of HTTP.
@Suite("Untidy replies", .timeLimit(.minutes(1))) struct UntidyReplyTests {
    /// Sends the same response to every request.
    private final class Speaker: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        typealias OutboundOut = ByteBuffer
        private let reply: String
        private let closes: Bool

        init(_ reply: String, closes: Bool) {
            self.reply = reply
            self.closes = closes
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            context.writeAndFlush(self.wrapOutboundOut(ByteBuffer(string: self.reply)), promise: nil)
            if self.closes { context.close(promise: nil) }
        }
    }

    /// Returns the report, with the URL replaced by `URL`.
    private func report(
        _ reply: String, closes: Bool = true, user: String = "", timeout: Nanoseconds = .seconds(10)
    ) async throws -> (status: HealthStatus, output: String) {
        let server = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(Speaker(reply, closes: closes))
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
        let address = "127.0.0.1:\(server.localAddress?.port ?? 0)/"
        let plan = CheckPlan(id: "web", kind: .probe(HTTPProbe(url: "http://\(user)\(address)")), timeout: timeout)
        let report = try #require(await reports(plan).first)
        try await server.close()
        return (report.status, report.output.replacing("http://" + address, with: "URL"))
    }

    @Test(
        "The status decides, whatever else is odd",
        arguments: [
            "HTTP/1.1 200 OK\n\nfine",
            "HTTP/1.1 200 OK\r\nContent-Length: 4\r\nContent-Length: 4\r\n\r\nfine",
            "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nfine",
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nfine\r\nnonsense",
            "HTTP/1.0 200 OK\r\n\r\nfine",
        ])
    func untidy(reply: String) async throws {
        let found = try await self.report(reply)
        #expect(found == (.passing, "HTTP GET URL: 200 OK Output: fine"))
    }

    @Test func aBodyWithoutAnEndShowsWhatHasArrivedInTime() async throws {
        let found = try await self.report("HTTP/1.1 200 OK\r\n\r\nfine", closes: false, timeout: .seconds(1))
        #expect(found == (.passing, "HTTP GET URL: 200 OK Output: fine"))
    }

    @Test func whatIsNoReplyIsCriticalAndShown() async throws {
        let found = try await self.report("SSH-2.0-x\r\n")
        let reason = "net/http: HTTP/1.x transport connection broken: malformed HTTP response \"SSH-2.0-x\""
        #expect(found == (.critical, "Get \"URL\": \(reason)"))
        #expect(try await self.report("") == (.critical, "Get \"URL\": EOF"))
    }

    @Test func aPasswordIsNotShown() async throws {
        let found = try await self.report("HTTP/1.1 200\r\n\r\n", user: "me:secret@")
        #expect(found == (.passing, "HTTP GET URL: 200 Output: "))
    }
}
