import APIFixtures
import TestSupport
import Testing

/// Requests that Go's server accepts or refuses. Clients rely on this.
@Suite(.inBothRoles) struct RequestHeadTests {
    let fixture = APIFixture()

    @Test(
        arguments: [
            "GET /v1/status/leader HTTP/1.1\nHost: x\n\n", "GET /v1/status/leader HTTP/1.1\r\nHost: x\n\r\n",
            "\n\r\nGET /v1/status/leader HTTP/1.1\r\nHost: x\r\n\r\n",
            "PUT /v1/kv/a HTTP/1.1\nHost: x\nContent-Length: 4\n\na\nb\n",
            "PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\ncontent-length:  2 \r\n\r\nab",
            "GET /v1/kv/ä?keys HTTP/1.1\nHost: x\n\n",
            "GET /v1/status/leader HTTP/1.0\r\n\r\n", "GET /v1/status/leader HTTP/1.1\r\nHost:\r\n\r\n",
            "GET /v1/status/leader HTTP/1.1\r\nHost: [::1]:8500\r\n\r\n",
        ])
    func untidyHeadsAreTaken(_ request: String) async throws {
        let fixture = self.fixture
        try await fixture.serving { port in
            for pieces in [[request], request.unicodeScalars.map(String.init)] {
                let client = try await Client(port: port)
                for piece in pieces { try await client.send(piece) }
                let head = try await client.response().head
                #expect(head.hasPrefix("HTTP/1.1 200 ") || head.hasPrefix("HTTP/1.1 404 "), "\(head)")
                try await client.close()
            }
        }
    }

    @Test func untidyRequestsMayFollowEachOtherInOnePiece() async throws {
        let fixture = self.fixture
        try await fixture.serving { port in
            let client = try await Client(port: port)
            let one = "GET /v1/status/leader HTTP/1.1\nHost: x\n\n"
            try await client.send(one + one + "PUT /v1/kv/a HTTP/1.1\nHost: x\nContent-Length: 2\n\nab")
            for _ in 1...3 { #expect(try await client.response().head.hasPrefix("HTTP/1.1 200 ")) }
            try await client.close()
        }
        #expect(await fixture.get("/v1/kv/a?raw").body == "ab")
    }

    /// The body of the second request looks like a plain request, and may arrive in a piece of its own.
    @Test func plainAndOtherRequestsMayFollowEachOtherWithEveryCut() async throws {
        let inner = "DELETE /v1/kv/a HTTP/1.1\r\nHost: x\r\n\r\n"
        let first = "PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n1"
        let second = "PUT /v1/kv/b HTTP/1.1\r\nHost: x\r\nContent-Length: \(inner.utf8.count)\r\n\r\n\(inner)"
        let bytes = Array((first + second + "GET /v1/kv/a?raw HTTP/1.1\r\nHost: x\r\n\r\n").utf8)
        let fixture = self.fixture
        try await fixture.serving { port in
            for cut in first.utf8.count..<bytes.count {
                let client = try await Client(port: port)
                try await client.send(String(decoding: bytes[..<cut], as: UTF8.self))
                // After this answer, the agent has read the first piece.
                #expect(try await client.response().body == "true")
                try await client.send(String(decoding: bytes[cut...], as: UTF8.self))
                #expect(try await client.response().body == "true")
                #expect(try await client.response().body == "1")
                try await client.close()
            }
        }
        #expect(await fixture.get("/v1/kv/b?raw").body == inner)
    }

    /// The value has all that is corrected in headers: other letters than ASCII, bare line feeds and an empty line.
    @Test(
        arguments: [
            "POST /v1/discovery-chain/x HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n{}",
            "PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n4\r\n\r\n\r\n\r\n0\r\n\r\n",
            "GET /v1/status/leader HTTP/1.1\nHost: x\n\n",
        ], ["\r\n", "\n"])
    func aBodyArrivesUnchangedWhereverItsRequestIsCut(_ first: String, _ lineEnd: String) async throws {
        let value = "één\ntwo\n\nrest"
        let head = ["PUT /v1/kv/b HTTP/1.1", "Host: x", "Content-Length: \(value.utf8.count)", "", ""]
        let second = Array((head.joined(separator: lineEnd) + value).unicodeScalars)
        let fixture = self.fixture
        try await fixture.serving { port in
            for cut in second.indices {
                let client = try await Client(port: port)
                try await client.send(first + String(String.UnicodeScalarView(second[..<cut])))
                // After this answer, the agent has read the first piece.
                _ = try await client.response()
                try await client.send(
                    String(String.UnicodeScalarView(second[cut...])) + "GET /v1/kv/b?raw HTTP/1.1\nHost: x\n\n")
                #expect(try await client.response().body == "true", "cut at \(cut)")
                #expect(try await client.response().body == value, "cut at \(cut)")
                try await client.close()
            }
        }
    }

    /// RFC 9112 §3.2 and §6.3.
    @Test(
        arguments: [
            ("GET /v1/status/leader HTTP/1.1\r\n\r\n", "400 Bad Request: missing required Host header"),
            ("GET /v1/status/leader HTTP/1.1\n\n", "400 Bad Request: missing required Host header"),
            ("GET / HTTP/1.1\r\nHost: a\r\nHost: a\r\n\r\n", "400 Bad Request: too many Host headers"),
            ("GET / HTTP/1.1\r\nHost: a/b\r\n\r\n", "400 Bad Request: malformed Host header"),
            (
                "PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\nContent-Length: 3\r\n\r\nab",
                "400 Bad Request"
            ),
        ])
    func whatCouldBeReadInTwoWaysIsRefused(_ request: String, _ refusal: String) async throws {
        let fixture = self.fixture
        try await fixture.serving { port in
            let client = try await Client(port: port)
            try await client.send(request)
            let response = try await client.response()
            #expect(response.head.hasPrefix("HTTP/1.1 400 Bad Request\r\n") && response.body == refusal)
            #expect(response.head.contains("\r\nConnection: close\r\n"))
        }
        #expect(fixture.cluster.proposals.isEmpty)
    }
}
