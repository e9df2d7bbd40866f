import NIOCore
import NIOSSL
import Testing
import WebClient

@Suite("Answers that lead elsewhere", .timeLimit(.minutes(1))) struct RedirectTests {
    private func client() -> WebClient {
        var settings = WebClient.Settings()
        settings.followsRedirects = true
        settings.tls.certificateVerification = .none
        return WebClient(settings: settings)
    }

    private static func moved(_ status: Int, _ location: String) -> [RawServer.Step] {
        [.send("HTTP/1.1 \(status) Moved\r\nLocation: \(location)\r\nContent-Length: 0\r\n\r\n")]
    }

    private static let fine: [RawServer.Step] = [.send("HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nfine")]

    @Test(
        "301, 302 and 303 become GET, 307 and 308 stay",
        arguments: [
            (301, "POST", "GET", ""), (302, "PUT", "GET", ""), (303, "DELETE", "GET", ""), (302, "HEAD", "HEAD", ""),
            (307, "POST", "POST", "hello"), (308, "PUT", "PUT", "hello"),
        ])
    func methods(status: Int, method: String, then: String, body: String) async throws {
        let server = try await RawServer { $0 == "/old/page" ? Self.moved(status, "../new?a=1") : Self.fine }
        var request = WebRequest(method, try server.url("/old/page"))
        request.headers.add(name: "Content-Type", value: "text/plain")
        request.body = ByteBuffer(string: method == "HEAD" ? "" : "hello")
        _ = try await self.client().page(request)
        let second = try #require(server.requests.last)
        #expect(server.requests.count == 2)
        #expect(second.hasPrefix("\(then) /new?a=1 HTTP/1.1\r\n") && second.hasSuffix("\r\n\r\n" + body))
        #expect(second.contains("Content-Type") == !body.isEmpty)
        #expect(second.contains("\r\nReferer: http://127.0.0.1:\(server.port)/old/page\r\n"))
        try await server.close()
    }

    @Test func whoeverDoesNotFollowGetsTheFirstAnswer() async throws {
        let server = try await RawServer { $0 == "/" ? Self.moved(302, "/new") : Self.fine }
        #expect(try await WebClient().page(WebRequest("GET", try server.url())) == "302 Moved: ")
        #expect(server.requests.count == 1)
        try await server.close()
    }

    @Test func anAnswerWithoutALocationIsTheAnswer() async throws {
        let server = try await RawServer { _ in [.send("HTTP/1.1 302 Found\r\nContent-Length: 2\r\n\r\nhm")] }
        #expect(try await self.client().page(WebRequest("GET", try server.url())) == "302 Found: hm")
        try await server.close()
    }

    @Test func whoeverStaysEncryptedMayBeLedToHTTPS() async throws {
        // Nobody listens on this port.
        let server = try await RawServer { $0 == "/" ? Self.moved(302, "https://127.0.0.1:1/") : Self.moved(302, "/") }
        var settings = WebClient.Settings()
        settings.followsRedirects = true
        settings.staysEncrypted = true
        let error = await failure {
            _ = try await WebClient(settings: settings).send(WebRequest("GET", try server.url("/a")))
        }
        #expect(error != nil && (error as? WebError)?.description.hasPrefix("redirected") != true)
        #expect(server.requests.count == 2)
        try await server.close()
    }

    @Test func tenRequestsAreEnough() async throws {
        let server = try await RawServer { _ in Self.moved(301, "/") }
        let error = await failure { _ = try await self.client().send(WebRequest("GET", try server.url())) }
        #expect((error as? WebError)?.description == "stopped after 10 redirects")
        #expect(server.requests.count == 10)
        try await server.close()
    }

    @Test func secretsStayWithTheHostThatTheyAreFor() async throws {
        let other = try await RawServer { _ in Self.fine }
        let port = other.port
        let server = try await RawServer { path in
            switch path {
            case "/here": Self.moved(302, "http://127.0.0.1:\(port)/kept")
            case "/away": Self.moved(302, "http://localhost:\(port)/dropped")
            default: Self.fine
            }
        }
        for path in ["/here", "/away"] {
            var request = WebRequest("GET", try server.url(path))
            for name in ["Authorization", "Cookie", "Host", "X-Other"] {
                request.headers.add(name: name, value: "secret")
            }
            _ = try await self.client().page(request)
        }
        let (kept, dropped) = (other.requests[0], other.requests[1])
        #expect(kept.contains("Authorization: secret") && kept.contains("Cookie: secret"))
        #expect(!dropped.contains("Authorization") && !dropped.contains("Cookie"))
        #expect(kept.contains("Host: 127.0.0.1:\(port)\r\n") && dropped.contains("Host: localhost:\(port)\r\n"))
        #expect(dropped.contains("X-Other: secret"))
        try await server.close()
        try await other.close()
    }

    @Test func plainPagesAreNotToldWhereTheReaderComesFrom() async throws {
        let plain = try await RawServer { _ in Self.fine }
        let port = plain.port
        let server = try await RawServer(tls: try TestCertificate.server()) { _ in
            Self.moved(302, "http://127.0.0.1:\(port)/")
        }
        #expect(try await self.client().page(WebRequest("GET", try server.url(scheme: "https"))) == "200 OK: fine")
        #expect(plain.requests.first?.contains("Referer") == false)
        try await server.close()
        try await plain.close()
    }

    @Test func aLocationThatLeadsNowhereIsAnError() async throws {
        let server = try await RawServer { _ in Self.moved(302, "ftp://127.0.0.1/") }
        let error = await failure { _ = try await self.client().send(WebRequest("GET", try server.url())) }
        #expect((error as? WebError)?.description == "unsupported protocol scheme \"ftp\"")
        try await server.close()
    }
}
