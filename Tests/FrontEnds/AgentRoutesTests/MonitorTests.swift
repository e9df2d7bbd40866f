import APIFixtures
import HTTPAPI
import Logging
import Synchronization
import TestSupport
import Testing

/// The log as a stream, and other requests about the process.
@Suite(.inBothRoles) struct MonitorTests {
    let fixture = APIFixture()

    @Test(
        arguments: [
            ("", "info false"), ("?loglevel=debug", "debug false"), ("?loglevel=WARN&logjson", "warning true"),
            ("?loglevel=err", "error false"), ("?loglevel=trace&logjson=true", "trace true"),
        ])
    func theLogIsStreamedWhileItIsWritten(_ query: String, _ asked: String) async throws {
        let fixture = self.fixture
        try await fixture.serving { port in
            let client = try await Client(port: port)
            try await client.send("GET /v1/agent/monitor\(query) HTTP/1.1\r\nHost: x\r\n\r\n")
            // The head arrives before the first line is logged.
            let head = try await client.head()
            #expect(head.hasPrefix("HTTP/1.1 200 OK\r\n") && head.contains("Transfer-Encoding: chunked\r\n"))
            #expect(fixture.process.asked == [asked])
            fixture.process.log("one")
            #expect(try await client.line() == "4")
            #expect(try await client.line() == "one")
            _ = try await client.line()
            fixture.process.log("two")
            #expect(try await client.line() == "4")
            #expect(try await client.line() == "two")
            try await client.close()
            #expect(await eventually { fixture.process.ended == 1 })
        }
    }

    @Test func whoReadsAtLevelDebugSeesEachRequestWithoutItsSecrets() async throws {
        let lines = LogLines()
        let fixture = APIFixture(logger: Logger(label: "test") { _ in lines })
        try await fixture.serving { port in
            let client = try await Client(port: port)
            for target in ["/v1/kv/none?token=secret&raw", "/ui/oidc/callback?code=secret&state=secret"] {
                try await client.send("GET \(target) HTTP/1.1\r\nHost: x\r\n\r\n")
                _ = try await client.response()
            }
            try await client.close()
        }
        let found = lines.all.filter { $0.hasPrefix("Request finished") }
        try #require(found.count == 2)
        #expect(found[0].contains("method=GET status=404 url=/v1/kv/none?token=<hidden>&raw"))
        #expect(found[0].contains("from=127.0.0.1:") && found[0].contains("latency="))
        #expect(found[1].contains("url=/ui/oidc/callback?<hidden>") && !found[1].contains("secret"))
    }

    @Test func theListenersEndIsTheStreams() async throws {
        let fixture = self.fixture
        try await fixture.serving { port in
            let client = try await Client(port: port)
            try await client.send("GET /v1/agent/monitor HTTP/1.1\r\nHost: x\r\n\r\n")
            _ = try await client.head()
        }
        #expect(fixture.process.ended == 1)
    }

    @Test func anUnknownLevelIsRefusedAndSoAreTooMany() async {
        #expect(await self.fixture.get("/v1/agent/monitor?loglevel=loud").short == "400 Unknown log level: loud")
        self.fixture.process.refuse()
        let reply = await self.fixture.get("/v1/agent/monitor")
        #expect(reply.status == 429 && reply["Retry-After"] == "10")
    }

    @Test func theMachineIsDescribed() async {
        #expect(await self.fixture.get("/v1/agent/host").short == #"200 {"Memory":null}"#)
    }
}
