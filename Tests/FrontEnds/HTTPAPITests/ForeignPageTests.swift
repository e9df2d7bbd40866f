import APIFixtures
import HTTPAPI
import TestSupport
import Testing

/// A web page from elsewhere must not use the API with the rights of whoever looks at it.
@Suite(.inBothRoles) struct ForeignPageTests {
    private static func fixture(_ change: (inout HTTPAPISettings) -> Void = { _ in }) -> APIFixture {
        var settings = HTTPAPISettings()
        settings.webUI = WebUISettings()
        settings.allowedHosts = ["serai.example.com"]
        change(&settings)
        return APIFixture(settings: settings)
    }

    @Test(arguments: [
        ("127.0.0.1:8500", true), ("[::1]:8500", true), ("localhost:9000", true), ("S1:8500", true),
        ("s1.node.consul", true), ("Serai.Example.com.:443", true), ("", true), ("evil.example:8500", false),
        ("localhost.evil.example", false), ("127.0.0.1.evil.example", false), ("evilconsul", false),
    ])
    func thePagesAreShownOnlyUnderOwnNames(_ host: String, _ isShown: Bool) async {
        let fixture = Self.fixture()
        for path in ["/ui/", "/ui/dc1/services"] {
            let reply = await fixture.ask("GET", path, headers: [("Host", host)])
            #expect(reply.status == (isShown ? 200 : 403), "\(host)")
            if !isShown { #expect(reply.body.contains("http_config.allowed_hosts")) }
        }
        // Programs on other machines come under any name.
        #expect(await fixture.ask("PUT", "/v1/kv/a", "1", headers: [("Host", host)]).short == "200 true")
        #expect(await fixture.ask("GET", "/v1/kv/a?raw", headers: [("Host", host)]).body == "1")
    }

    @Test(arguments: [
        ("127.0.0.1:8500", "http://127.0.0.1:8500", true), ("localhost:8500", "http://localhost:8500", true),
        ("127.0.0.1:8500", "https://serai.example.com", true), ("127.0.0.1:8500", "http://evil.example", false),
        ("127.0.0.1:8500", "http://127.0.0.1:3000", false), ("127.0.0.1:8500", "null", false),
        ("evil.example:8500", "http://evil.example:8500", false),
    ])
    func onlyOwnPagesChangeSomething(_ host: String, _ page: String, _ isDone: Bool) async {
        let fixture = Self.fixture()
        let headers = [("Host", host), ("Origin", page)]
        let status = isDone ? 200 : 403
        #expect(await fixture.ask("PUT", "/v1/kv/a", "1", headers: headers).status == status)
        #expect(await fixture.ask("DELETE", "/v1/kv/a", headers: headers).status == status)
        #expect(await fixture.ask("GET", "/v1/status/leader", headers: headers).status == 200)
        // `response_headers` already tells browsers which pages may use the API.
        for value in ["*", page] {
            let open = Self.fixture { $0.responseHeaders = [("Access-Control-Allow-Origin", value)] }
            #expect(await open.ask("PUT", "/v1/kv/a", "1", headers: headers).status == 200)
        }
    }

    @Test(arguments: [
        ("page.example:8500", false), ("127.0.0.1.page.example", false), ("page.example.", false),
        ("127.0.0.1:8500", true), ("[::1]:8500", true), ("localhost:8500", true), ("consul:8500", true),
        ("consul.service.consul", true), ("host.docker.internal:8500", true), ("serai.example.com", true),
    ])
    func atLoopbackNoReadIsServedUnderAPublicName(_ host: String, _ isServed: Bool) async throws {
        let fixture = Self.fixture()
        _ = await fixture.put("/v1/kv/a", "1")
        try await fixture.serving { port in
            let client = try await Client(port: port)
            // Without access control, every token is accepted, so it proves nothing.
            for path in ["kv/a", "kv/a?token=x", "catalog/services", "catalog/services", "snapshot", "agent/self"] {
                if isServed, path == "snapshot" { continue }
                try await client.send("GET /v1/\(path) HTTP/1.1\r\nHost: \(host)\r\n\r\n")
                let head: String = try await client.response().head
                #expect(head.hasPrefix(isServed ? "HTTP/1.1 200 " : "HTTP/1.1 403 "), "\(path)")
            }
            try await client.close()
        }
    }

    @Test func onlyATokenThatExistsOpensARouteUnderAForeignName() async {
        let access = AccessFixture()
        _ = await access.bootstrap()
        let page: [(String, String)] = [("Host", "page.example"), ("Accept-Language", "en")]
        for route in HTTPAPI.allRoutes where route.method == .get {
            let target: String = route.pattern.description.replacing("*", with: "web") + "?token=made-up"
            let reply: Reply = await access.fixture.ask("GET", target, headers: page)
            // After many unknown tokens, the status is 429.
            #expect([403, 429].contains(reply.status), "\(route.name): \(reply.short)")
        }
        let honest = AccessFixture()
        let small: String = await honest.token(#"key "a" { policy = "read" }"#, by: await honest.bootstrap())
        for path in ["status/leader", "agent/version", "catalog/datacenters"] {
            #expect(await honest.fixture.ask("GET", "/v1/\(path)?token=\(small)", headers: page).status == 200)
            #expect(await honest.fixture.get("/v1/\(path)?token=made-up").status == 200)
        }
    }

    @Test func elsewhereOnlyABrowserWithoutATokenIsRefused() async {
        let access = AccessFixture()
        let token: String = await access.bootstrap()
        let cases: [([(String, String)], Int)] = [
            ([], 200), ([("Accept-Language", "*"), ("Sec-Fetch-Mode", "cors")], 200), ([("Accept-Language", "*")], 403),
            ([("Accept-Language", "")], 403), ([("Accept-Language", "en")], 403),
            ([("Referer", "http://page.example/")], 403),
            ([("Accept-Language", "en"), ("X-Consul-Token", token)], 200),
            ([("Accept-Language", "en"), ("X-Consul-Token", "anonymous")], 403),
        ]
        for (headers, status) in cases {
            let reply = await access.fixture.ask(
                "GET", "/v1/catalog/services", headers: [("Host", "page.example")] + headers)
            #expect(reply.status == status, "\(headers)")
        }
    }
}
