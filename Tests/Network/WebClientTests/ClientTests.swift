import Foundation
import NIOCore
import NIOPosix
import NIOSSL
import Testing
import WebClient

private func client(_ change: (inout WebClient.Settings) -> Void = { _ in }) -> WebClient {
    var settings = WebClient.Settings()
    change(&settings)
    return WebClient(settings: settings)
}

extension WebClient {
    /// Returns the status and the body.
    func page(_ request: WebRequest) async throws -> String {
        let response = try await self.send(request)
        return "\(response.status.text): " + String(buffer: try await response.body.collect(upTo: 1 << 20))
    }
}

/// Returns the error that `body` throws.
func failure(_ body: () async throws -> Void) async -> (any Error)? {
    do {
        try await body()
        return nil
    } catch {
        return error
    }
}

/// Waits until the condition is true. If it never is, the test's time limit ends the wait.
func until(_ isSo: () -> Bool) async throws {
    while !isSo() { try await Task.sleep(for: .milliseconds(5)) }
}

@Suite("Pages over real connections", .timeLimit(.minutes(1))) struct ClientTests {
    @Test func aRequestIsSentAsItsCallerSaysAndTheConnectionEnds() async throws {
        let server = try await RawServer { _ in [.send("HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nfine")] }
        var request = WebRequest("PUT", try server.url("/a b?c=é#d"))
        request.headers.add(name: "X-One", value: "1")
        request.headers.add(name: "Content-Length", value: "99")
        request.body = ByteBuffer(string: "hello")
        #expect(try await client().page(request) == "200 OK: fine")
        let expected = """
            PUT /a%20b?c=%C3%A9 HTTP/1.1\r
            Host: 127.0.0.1:\(server.port)\r
            X-One: 1\r
            Content-Length: 5\r
            Connection: close\r
            \r
            hello
            """
        #expect(server.requests == [expected])
        try await until { server.ended == 1 }
        try await server.close()
    }

    @Test func theURLsUserAndAHostHeaderAreSent() async throws {
        let server = try await RawServer { _ in [.send("HTTP/1.0 200 OK\n\n"), .close] }
        var request = WebRequest("GET", try WebURL("http://me:p%40ss@127.0.0.1:\(server.port)"))
        request.headers.add(name: "host", value: "web.example")
        _ = try await client().page(request)
        let sent = try #require(server.requests.first)
        #expect(sent.hasPrefix("GET / HTTP/1.1\r\nHost: web.example\r\nAuthorization: Basic bWU6cEBzcw==\r\n"))
        try await server.close()
    }

    @Test("What would break the request is refused before anybody is asked")
    func unsendable() async throws {
        let url = try WebURL("http://127.0.0.1:1/")
        var broken = WebRequest("GET", url)
        broken.headers.add(name: "X", value: "1\r\nY: 2")
        var odd = WebRequest("GET", url)
        odd.headers.add(name: "a b", value: "1")
        for request in [WebRequest("GE T", url), WebRequest("", url), broken, odd] {
            guard case .unsendable = await failure({ _ = try await client().send(request) }) as? WebError else {
                Issue.record("it was sent")
                continue
            }
        }
    }

    @Test func aUnixSocketIsAskedByItsPath() async throws {
        let path = FileManager.default.temporaryDirectory.path + "/web client \(UUID().uuidString.prefix(8)).sock"
        let server = try await RawServer(socket: path) { _ in [.send("HTTP/1.1 200 OK\n\nfine"), .close] }
        let name = path.replacing("/", with: "%2F").replacing(" ", with: "%20")
        let request = WebRequest("GET", try WebURL("http+unix://\(name)/v1/x"))
        #expect(try await client().page(request) == "200 OK: fine")
        #expect(server.requests.first?.hasPrefix("GET /v1/x HTTP/1.1\r\nHost: localhost\r\n") == true)
        try await server.close()
    }

    @Test func aNameLeadsToWhicheverAddressAnswers() async throws {
        let server = try await RawServer { _ in [.send("HTTP/1.1 200 OK\n\nfine"), .close] }
        let request = WebRequest("GET", try WebURL("http://localhost:\(server.port)"))
        #expect(try await client().page(request) == "200 OK: fine")
        try await server.close()
    }

    @Test func IPv6IsSpokenInBrackets() async throws {
        guard let server = try? await RawServer(host: "::1", answer: { _ in [.send("HTTP/1.1 200 OK\n\n"), .close] })
        else { return }
        _ = try await client().page(WebRequest("GET", try WebURL("http://[::1]:\(server.port)/")))
        #expect(server.requests.first?.contains("\r\nHost: [::1]:\(server.port)\r\n") == true)
        try await server.close()
    }

    @Test func whoeverEndsEarlyIsTold() async throws {
        let server = try await RawServer { path in
            switch path {
            case "/short": [.send("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nfine"), .close]
            case "/head": [.send("HTTP/1.1 200 OK\r\nContent-"), .close]
            default: [.close]
            }
        }
        let silent = await failure { _ = try await client().send(WebRequest("GET", try server.url("/"))) }
        #expect((silent as? WebError)?.description == "EOF")
        let head = await failure { _ = try await client().send(WebRequest("GET", try server.url("/head"))) }
        #expect((head as? WebError)?.description == "unexpected EOF")
        let response = try await client().send(WebRequest("GET", try server.url("/short")))
        #expect(response.status == .ok)
        var body = ""
        let short = await failure { for try await piece in response.body { body += String(buffer: piece) } }
        #expect((short as? WebError)?.description == "unexpected EOF" && body == "fine")
        try await server.close()
        guard
            case .unreachable = await failure({ _ = try await client().send(WebRequest("GET", try server.url())) })
                as? WebError
        else {
            Issue.record("nobody listens there")
            return
        }
    }

    @Test func allOfTheAnswerMustArriveInTime() async throws {
        let server = try await RawServer { path in
            path == "/silent" ? [] : [.send("HTTP/1.1 200 OK\n\nfine"), .pause(.seconds(30))]
        }
        var request = WebRequest("GET", try server.url("/silent"))
        request.timeout = .milliseconds(50)
        #expect((await failure { _ = try await client().send(request) } as? WebError)?.description == "timed out")
        request.url = try server.url("/endless")
        request.timeout = .seconds(1)
        let response = try await client().send(request)
        let late = await failure { for try await _ in response.body {} }
        #expect((late as? WebError)?.description == "timed out")
        try await until { server.ended == 2 }
        // The limit for the header does not apply to the body.
        request.timeout = nil
        request.headTimeout = .seconds(1)
        let free = try await client().send(request)
        let reading = Task { try await free.body.collect(upTo: 100) }
        try await Task.sleep(for: .milliseconds(1200))
        #expect(server.ended == 2)
        reading.cancel()
        #expect(await failure { _ = try await reading.value } is CancellationError)
        try await until { server.ended == 3 }
        request.url = try server.url("/silent")
        #expect((await failure { _ = try await client().send(request) } as? WebError)?.description == "timed out")
        request.headTimeout = .nanoseconds(.max)
        request.timeout = .nanoseconds(.max)
        request.url = try server.url("/endless")
        #expect(try await client().send(request).status == .ok)
        try await server.close()
    }

    @Test func whoeverIsCancelledOrLetsGoClosesTheConnection() async throws {
        let server = try await RawServer { path in
            path == "/silent" ? [] : [.send("HTTP/1.1 200 OK\n\nfine"), .pause(.seconds(30))]
        }
        let silent = WebRequest("GET", try server.url("/silent"))
        let waiting = Task { _ = try await client().send(silent) }
        try await until { server.requests.count == 1 }
        waiting.cancel()
        #expect(await failure { try await waiting.value } is CancellationError)
        try await until { server.ended == 1 }
        _ = try await client().send(WebRequest("GET", try server.url("/endless")))
        try await until { server.ended == 2 }
        let early = Task {
            withUnsafeCurrentTask { $0?.cancel() }
            _ = try await client().send(silent)
        }
        #expect(await failure { try await early.value } is CancellationError)
        try await server.close()
    }

    @Test func aSlowReaderSlowsTheServer() async throws {
        let size = 64 << 20
        let server = try await RawServer { _ in
            [.send("HTTP/1.1 200 OK\r\nContent-Length: \(size)\r\n\r\n"), .flood(size)]
        }
        let response = try await client().send(WebRequest("GET", try server.url()))
        try await Task.sleep(for: .milliseconds(300))
        // Only the system's buffers for both sockets and half a megabyte in the client are filled.
        let early = server.sent
        #expect(early < size / 2)
        var count = 0
        for try await piece in response.body { count += piece.readableBytes }
        #expect(count == size && server.sent == size)
        try await server.close()
    }

    @Test func aLargeRequestIsTakenWhole() async throws {
        let server = try await RawServer { _ in [.send("HTTP/1.1 200 OK\nContent-Length: 0\n\n")] }
        var request = WebRequest("PUT", try server.url())
        request.body = ByteBuffer(repeating: 0x61, count: 5_000_000)
        #expect(try await client().page(request) == "200 OK: ")
        #expect(server.requests.first?.utf8.suffix(5_000_000).allSatisfy { $0 == 0x61 } == true)
        try await server.close()
    }

    @Test("An answer counts though the request was not taken whole", arguments: [false, true])
    func early(closes: Bool) async throws {
        let server = try await RawServer(isPatient: false) { _ in
            [.send("HTTP/1.1 413 Too Large\r\nContent-Length: 2\r\n\r\nno")] + (closes ? [.close] : [])
        }
        var request = WebRequest("PUT", try server.url())
        request.body = ByteBuffer(repeating: 0x61, count: 50_000_000)
        #expect(try await client().page(request) == "413 Too Large: no")
        try await server.close()
    }

    @Test func noMoreIsCollectedThanIsWanted() async throws {
        let server = try await RawServer { _ in [.send("HTTP/1.1 200 OK\n\n12345"), .close] }
        let request = WebRequest("GET", try server.url())
        #expect(try await client().send(request).body.collect(upTo: 5).readableBytes == 5)
        let error = await failure { _ = try await client().send(request).body.collect(upTo: 4) }
        #expect((error as? WebError)?.description == "the response is longer than 4 bytes")
        try await server.close()
    }

    @Test func aResetIsNoEnd() async throws {
        let server = try await RawServer { _ in
            [.send("HTTP/1.1 200 OK\n\nfine"), .pause(.milliseconds(50)), .abort]
        }
        let response = try await client().send(WebRequest("GET", try server.url()))
        guard case .broken = await failure({ for try await _ in response.body {} }) as? WebError else {
            Issue.record("it was taken for an end")
            return
        }
        try await server.close()
    }
}

@Suite("Pages with TLS", .timeLimit(.minutes(1))) struct SecureClientTests {
    private func server() async throws -> RawServer {
        try await RawServer(tls: try TestCertificate.server()) { path in
            path == "/large"
                ? [.send("HTTP/1.1 200 OK\r\nContent-Length: 3000000\r\n\r\n"), .flood(3_000_000)]
                : [.send("HTTP/1.1 200 OK\n\nfine"), .close]
        }
    }

    /// Returns why the client refused the server's certificate, or nil if it did not.
    private func refusal(_ body: () async throws -> Void) async -> String? {
        guard case .insecure(let reason) = await failure(body) as? WebError else { return nil }
        return "\(reason)"
    }

    @Test func aCertificateMustBeTrustedAndNameWhoeverWasAskedFor() async throws {
        let server = try await self.server()
        let tls = try TestCertificate.client()
        let request = WebRequest("GET", try server.url(scheme: "https"))
        // The certificate is valid for the address, and for the name that replaces it.
        #expect(try await client { $0.tls = tls }.page(request) == "200 OK: fine")
        let named = client {
            $0.tls = tls
            $0.serverName = "web.internal"
        }
        #expect(try await named.page(request) == "200 OK: fine")
        #expect(server.requests.allSatisfy { $0.contains("\r\nHost: 127.0.0.1:\(server.port)\r\n") })
        let other = client {
            $0.tls = tls
            $0.serverName = "other.internal"
        }
        // The certificate is valid for the address of the connection, but not for the requested name.
        #expect(
            await refusal { _ = try await other.send(request) } == "the certificate is not valid for other.internal")
        #expect(server.requests.count == 2)
        #expect(await refusal { _ = try await client().send(request) } != nil)
        let lenient = client { $0.tls.certificateVerification = .none }
        #expect(try await lenient.page(request) == "200 OK: fine")
        try await server.close()
    }

    @Test func muchIsReadAndWritten() async throws {
        let server = try await self.server()
        let lenient = client {
            $0.tls.certificateVerification = .none
            $0.tls.shutdownTimeout = .hours(1)
        }
        var request = WebRequest("PUT", try server.url("/large", scheme: "https"))
        request.body = ByteBuffer(repeating: 0x61, count: 3_000_000)
        var count = 0
        for try await piece in try await lenient.send(request).body { count += piece.readableBytes }
        #expect(count == 3_000_000)
        #expect(server.requests.first?.utf8.suffix(3_000_000).allSatisfy { $0 == 0x61 } == true)
        // The client does not wait for the server's TLS close message, whatever its settings allow.
        try await until { server.ended == 1 }
        try await server.close()
    }

    @Test func aServerWithoutTLSIsNone() async throws {
        let plain = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { channel in
                channel.writeAndFlush(ByteBuffer(string: "HTTP/1.1 400 Bad Request\r\n\r\n"), promise: nil)
                return channel.eventLoop.makeSucceededVoidFuture()
            }
            .bind(host: "127.0.0.1", port: 0).get()
        let request = WebRequest("GET", try WebURL("https://127.0.0.1:\(plain.localAddress?.port ?? 0)/"))
        guard case .insecure = await failure({ _ = try await client().send(request) }) as? WebError else {
            Issue.record("it was trusted")
            return
        }
        try await plain.close()
    }
}
