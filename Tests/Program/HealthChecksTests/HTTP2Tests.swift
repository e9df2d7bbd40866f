import HealthChecks
import NIOCore
import NIOHTTP1
import NIOHTTP2
import NIOPosix
import NIOSSL
import Testing
import Units

/// An HTTP check has the same result over each protocol that the service may choose.
@Suite(.timeLimit(.minutes(1))) struct HTTP2Tests {
    private func server(speaking protocols: [String], seen: SeenRequests) async throws -> any Channel {
        var tls: TLSConfiguration = try selfSigned("localhost")
        tls.applicationProtocols = protocols
        let context = try NIOSSLContext(configuration: tls)
        return try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let pipeline: ChannelPipeline.SynchronousOperations = channel.pipeline.syncOperations
                    try pipeline.addHandler(NIOSSLServerHandler(context: context))
                    guard protocols == ["h2"] else {
                        try pipeline.configureHTTPServerPipeline()
                        return try pipeline.addHandler(TestWebHandler(seen: seen))
                    }
                    _ = try pipeline.configureHTTP2Pipeline(
                        mode: .server, connectionConfiguration: .init(), streamConfiguration: .init()
                    ) { stream in
                        stream.eventLoop.makeCompletedFuture {
                            try stream.pipeline.syncOperations.addHandlers(
                                HTTP2FramePayloadToHTTP1ServerCodec(), TestWebHandler(seen: seen))
                        }
                    }
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
    }

    @Test(arguments: [["h2"], ["http/1.1"], []])
    func theResultIsTheSame(protocols: [String]) async throws {
        let seen = SeenRequests()
        let server: any Channel = try await self.server(speaking: protocols, seen: seen)
        let body = String(repeating: "b", count: 200_000)
        let cases: [(path: String, status: HealthStatus, end: String)] = [
            ("/ok", .passing, "200 OK Output: fine"), ("/moved", .passing, "200 OK Output: fine"),
            ("/busy", .warning, "429 Too Many Requests Output: "), ("/huge", .passing, "xthe end"),
            ("/broken", .critical, "500 Internal Server Error Output: "), ("/packed", .passing, "Output: one, two"),
        ]
        for (path, status, end) in cases {
            let probe = HTTPProbe(
                url: "https://127.0.0.1:\(server.localAddress?.port ?? 0)\(path)", method: "POST",
                headers: [.init(name: "Host", values: ["shop"]), .init(name: "Keep-Alive", values: ["5"])], body: body,
                tls: ProbeTLS(skipVerify: true))
            let report: CheckReport? = await reports(CheckPlan(id: "h2", kind: .probe(probe))).first
            #expect(report?.status == status && report?.output.hasSuffix(end) == true, "\(report?.output ?? "")")
        }
        #expect(seen.all.first?.body == body && seen.all.first?.headers["host"] == "shop")
        try await server.close()
    }
}
