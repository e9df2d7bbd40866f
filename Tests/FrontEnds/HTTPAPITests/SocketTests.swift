import APIFixtures
import ClusterAPI
import HTTPAPI
import Logging
import NIOCore
import NIOPosix
import Synchronization
import TestSupport
import Testing
import Units

/// Behaviour that only a real connection can show.
@Suite(.inBothRoles) struct SocketTests {
    let fixture = APIFixture()

    private func serving(_ fixture: APIFixture, _ body: @Sendable @escaping (Int) async throws -> Void) async throws {
        try await fixture.serving(body)
    }

    @Test func requestsOnOneConnectionAreAnsweredInOrder() async throws {
        let fixture = self.fixture
        try await self.serving(fixture) { port in
            let client = try await Client(port: port)
            try await client.send(
                "PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\nhello"
                    + "GET /v1/kv/a?raw HTTP/1.1\r\nHost: x\r\n\r\nGET /v1/kv/none HTTP/1.1\r\nHost: x\r\n\r\n")
            let put = try await client.response()
            #expect(
                put.withoutDate == """
                    HTTP/1.1 200 OK
                    Content-Type: application/json
                    X-Consul-Default-Acl-Policy: allow
                    Vary: Accept-Encoding
                    X-Consul-ModifyIndex: 11
                    Content-Length: 4

                    true
                    """)
            let get = try await client.response()
            #expect(
                get.withoutDate == """
                    HTTP/1.1 200 OK
                    Content-Type: text/plain
                    X-Consul-Default-Acl-Policy: allow
                    Vary: Accept-Encoding
                    X-Consul-Index: 11
                    X-Consul-Knownleader: true
                    X-Consul-Lastcontact: 0
                    Content-Security-Policy: sandbox
                    X-Content-Type-Options: nosniff
                    Content-Length: 5

                    hello
                    """)
            #expect(get.head.contains("\r\nDate: "))
            #expect(try await client.response().head.hasPrefix("HTTP/1.1 404 Not Found\r\n"))
            try await client.close()
        }
    }

    /// Requests for single keys are answered on the event loop, and those for lists in a task.
    @Test func pipelinedRequestsOfBothWaysAreAnsweredInOrder() async throws {
        let fixture = self.fixture
        try await self.serving(fixture) { port in
            let client = try await Client(port: port)
            var requests = ""
            for number in 0..<40 {
                requests += "PUT /v1/kv/k/\(number) HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\nv"
                requests += "GET /v1/kv/k/?keys HTTP/1.1\r\nHost: x\r\n\r\n"
                requests += "GET /v1/kv/k/\(number)?raw&stale HTTP/1.1\r\nHost: x\r\n\r\n"
                requests += "GET /v1/status/leader HTTP/1.1\r\nHost: x\r\n\r\n"
            }
            try await client.send(requests)
            for number in 0..<40 {
                #expect(try await client.response().body == "true")
                let keys = try await client.response().body
                #expect(keys.split(separator: ",").count == number + 1)
                #expect(try await client.response().body == "v")
                #expect(try await client.response().body == "\"10.0.0.1:8300\"")
            }
            try await client.close()
        }
    }

    /// From the second time on, a list is answered on the event loop, from its kept body.
    @Test(arguments: ["", "?passing", "?stale", "?pretty"])
    func aKeptListIsTheSameAnswerUntilItChanges(_ query: String) async throws {
        let fixture = self.fixture
        try await self.serving(fixture) { port in
            let client = try await Client(port: port)
            func list() async throws -> Client.Response {
                try await client.send("GET /v1/health/service/web\(query) HTTP/1.1\r\nHost: x\r\n\r\n")
                return try await client.response()
            }
            for port in 80...83 {
                _ = await fixture.put(
                    "/v1/catalog/register", #"{"Node":"n","Address":"::1","Service":{"Service":"web","Port":\#(port)}}"#
                )
                let first = try await list()
                #expect(first.body.contains("\(port)"))
                for _ in 0..<3 { #expect(try await list().withoutDate == first.withoutDate) }
            }
            // A service whose name contains a parameter has another list. Its key in the cache was once the same.
            try await client.send("GET /v1/health/service/web%3F7:passing%3F0: HTTP/1.1\r\nHost: x\r\n\r\n")
            #expect(try await client.response().body == "[]")
            fixture.cluster.fail(.noLeader)
            if query != "?stale" { #expect(try await list().head.hasPrefix("HTTP/1.1 500")) }
            try await client.close()
        }
    }

    @Test func headHasTheLengthButNoBody() async throws {
        let fixture = self.fixture
        try await self.serving(fixture) { port in
            _ = await fixture.put("/v1/kv/a", "hello")
            let client = try await Client(port: port)
            try await client.send(
                "HEAD /v1/kv/a?raw HTTP/1.1\r\nHost: x\r\n\r\nGET /v1/status/leader HTTP/1.1\r\nHost: x\r\n\r\n")
            let head = try await client.response(withBody: false)
            #expect(head.head.contains("Content-Length: 5\r\n"))
            #expect(try await client.response().body == "\"10.0.0.1:8300\"")
            try await client.close()
        }
    }

    @Test func aClientThatGoesAwayFreesItsWatchAtOnce() async throws {
        let fixture = self.fixture
        _ = await fixture.put("/v1/kv/a", "1")
        try await self.serving(fixture) { port in
            let client = try await Client(port: port)
            try await client.send("GET /v1/kv/a?index=11&wait=10m HTTP/1.1\r\nHost: x\r\n\r\n")
            #expect(await eventually { fixture.cluster.waiterCount == 1 })
            try await client.close()
            #expect(await eventually { fixture.cluster.waiterCount == 0 && fixture.api.waitingCount == 0 })
        }
    }

    @Test func aThousandThatGoAwayLeaveNoWatchBehind() async throws {
        let fixture = self.fixture
        _ = await fixture.put("/v1/kv/a", "1")
        try await self.serving(fixture) { port in
            for _ in 0..<10 {
                var clients: [Client] = []
                for _ in 0..<100 {
                    let client = try await Client(port: port)
                    try await client.send("GET /v1/kv/a?index=11&wait=10m HTTP/1.1\r\nHost: x\r\n\r\n")
                    clients.append(client)
                }
                #expect(await eventually { fixture.cluster.waiterCount == 100 })
                for client in clients { try await client.close() }
                #expect(await eventually { fixture.cluster.waiterCount == 0 && fixture.api.waitingCount == 0 })
            }
        }
    }

    /// As curl sends it.
    @Test func aRequestLineMayHaveLettersBeyondASCII() async throws {
        let fixture = self.fixture
        try await self.serving(fixture) { port in
            let client = try await Client(port: port)
            for (request, body) in [
                ("PUT /v1/kv/é?flags=1 HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\né\né", "true"),
                ("GET /v1/kv/%C3%A9?raw HTTP/1.1\r\nHost: x\r\n\r\n", "é\né"),
                ("GET /v1/kv/?keys&separator=é HTTP/1.1\r\nHost: x\r\n\r\n", #"["é"]"#),
            ] {
                try await client.send(request)
                #expect(try await client.response().body == body)
            }
            try await client.close()
        }
    }

    /// Some answers combine others that wait.
    @Test func whatWaitsWithoutBeingParkedIsAnsweredToo() async throws {
        let fixture = self.fixture
        try await self.serving(fixture) { port in
            let client = try await Client(port: port)
            for path in ["/v1/event/list", "/v1/catalog/nodes", "/v1/health/service/web", "/v1/session/list"] {
                try await client.send("GET \(path)?index=1&wait=50ms HTTP/1.1\r\nHost: x\r\n\r\n")
                let reply = try await client.response()
                #expect(reply.head.hasPrefix("HTTP/1.1 200 OK\r\n") && reply.body == "[]", "\(path)")
            }
            // An index has no effect on a write, which is applied once.
            try await client.send(
                "PUT /v1/kv/once?index=1 HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n1")
            #expect(try await client.response().body == "true")
            #expect(fixture.cluster.proposals.count == 1)
            try await client.close()
        }
    }

    @Test func aConnectionLivesOnAfterAWait() async throws {
        let fixture = self.fixture
        _ = await fixture.put("/v1/kv/a", "1")
        try await self.serving(fixture) { port in
            let client = try await Client(port: port)
            try await client.send("GET /v1/kv/a?index=11&wait=10m&raw HTTP/1.1\r\nHost: x\r\n\r\n")
            #expect(await eventually { fixture.cluster.waiterCount == 1 })
            _ = await fixture.put("/v1/kv/a", "2")
            #expect(try await client.response().body == "2")
            try await client.send("GET /v1/kv/a?raw HTTP/1.1\r\nHost: x\r\n\r\n")
            #expect(try await client.response().body == "2")
            try await client.close()
        }
    }

    @Test func shuttingDownAnswersThoseWhoWait() async throws {
        let fixture = self.fixture
        _ = await fixture.put("/v1/kv/a", "1")
        let clients = Mutex<Client?>(nil)
        try await self.serving(fixture) { port in
            let client = try await Client(port: port)
            try await client.send("GET /v1/kv/a?index=11&wait=10m&raw HTTP/1.1\r\nHost: x\r\n\r\n")
            #expect(await eventually { fixture.cluster.waiterCount == 1 })
            clients.withLock { $0 = client }
        }
        let client = try #require(clients.withLock { $0 })
        #expect(try await client.response().body == "1")
        try await client.close()
    }

    @Test func shuttingDownAnswersWhoIsAboutToAskAndTellsItThatThisWasTheLastTime() async throws {
        let fixture = self.fixture
        _ = await fixture.put("/v1/kv/a", "1")
        let clients = Mutex<[Client]>([])
        async let ended: Void = self.serving(fixture) { port in
            for _ in 0..<2 {
                let client = try await Client(port: port)
                try await client.send("GET /v1/kv/a?raw HTTP/1.1\r\nHost: x\r\n\r\n")
                #expect(!(try await client.response().head.contains("Connection: close")))
                clients.withLock { $0.append(client) }
            }
        }
        // Both connections are idle when the listener starts to shut down.
        #expect(await eventually { clients.withLock { $0.count } == 2 })
        try await Task.sleep(for: .milliseconds(200))
        let (asking, silent) = clients.withLock { ($0[0], $0[1]) }
        try await asking.send("GET /v1/kv/a?raw HTTP/1.1\r\nHost: x\r\n\r\n")
        let last = try await asking.response()
        #expect(last.body == "1")
        #expect(last.head.contains("Connection: close\r\n"))
        #expect(try await asking.isAtEnd())
        #expect(try await silent.isAtEnd())
        try await asking.close()
        try await silent.close()
        try await ended
    }

    @Test func aValueThatIsTooLargeIsRefusedBeforeItIsSent() async throws {
        let fixture = self.fixture
        try await self.serving(fixture) { port in
            let client = try await Client(port: port)
            try await client.send(
                "PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nContent-Length: 600000\r\n\r\n")
            let reply = try await client.response()
            #expect(reply.head.hasPrefix("HTTP/1.1 413 Request Entity Too Large\r\n"))
            #expect(reply.head.contains("Connection: close\r\n"))
            #expect(reply.body.hasPrefix("Request body(600000 bytes) too large, max size: 524288 bytes."))
            #expect(try await client.isAtEnd())
        }
    }

    @Test func chunkedBodiesAreReadAndBounded() async throws {
        let fixture = self.fixture
        try await self.serving(fixture) { port in
            let client = try await Client(port: port)
            try await client.send(
                "PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n2\r\nde\r\n0\r\n\r\n"
            )
            #expect(try await client.response().body == "true")
            #expect(await fixture.get("/v1/kv/a?raw").body == "abcde")
            let piece = String(repeating: "x", count: 0x40000)
            try await client.send(
                "PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"
                    + "40000\r\n\(piece)\r\n40000\r\n\(piece)\r\n1\r\nx\r\n")
            #expect(try await client.response().head.hasPrefix("HTTP/1.1 413"))
            try await client.close()
        }
    }

    @Test func aClientThatExpectsContinueGetsIt() async throws {
        let fixture = self.fixture
        try await self.serving(fixture) { port in
            let client = try await Client(port: port)
            try await client.send(
                "PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nContent-Length: 5\r\n\r\n")
            #expect(try await client.line() == "HTTP/1.1 100 Continue")
            #expect(try await client.line() == "")
            try await client.send("hello")
            #expect(try await client.response().body == "true")
            try await client.close()
        }
    }

    @Test func garbageIs400AndTheEndOfTheConnection() async throws {
        let fixture = self.fixture
        try await self.serving(fixture) { port in
            let client = try await Client(port: port)
            try await client.send("this is not http\r\n\r\n")
            #expect(try await client.response().head.hasPrefix("HTTP/1.1 400 Bad Request\r\n"))
            #expect(try await client.isAtEnd())
        }
    }

    @Test func garbageAfterARequestDoesNotTakeItsAnswer() async throws {
        let fixture = self.fixture
        try await self.serving(fixture) { port in
            let client = try await Client(port: port)
            try await client.send("PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n1 garbage\r\n\r\n")
            #expect(try await client.response().body == "true")
            #expect(try await client.response().head.hasPrefix("HTTP/1.1 400 Bad Request\r\n"))
            #expect(try await client.isAtEnd())
        }
    }

    @Test(.inOneRole("a client agent transfers a snapshot in one piece")) func snapshotsAreStreamedBothWays()
        async throws
    {
        let fixture = self.fixture
        try await self.serving(fixture) { port in
            let client = try await Client(port: port)
            try await client.send("GET /v1/snapshot HTTP/1.1\r\nHost: x\r\n\r\n")
            let head = try await client.head()
            #expect(head.contains("Transfer-Encoding: chunked\r\n"))
            var lines: [String] = []
            for _ in 0..<8 { lines.append(try await client.line()) }
            #expect(lines == ["3", "one", "3", "two", "5", "three", "0", ""])
            try await client.send(
                "PUT /v1/snapshot HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n4\r\narch\r\n3\r\nive\r\n0\r\n\r\n"
            )
            #expect(try await client.response().head.hasPrefix("HTTP/1.1 200"))
            #expect(fixture.snapshot.restored == Array("archive".utf8))
            try await client.close()
        }
    }

    @Test func theHeadOfAStreamHasNoBodyAndTheConnectionGoesOn() async throws {
        let fixture = self.fixture
        try await self.serving(fixture) { port in
            let client = try await Client(port: port)
            try await client.send(
                "HEAD /v1/snapshot HTTP/1.1\r\nHost: x\r\n\r\nGET /v1/status/leader HTTP/1.1\r\nHost: x\r\n\r\n")
            #expect(try await client.head().hasPrefix("HTTP/1.1 200 OK\r\n"))
            #expect(try await client.response().body == "\"10.0.0.1:8300\"")
            try await client.close()
        }
    }

    @Test func anOldProtocolGetsAStreamWithoutChunks() async throws {
        let fixture = self.fixture
        try await self.serving(fixture) { port in
            let client = try await Client(port: port)
            try await client.send("GET /v1/snapshot HTTP/1.0\r\n\r\n")
            let head = try await client.head()
            #expect(!head.contains("Transfer-Encoding") && head.contains("Connection: close\r\n"))
            #expect(try await client.rest() == "onetwothree")
        }
    }

    @Test func aClientThatDoesNotReadItsAnswersIsNotGivenMoreOfThem() async throws {
        let fixture = self.fixture
        _ = await fixture.put("/v1/kv/large", String(repeating: "x", count: 400_000))
        let before = fixture.cluster.views.count
        try await self.serving(fixture) { port in
            let client = try await Client(port: port, reads: false)
            let request = "GET /v1/kv/large?raw HTTP/1.1\r\nHost: x\r\n\r\n"
            try await client.send(String(repeating: request, count: 300))
            #expect(await eventually { fixture.cluster.views.count > before })
            try await Task.sleep(for: .milliseconds(500))
            // The socket buffers hold a few megabytes.
            #expect(fixture.cluster.views.count - before < 150)
            try await client.startReading()
            for _ in 0..<300 { #expect(try await client.response().body.utf8.count == 400_000) }
            #expect(fixture.cluster.views.count - before == 300)
            try await client.close()
        }
    }

    @Test func theLastAnswerReachesAClientThatTakesItsTime() async throws {
        var settings = HTTPAPISettings()
        settings.kvMaximumValue = .mebibytes(32)
        settings.maximumForwardedBody = settings.kvMaximumValue
        settings.connectionLimits.linger = .milliseconds(50)
        let fixture = APIFixture(settings: settings)
        // More than the socket buffers can hold.
        let size = 24 << 20
        #expect(await fixture.put("/v1/kv/large", String(repeating: "x", count: size)).short == "200 true")
        try await self.serving(fixture) { port in
            let client = try await Client(port: port, reads: false)
            try await client.send("GET /v1/kv/large?raw HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
            try await Task.sleep(for: .milliseconds(500))
            try await client.startReading()
            #expect(try await client.response().body.utf8.count == size)
            #expect(try await client.isAtEnd())
        }
    }

    @Test func aSlowReaderStaysAsLongAsItTakesSomethingInTime() async throws {
        var settings = HTTPAPISettings()
        settings.kvMaximumValue = .mebibytes(48)
        settings.maximumForwardedBody = settings.kvMaximumValue
        settings.connectionLimits.writing = .milliseconds(600)
        settings.connectionLimits.idleCheckInterval = .milliseconds(20)
        let fixture = APIFixture(settings: settings)
        // More than the socket buffers can hold.
        let size = 48 << 20
        #expect(await fixture.put("/v1/kv/large", String(repeating: "x", count: size)).short == "200 true")
        try await self.serving(fixture) { port in
            let slow = try await Client(port: port, reads: false)
            let idle = try await Client(port: port, reads: false)
            for client in [slow, idle] {
                try await client.send("GET /v1/kv/large?raw HTTP/1.1\r\nHost: x\r\n\r\n")
            }
            // Three times as long as a client may go without reading anything.
            for _ in 0..<90 {
                try await Task.sleep(for: .milliseconds(20))
                await slow.readSome()
            }
            try await slow.startReading()
            #expect(try await slow.response().body.utf8.count == size)
            try await idle.startReading()
            #expect(try await idle.rest().utf8.count < size)
            try await slow.close()
        }
    }

    @Test func aBodyThatStandsStillIsGivenUp() async throws {
        var settings = HTTPAPISettings()
        settings.connectionLimits.reading = .milliseconds(50)
        settings.connectionLimits.idleCheckInterval = .milliseconds(10)
        let fixture = APIFixture(settings: settings)
        try await self.serving(fixture) { port in
            for target in ["/v1/txn", "/v1/snapshot"] {
                let client = try await Client(port: port)
                try await client.send("PUT \(target) HTTP/1.1\r\nHost: x\r\nContent-Length: 100\r\n\r\nhalf")
                #expect(await eventually { await client.isGone }, "\(target)")
                try await client.close()
            }
        }
    }

    @Test func aLineBreakFromAClientNeverBecomesAHeader() async throws {
        var settings = HTTPAPISettings()
        settings.refusesUnprintablePaths = false
        let fixture = APIFixture(settings: settings)
        try await self.serving(fixture) { port in
            let client = try await Client(port: port)
            try await client.send(
                "GET /v1/agent/health/service/id/x%0D%0AInjected:%20yes HTTP/1.1\r\nHost: x\r\n\r\n")
            let reply = try await client.response()
            #expect(reply.head.contains("X-Consul-Reason: ServiceId x  Injected: yes not found\r\n"))
            #expect(!reply.head.contains("\r\nInjected"))
            try await client.close()
        }
    }

    @Test func anOldProtocolOrACloseEndsTheConnection() async throws {
        let fixture = self.fixture
        try await self.serving(fixture) { port in
            for request in [
                "GET /v1/status/leader HTTP/1.0\r\n\r\n",
                "GET /v1/status/leader HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n",
            ] {
                let client = try await Client(port: port)
                try await client.send(request)
                #expect(try await client.response().body == "\"10.0.0.1:8300\"")
                #expect(try await client.isAtEnd())
            }
        }
    }

    @Test func aStreamOfMetricsEndsWithItsClientOrTheServer() async throws {
        let fixture = self.fixture
        try await self.serving(fixture) { port in
            let gone = try await Client(port: port)
            let staying = try await Client(port: port)
            for client in [gone, staying] {
                try await client.send("GET /v1/agent/metrics/stream HTTP/1.1\r\nHost: x\r\n\r\n")
                #expect(try await client.head().hasPrefix("HTTP/1.1 200 OK\r\n"))
                _ = try await client.line()
                #expect(try await client.line() == "{")
                #expect(try await client.line().hasPrefix(#"    "Timestamp": "#))
            }
            try await gone.close()
        }
        // The listener has shut down. This waits for its connections.
    }
}
