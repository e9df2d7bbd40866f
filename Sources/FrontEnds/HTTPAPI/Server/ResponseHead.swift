import NIOCore
import Units

extension APIResponse {
    /// Encodes the status line and headers, with the final empty line. Without a length, the body is chunked or ends
    /// with the connection.
    /// - Parameters:
    ///   - common: the headers of all answers. An answer's own header with the same name takes precedence.
    ///   - room: the buffer has this much space left for the body.
    func encodedHead(
        contentLength: Int?, isChunked: Bool = true, closes: Bool, policy: String,
        common: [(name: String, value: String)], room: Int = 0
    ) -> ByteBuffer {
        var output = OutputBuffer(capacity: 384)
        if self.status == 200 {
            output.write("HTTP/1.1 200 OK\r\n")
        } else {
            output.write(text: "HTTP/1.1 \(self.status) \(reasonPhrase(self.status))\r\n")
        }
        var own: [String] = []
        self.eachHeader(defaultPolicy: policy) { constant, name, value in
            if !common.isEmpty { own.append(constant?.description ?? name) }
            if let constant { return output.write(header: constant, value) }
            output.write(text: name)
            output.write(": ")
            output.write(fieldValue: value)
            output.write("\r\n")
        }
        for header in common where !own.contains(where: { equalsIgnoringCase($0.utf8, header.name.utf8) }) {
            output.write(text: "\(header.name): ")
            output.write(fieldValue: header.value)
            output.write("\r\n")
        }
        output.write(HTTPDate.shared.line)
        if let contentLength {
            output.write("Content-Length: ")
            output.write(decimal: UInt64(contentLength))
            output.write("\r\n")
        } else if isChunked {
            output.write("Transfer-Encoding: chunked\r\n")
        }
        if closes {
            output.write("Connection: close\r\n")
        } else if !isChunked {
            // HTTP/1.0 closes the connection unless this header is present.
            output.write("Connection: keep-alive\r\n")
        }
        output.write("\r\n")
        return output.buffer(reserving: room)
    }
}

extension OutputBuffer {
    /// Writes the line of an HTTP header. The value must not contain line breaks.
    fileprivate mutating func write(header name: StaticString, _ value: String) {
        let count = name.utf8CodeUnitCount
        var value = value
        value.withUTF8 { value in
            let place = self.room(for: count + value.count + 4)
            place.initialize(from: name.utf8Start, count: count)
            place[count] = UInt8(ascii: ":")
            place[count + 1] = UInt8(ascii: " ")
            if let source = value.baseAddress { (place + count + 2).initialize(from: source, count: value.count) }
            place[count + value.count + 2] = UInt8(ascii: "\r")
            place[count + value.count + 3] = UInt8(ascii: "\n")
        }
    }

    /// Writes a value that may contain a client's data. Line breaks are replaced, because they would create further headers.
    fileprivate mutating func write(fieldValue value: String) {
        if value.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7F }) {
            self.write(text: value)
        } else {
            self.write(value.utf8.map { $0 < 0x20 || $0 == 0x7F ? 0x20 : $0 })
        }
    }
}

/// The phrases of RFC 9110 §15 in Go's wording.
func reasonPhrase(_ status: Int) -> String {
    switch status {
    case 200: "OK"
    case 301: "Moved Permanently"
    case 400: "Bad Request"
    case 401: "Unauthorized"
    case 403: "Forbidden"
    case 404: "Not Found"
    case 405: "Method Not Allowed"
    case 409: "Conflict"
    case 413: "Request Entity Too Large"
    case 415: "Unsupported Media Type"
    case 429: "Too Many Requests"
    case 500: "Internal Server Error"
    case 502: "Bad Gateway"
    case 503: "Service Unavailable"
    case 504: "Gateway Timeout"
    default: "Status"
    }
}
