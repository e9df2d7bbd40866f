import HTTPAPI
import NIOCore
import NIOEmbedded
import NIOHTTP1
import TestSupport
import Testing

/// A request that is read past SwiftNIO's parser must be what the parser would have read. Otherwise a proxy in front of the
/// agent could see other requests than the agent.
@Suite struct PlainRequestTests {
    private static let next = "GET /next HTTP/1.1\r\nHost: x\r\n\r\n"
    private static let usual = [
        "GET /v1/kv/a/b?consistent&x=%20 HTTP/1.1\r\nHost: 127.0.0.1:8500\r\nUser-Agent: curl/8\r\nAccept: */*\r\n\r\n",
        "PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nConnection: Keep-Alive\r\ncontent-length: 5\r\nX-Consul-Token: t\r\n\r\nhello",
        "DELETE /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\nAuthorization: Bearer a b\r\n\r\n",
        "POST /v1/acl/login HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n{}",
        "GET / HTTP/1.1\r\nHost: x\r\nContent-Length: 02\r\n\r\nab",
    ]
    private static let pieces = [
        "\r\n", "\n", "\r", " ", "\t", ":", "#", "?", "0", "-", "+", ",", "\0", "\u{7F}", "é", "close",
        "Content-Length: 1\r\n",
        "Transfer-Encoding: chunked\r\n", "Connection: close\r\n", "Connection: upgrade\r\n", "Upgrade: h2c\r\n",
        "Proxy-Connection: close\r\n", "Connection: keep-alive\r\n", "Expect: 100-continue\r\n", "Trailer: a\r\n",
    ]

    private func parsed(_ bytes: ByteBuffer) throws -> [HTTPServerRequestPart] {
        let channel = EmbeddedChannel(handler: ByteToMessageHandler(HTTPRequestDecoder()))
        defer { _ = try? channel.finish() }
        try channel.writeInbound(bytes)
        var parts: [HTTPServerRequestPart] = []
        while let part = try channel.readInbound(as: HTTPServerRequestPart.self) { parts.append(part) }
        return parts
    }

    /// - Returns: true if the bytes begin with a plain request.
    private func compare(_ bytes: [UInt8]) throws -> Bool {
        var buffer = ByteBuffer(bytes: bytes)
        guard let plain = PlainRequest(from: &buffer, longest: 1024) else {
            #expect(buffer.readableBytes == bytes.count)
            return false
        }
        let own = bytes.dropLast(buffer.readableBytes)
        let parts = try self.parsed(ByteBuffer(bytes: own + Self.next.utf8))
        let body: [HTTPServerRequestPart] = plain.body.readableBytes == 0 ? [] : [.body(plain.body)]
        let following = try self.parsed(ByteBuffer(string: Self.next))
        #expect(
            parts == [.head(plain.head)] + body + [.end(nil)] + following, "\(String(decoding: own, as: UTF8.self))")
        #expect(plain.head.isKeepAlive)
        return true
    }

    @Test(arguments: Self.usual) func usualRequestsArePlainOnceTheyAreComplete(_ request: String) throws {
        let bytes = Array(request.utf8)
        #expect(try self.compare(bytes))
        for count in bytes.indices { #expect(try !self.compare(Array(bytes[..<count]))) }
    }

    @Test(arguments: Self.usual) func everyChangeIsReadAlikeOrLeftToTheParser(_ request: String) throws {
        let bytes = Array((request + Self.next).utf8)
        var plain = 0
        for place in 0..<request.utf8.count {
            let changes =
                Self.pieces.map { bytes[..<place] + $0.utf8 + bytes[place...] }
                + (0...255).map { (byte: UInt8) in bytes[..<place] + [byte] + bytes[(place + 1)...] }
                + [bytes[..<place] + bytes[(place + 1)...]]
            for changed in changes where try self.compare(Array(changed)) { plain += 1 }
        }
        #expect(plain > 500)
    }

    @Test func severalChangesAtOnceAreReadAlikeOrLeftToTheParser() throws {
        var plain = 0
        for bytes in Mutations(of: Self.usual.map { Array(($0 + Self.next).utf8) }, words: Self.pieces, count: 5000)
        where try self.compare(bytes) { plain += 1 }
        #expect(plain > scaled(200))
    }

    @Test func headersBeyondTheLimitAreLeftToTheParser() throws {
        let request = "GET / HTTP/1.1\r\nHost: x\r\nA: \(String(repeating: "a", count: 1024))\r\n\r\n"
        #expect(try !self.compare(Array(request.utf8)))
    }
}
