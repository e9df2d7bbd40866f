import Logging
import NIOCore
import NIOPosix
import TestSupport
import Testing
import WebClient
import WebServer

@Suite(.timeLimit(.minutes(1))) struct WebServerTests {
    private static func status(_ port: Int, _ path: String, bytes: Int = 0) async throws -> Int {
        var request = WebRequest("POST", try WebURL("http://127.0.0.1:\(port)\(path)"))
        request.body = ByteBuffer(repeating: 0, count: bytes)
        return try await WebClient().send(request).status.code
    }

    @Test func bodiesTimeAndConnectionsAreBounded() async throws {
        var limits = WebServer.Limits()
        limits.bodyBytes = 10
        limits.connections = 2
        limits.readTime = .seconds(2)
        limits.answerTime = .seconds(2)
        let server = try await WebServer(host: "127.0.0.1", port: 0, limits: limits, logger: Logger(label: "test")) {
            (request: WebServer.Request) async -> WebServer.Response in
            if request.path == "/slow" { try? await Task.sleep(for: .seconds(60)) }
            return WebServer.Response(status: 200, text: "")
        }
        let running = Task { try await server.run() }
        defer { running.cancel() }
        var idle: [any Channel] = []
        for _ in 0..<2 {
            let bootstrap = ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            idle.append(try await bootstrap.connect(host: "127.0.0.1", port: server.port).get())
        }
        #expect(try await Self.status(server.port, "/", bytes: 10) == 200)
        #expect(try await Self.status(server.port, "/", bytes: 11) == 413)
        #expect(try await Self.status(server.port, "/slow?a") == 503)
        for channel in idle { try await channel.closeFuture.get() }
    }

    @Test func unfinishedLargeBodiesLeaveRoomForSmallOnes() async throws {
        var limits = WebServer.Limits()
        limits.bodyBytes = 320
        limits.readTime = .seconds(60)
        let server = try await WebServer(host: "127.0.0.1", port: 0, limits: limits, logger: Logger(label: "test")) {
            (_: WebServer.Request) async -> WebServer.Response in WebServer.Response(status: 200, text: "")
        }
        let running = Task { try await server.run() }
        defer { running.cancel() }
        let unfinished = "POST / HTTP/1.1\r\nContent-Length: 320\r\n\r\n" + String(repeating: "x", count: 319)
        for _ in 0..<12 {
            let bootstrap = ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            let channel = try await bootstrap.connect(host: "127.0.0.1", port: server.port).get()
            try await channel.writeAndFlush(ByteBuffer(string: unfinished))
        }
        try await eventually("the budget is used up") { try await Self.status(server.port, "/", bytes: 11) == 503 }
        #expect(try await Self.status(server.port, "/", bytes: 10) == 200)
    }

    @Test func aStoppingServerAnswersItsOpenRequests() async throws {
        let (arrivals, arrived) = AsyncStream.makeStream(of: Void.self)
        let server = try await WebServer(host: "127.0.0.1", port: 0, logger: Logger(label: "test")) {
            (_: WebServer.Request) async -> WebServer.Response in
            arrived.finish()
            try? await Task.sleep(for: .milliseconds(200))
            return WebServer.Response(status: 200, text: "")
        }
        let running = Task { try await server.run() }
        let asking = Task { try await Self.status(server.port, "/") }
        for await _ in arrivals {}
        running.cancel()
        try await running.value
        #expect(try await asking.value == 200)
    }
}
