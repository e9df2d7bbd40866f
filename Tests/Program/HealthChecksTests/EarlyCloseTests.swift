import Glibc
import HealthChecks
import NIOCore
import NIOPosix
import NIOSSL
import Testing
import Units

/// Tests probes of healthy services that end a connection in an unusual way.
@Suite(.timeLimit(.minutes(1))) struct EarlyCloseTests {
    /// Sends its reply without reading, and closes the connection.
    private final class Closer: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        private let reply: String

        init(_ reply: String) { self.reply = reply }

        func channelActive(context: ChannelHandlerContext) {
            if !self.reply.isEmpty { context.channel.writeAndFlush(ByteBuffer(string: self.reply), promise: nil) }
            context.close(promise: nil)
        }
    }

    /// Reads nothing after the handshake, so it never answers the client's closing message.
    private final class Deaf: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        typealias InboundOut = ByteBuffer
        var isDeaf = false

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            // The first flight of the client is enough for it to finish a handshake of TLS 1.3.
            if !self.isDeaf { context.fireChannelRead(data) }
            self.isDeaf = true
        }
    }

    /// The outputs of the probes that have failed.
    /// - Parameter resets: true to end each connection with RST instead of FIN.
    private func failures(reply: String = "", resets: Bool, _ kind: (Int) -> CheckPlan.Kind) async throws -> Set<String>
    {
        let server = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { channel in
                let ending = linger(l_onoff: resets ? 1 : 0, l_linger: 0)
                let set = (channel as? any SocketOptionProvider)?.setSoLinger(ending)
                return (set ?? channel.eventLoop.makeFailedFuture(ChannelError.operationUnsupported)).flatMapThrowing {
                    try channel.pipeline.syncOperations.addHandler(Closer(reply))
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
        let plan = CheckPlan(id: "early", kind: kind(server.localAddress?.port ?? 0), interval: .zero)
        let all = await reports(plan, count: 300)
        try await server.close()
        #expect(all.count == 300)
        return Set(all.filter { $0.status != .passing }.map(\.output))
    }

    @Test(arguments: [false, true]) func aServiceThatAcceptsAndClosesAtOncePasses(resets: Bool) async throws {
        #expect(try await self.failures(resets: resets) { .probe(TCPProbe(host: "127.0.0.1", port: $0)) } == [])
    }

    /// If the request arrives before the service closes, the answer is followed by RST.
    @Test func aServiceThatAnswersWithoutReadingPasses() async throws {
        let reply = "HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\nok"
        let failures = try await self.failures(reply: reply, resets: false) {
            .probe(HTTPProbe(url: "http://127.0.0.1:\($0)/"))
        }
        #expect(failures == [])
    }

    @Test func aServiceThatIgnoresTheEndOfTLSPasses() async throws {
        let context = try NIOSSLContext(configuration: try selfSigned("localhost"))
        let server = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandlers(Deaf(), NIOSSLServerHandler(context: context))
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
        let probe = TCPProbe(host: "127.0.0.1", port: server.localAddress?.port ?? 0, tls: ProbeTLS(skipVerify: true))
        // TLS waits 5 s for the answer to its closing message.
        let report = await reports(CheckPlan(id: "deaf", kind: .probe(probe), timeout: .seconds(4))).first
        try await server.close()
        #expect(report?.status == .passing, "\(report?.output ?? "")")
    }
}
