import HTTPAPI
import NIOCore
import NIOHTTP1
import Protocol
import Units

/// A request as a client sends it: the bytes of HTTP/1.1 (RFC 9112).
struct HTTPRequestText {
    var method: String
    var target: String
    var headers: [(name: String, value: String)] = []
    var body: [UInt8] = []

    init(_ method: String, _ target: String, body: String = "") {
        self.method = method
        self.target = target
        self.body = Array(body.utf8)
    }

    var bytes: [UInt8] {
        var text = "\(self.method) \(self.target) HTTP/1.1\r\nHost: serai\r\n"
        for header in self.headers { text += "\(header.name): \(header.value)\r\n" }
        return Array("\(text)Content-Length: \(self.body.count)\r\n\r\n".utf8) + self.body
    }

    /// Parses the bytes, as the HTTP library does for a real server. Nil if they are not a valid request.
    static func parse(_ bytes: [UInt8]) -> (head: HTTPRequestHead, body: ByteBuffer)? {
        guard let lines = HTTPLines(bytes) else { return nil }
        let words = lines.first.split(separator: " ")
        guard words.count == 3 else { return nil }
        let head = HTTPRequestHead(
            version: .http1_1, method: HTTPMethod(rawValue: String(words[0])), uri: String(words[1]),
            headers: HTTPHeaders(lines.headers))
        return (head, ByteBuffer(bytes: lines.body))
    }
}

/// An answer as a client reads it.
struct HTTPAnswer {
    var status: Int
    /// The headers, by name in lower case.
    var headers: [String: String] = [:]
    var body: [UInt8]

    /// Nil if the bytes are not a complete answer.
    init?(_ bytes: [UInt8]) {
        guard let lines = HTTPLines(bytes) else { return nil }
        let words = lines.first.split(separator: " ")
        guard words.count >= 3, words[0] == "HTTP/1.1", let status = Int(words[1]) else { return nil }
        self.status = status
        self.body = Array(lines.body)
        for (name, value) in lines.headers { self.headers[name.lowercased()] = value }
        guard self.headers["content-length"] == "\(self.body.count)" else { return nil }
    }

    var text: String { String(decoding: self.body, as: UTF8.self) }
    var json: JSONValue? { try? JSONValue.parse(self.body) }
    /// `X-Consul-Index`. Nil if there is none.
    var index: UInt64? { self.headers["x-consul-index"].flatMap { UInt64($0) } }
    var modifyIndex: UInt64? { self.headers["x-consul-modifyindex"].flatMap { UInt64($0) } }

    /// True if the request was certainly not carried out and will not be. This follows only the rules that clients may
    /// rely on. Any other refused request may have been carried out.
    var isCertainlyNotDone: Bool {
        switch self.status {
        case 400, 404, 413, 429: true
        case 500, 503: ["No cluster leader", "rate limit"].contains { self.text.contains($0) }
        default: false
        }
    }

    /// True for a write that was retried so late that its result is no longer stored.
    var isForgotten: Bool {
        var failure = LogFailure()
        failure.kind = .failureResultForgotten
        return self.text.hasPrefix(APIError(failure).text)
    }
}

/// The first line, the headers and the body.
private struct HTTPLines {
    var first: Substring
    var headers: [(String, String)] = []
    var body: ArraySlice<UInt8>

    init?(_ bytes: [UInt8]) {
        var end: Int?
        for position in bytes.indices.dropLast(3) where bytes[position] == 13 && bytes[position + 2] == 13 {
            end = position
            break
        }
        guard let end else { return nil }
        let lines = String(decoding: bytes[..<end], as: UTF8.self).split(separator: "\r\n")
        guard let first = lines.first else { return nil }
        self.first = first
        for line in lines.dropFirst() {
            guard let colon = line.firstIndex(of: ":") else { return nil }
            self.headers.append((String(line[..<colon]), String(line[line.index(colon, offsetBy: 2)...])))
        }
        self.body = bytes[(end + 4)...]
    }
}

extension JSONValue {
    subscript(name: String) -> JSONValue? {
        guard case .object(let fields) = self else { return nil }
        return fields.first { $0.name == name }?.value
    }

    var elements: [JSONValue]? { if case .array(let elements) = self { elements } else { nil } }
    var text: String? { if case .string(let text) = self { text } else { nil } }
    var number: UInt64? { if case .number(let text) = self { UInt64(text) } else { nil } }
}
