import NIOSSL
import Testing
import WebClient

@Suite("Requests through a proxy", .timeLimit(.minutes(1))) struct ProxyTests {
    private static let page: [RawServer.Step] = [.send("HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nfine")]
    /// `ada:p@ss`
    private static let credentials = "\r\nProxy-Authorization: Basic YWRhOnBAc3M=\r\n"

    private func chosen(_ url: String, _ variables: [String: String]) throws -> String? {
        try WebProxies(variables).proxy(for: try WebURL(url))?.address
    }

    @Test func eachSchemeHasItsVariable() throws {
        let both = ["HTTP_PROXY": "plain:1", "http_proxy": "small:2", "HTTPS_PROXY": "", "https_proxy": "https://safe"]
        #expect(try self.chosen("http://a.test", both) == "plain:1")
        #expect(try self.chosen("https://a.test", both) == "safe:443")
        #expect(try self.chosen("https://a.test", ["HTTP_PROXY": "plain:1"]) == nil)
        for own in ["localhost:80", "127.0.0.9", "[::1]", "[::ffff:127.0.0.1]"] {
            #expect(try self.chosen("http://\(own)", both) == nil)
        }
        #expect(try self.chosen("http+unix://%2Frun%2Fs/", both) == nil)
    }

    @Test(arguments: [
        ("*", "a.test", true), ("a.test", "a.test", true), ("a.test", "b.A.test", true), ("a.test", "ba.test", false),
        (".a.test", "a.test", false), (".a.test", "b.a.test", true), ("*.a.test", "a.test", false),
        ("*.a.test", "b.a.test", true), ("x, A.Test ,,", "a.test", true), ("a.test:443", "a.test", true),
        ("a.test:80", "a.test", false), (":443", "a.test", false), ("10.0.0.0/9", "10.127.0.1", true),
        ("10.0.0.0/9", "10.128.0.1", false), ("10.0.0.0/33", "10.0.0.0", false), ("10.0.0.1", "10.0.0.1:7", true),
        ("10.0.0.1:7", "10.0.0.1", false), ("0.1", "10.0.0.1", false), ("fd00::/8", "[fd12::1]", true),
        ("fd00::1", "[fd00:0::1]", true), ("[fd00::1]:443", "[fd00::1]", true), ("[fd00::1]:7", "[fd00::1]", false),
        ("0.0.0.0/0", "a.test", false), ("0.0.0.0/0", "[fd00::1]", false), ("", "a.test", false),
    ])
    func exceptionsFollowGo(_ list: String, _ host: String, _ isDirect: Bool) throws {
        #expect((try self.chosen("https://\(host)/", ["HTTPS_PROXY": "p:1", "no_proxy": list]) == nil) == isDirect)
    }

    @Test(arguments: ["socks5://ada:s3cret@p:1", "http://ada:s3cret/x@p", "ada:12#s3cret@p", "http://ada:s3cret"])
    func anUnusableVariableIsNamedWithoutItsValue(_ value: String) async throws {
        let error = await failure { _ = try self.chosen("https://a.test", ["HTTPS_PROXY": value]) }
        let text = "\(try #require(error))"
        #expect(text.hasPrefix("the variable HTTPS_PROXY must") && !text.contains("s3cret") && !text.contains("ada"))
    }

    private func client(
        through proxy: RawServer, _ scheme: String = "http", asking name: String? = nil
    ) throws -> WebClient {
        var settings = WebClient.Settings()
        let url = "\(scheme)://ada:p%40ss@127.0.0.1:\(proxy.port)"
        settings.proxies = WebProxies(["HTTP_PROXY": url, "HTTPS_PROXY": url])
        settings.tls = try TestCertificate.client()
        settings.serverName = name
        return WebClient(settings: settings)
    }

    /// The address is no exception from the proxy. Without a proxy it would lead to the test's own server, too.
    private func request(_ scheme: String, _ proxy: RawServer) throws -> WebRequest {
        WebRequest("GET", try WebURL("\(scheme)://0.0.0.0:\(proxy.port)/keys?a"))
    }

    @Test(arguments: ["http", "https"])
    func aPlainRequestHasItsWholeURL(_ scheme: String) async throws {
        let proxy = try await RawServer(tls: scheme == "https" ? try TestCertificate.server() : nil) { _ in Self.page }
        #expect(try await self.client(through: proxy, scheme).page(self.request("http", proxy)) == "200 OK: fine")
        let seen = try #require(proxy.requests.first)
        #expect(seen.hasPrefix("GET http://0.0.0.0:\(proxy.port)/keys?a HTTP/1.1\r\n"))
        #expect(seen.contains(Self.credentials))
        try await proxy.close()
    }

    @Test(arguments: ["http", "https"])
    func aTunnelLeadsToAServerThatMustProveItsOwnName(_ scheme: String) async throws {
        let tls = try TestCertificate.server()
        let open: [RawServer.Step] = [.send("HTTP/1.1 200 Conn"), .send("ected\r\n\r\n"), .secure(tls)]
        let proxy = try await RawServer(tls: scheme == "https" ? tls : nil) { $0.hasPrefix("/") ? Self.page : open }
        let request = try self.request("https", proxy)
        for name in ["web.internal", "127.0.0.1"] {
            #expect(try await self.client(through: proxy, scheme, asking: name).page(request) == "200 OK: fine")
        }
        try #require(proxy.requests.count == 4)
        #expect(proxy.requests[0].hasPrefix("CONNECT 0.0.0.0:\(proxy.port) HTTP/1.1\r\n"))
        #expect(proxy.requests[0].contains(Self.credentials))
        #expect(proxy.requests[1].hasPrefix("GET /keys?a ") && !proxy.requests[1].contains("Proxy-"))
        // The certificate has the address of the proxy, which proves nothing.
        for name in ["other.internal", nil] {
            let error = await failure { _ = try await self.client(through: proxy, scheme, asking: name).send(request) }
            #expect("\(try #require(error))" == "the certificate is not valid for \(name ?? "0.0.0.0")")
        }
        #expect(proxy.requests.count { $0.hasPrefix("GET") } == 2)
        try await proxy.close()
    }

    @Test(arguments: [
        ("HTTP/1.1 407 Not ada:p@ss\r\n\r\n", "it responds to CONNECT with the status 407"),
        ("ada:p@ss\r\n", "its response to CONNECT is not HTTP"), ("HTTP/1.1 2", "EOF"),
    ])
    func aRefusalNamesTheProxyWithoutItsPassword(_ answer: String, _ reason: String) async throws {
        let proxy = try await RawServer { _ in [.send(answer), .close] }
        let error = await failure { _ = try await self.client(through: proxy).send(self.request("https", proxy)) }
        #expect("\(try #require(error))" == "the proxy 127.0.0.1:\(proxy.port): \(reason)")
        try await proxy.close()
    }

    @Test func theCallersOwnTrustDoesNotReplaceTheName() async throws {
        let server = try await RawServer(tls: try TestCertificate.server()) { _ in Self.page }
        func outcome(_ name: String, _ trust: @escaping WebClient.Trust) async -> String {
            var settings = WebClient.Settings()
            settings.tls.trustRoots = .certificates([])
            (settings.serverName, settings.trust) = (name, trust)
            do {
                return try await WebClient(settings: settings).page(WebRequest("GET", try server.url(scheme: "https")))
            } catch { return "\(error)" }
        }
        #expect(await outcome("web.internal") { if $0.count != 1 { throw WebError.cutOff } } == "200 OK: fine")
        #expect(await outcome("other.internal") { _ in } == "the certificate is not valid for other.internal")
        #expect(await outcome("web.internal") { _ in throw WebError.unsendable("a stranger") } == "a stranger")
        #expect(server.requests.count == 1)
        try await server.close()
    }
}
