import APIFixtures
import HTTPAPI
import TestSupport
import Testing

/// Limits for clients: who may connect and write, and the headers that every answer gets.
@Suite(.inBothRoles) struct ClientGuardTests {
    private static func ask(_ client: Client, _ method: String, _ path: String) async throws -> Client.Response {
        try await client.send("\(method) \(path) HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n")
        return try await client.response()
    }

    @Test func headersOfTheConfigurationGoWithEveryAnswerThatHasNoneOfThatName() async throws {
        var settings = HTTPAPISettings()
        settings.responseHeaders = [("X-Frame-Options", "DENY"), ("vary", "Origin")]
        try await APIFixture(settings: settings).serving { port in
            let client = try await Client(port: port)
            for path in ["/v1/status/leader", "/v1/kv/none", "/nowhere"] {
                let head = try await Self.ask(client, "GET", path).head
                #expect(head.contains("\r\nX-Frame-Options: DENY\r\n"), "\(path)")
                #expect(head.contains("Origin") == (path == "/nowhere"), "\(path)")
            }
            try await client.close()
        }
    }

    @Test func whoMayNotWriteReads() async throws {
        var settings = HTTPAPISettings()
        settings.mayWrite = { $0 != "127.0.0.1" }
        let fixture = APIFixture(settings: settings)
        try await fixture.serving { port in
            let client = try await Client(port: port)
            for (method, path) in [("PUT", "/v1/kv/a"), ("DELETE", "/v1/kv/a?recurse"), ("PUT", "/v1/session/create")] {
                let reply = try await Self.ask(client, method, path)
                #expect(reply.head.hasPrefix("HTTP/1.1 403 ") && reply.body == "Access is restricted", "\(path)")
            }
            #expect(try await Self.ask(client, "GET", "/v1/status/leader").head.hasPrefix("HTTP/1.1 200 "))
            #expect(try await Self.ask(client, "OPTIONS", "/v1/kv/a").head.hasPrefix("HTTP/1.1 200 "))
            // As in Consul, a wrong method is reported first.
            #expect(try await Self.ask(client, "PUT", "/v1/status/leader").head.hasPrefix("HTTP/1.1 405 "))
            try await client.close()
        }
        #expect(fixture.cluster.proposals.isEmpty)
    }

    @Test func aClientHasOnlySoManyConnections() async throws {
        var settings = HTTPAPISettings()
        settings.maximumConnectionsPerClient = 2
        try await APIFixture(settings: settings).serving { port in
            let clients = [try await Client(port: port), try await Client(port: port)]
            for client in clients { _ = try await Self.ask(client, "GET", "/v1/status/leader") }
            let third = try await Client(port: port)
            let refusal = try await third.response()
            #expect(refusal.head.hasPrefix("HTTP/1.1 429 Too Many Requests\r\n"))
            #expect(refusal.body.hasPrefix("Your IP is issuing too many concurrent connections"))
            #expect(try await third.isAtEnd())
            try await clients[0].close()
            let isServedAgain = await eventually {
                guard let next = try? await Client(port: port) else { return false }
                let reply = try? await Self.ask(next, "GET", "/v1/status/leader")
                try? await next.close()
                return reply?.head.hasPrefix("HTTP/1.1 200 ") == true
            }
            #expect(isServedAgain)
            try await clients[1].close()
        }
    }
}
