/// The status line, for example `HTTP/1.1 200 OK`.
enum StatusLine {
    static func read(_ line: [UInt8]) throws(WebError) -> (ReplyHead, ReplyReader.Version) {
        guard let space = line.firstIndex(of: 0x20) else { throw .malformed("malformed HTTP response " + quoted(line)) }
        let version = line[..<space]
        let status = line[space...].drop { $0 == 0x20 }
        let code = status.prefix { $0 != 0x20 }
        guard let number = decimal(code), code.count == 3, number >= 100 else {
            throw .malformed("malformed HTTP status code " + quoted(code))
        }
        let bytes = Array(version)
        guard bytes.count == 8, bytes.starts(with: "HTTP/".utf8), bytes[6] == 0x2E, let major = decimal(bytes[5...5]),
            let minor = decimal(bytes[7...7])
        else { throw .malformed("malformed HTTP version " + quoted(version)) }
        let head = ReplyHead(status: WebStatus(code: number, text: text(status)))
        return (head, ReplyReader.Version(major: UInt8(major), minor: UInt8(minor)))
    }
}

/// A line `Name: value`, or the continuation of the previous field.
enum FieldLine {
    static func read(_ line: [UInt8], into headers: inout HeaderFields) throws(WebError) {
        if let first = line.first, first.isBlank {
            if headers.all.isEmpty { throw .malformed("malformed MIME header initial line: " + quoted(line)) }
            return headers.continueLast(text(line[...].trimmed))
        }
        guard let colon = line.firstIndex(of: 0x3A) else {
            throw .malformed("malformed MIME header line: " + quoted(line))
        }
        let name = line[..<colon].trimmed
        // Ignore a field without a name. Any other name will do, as in Consul's checks.
        if name.isEmpty { return }
        headers.add(name: text(name), value: text(line[(colon + 1)...].trimmed))
    }
}

/// How the end of the body is determined (RFC 9112 §6.3).
enum BodyFraming: Equatable {
    case counted(Int)
    case chunked
    case untilClose

    init(_ headers: HeaderFields, _ version: ReplyReader.Version) throws(WebError) {
        let encodings = version.knowsChunks ? headers["Transfer-Encoding"] : []
        if encodings.count > 1 {
            throw .malformed("too many transfer encodings: " + quoted(encodings.joined(separator: ", ")))
        }
        switch encodings.first?.lowercased() {
        case nil, "identity": break
        case "chunked":
            self = .chunked
            return
        default: throw .malformed("unsupported transfer encoding: " + quoted(encodings[0]))
        }
        self = try Self.length(headers).map { .counted($0) } ?? .untilClose
    }

    /// A proxy may have merged several values into one field.
    private static func length(_ headers: HeaderFields) throws(WebError) -> Int? {
        let fields = headers["Content-Length"].filter { !$0.isEmpty }
        var length: Int?
        for field in fields {
            for part in field.utf8.split(separator: 0x2C, omittingEmptySubsequences: false) {
                let digits = Array(part).filter { !$0.isBlank }
                guard let count = decimal(digits) else { throw .malformed("bad Content-Length " + quoted(field)) }
                if let length, length != count {
                    let all = fields.map { quoted($0) }.joined(separator: " ")
                    throw .malformed("http: message cannot contain multiple Content-Length headers; got [\(all)]")
                }
                length = count
            }
        }
        return length
    }

    /// - Parameter line: hexadecimal digits, optionally followed by a semicolon and extensions, which are ignored.
    static func chunkSize(_ line: [UInt8]) throws(WebError) -> Int {
        let digits = line.prefix { $0 != 0x3B }.trimmed
        if digits.isEmpty { throw .malformed("empty hex number for chunk length") }
        var size = 0
        for byte in digits {
            let digit: UInt8
            switch byte {
            case 0x30...0x39: digit = byte - 0x30
            case 0x41...0x46: digit = byte - 0x41 + 10
            case 0x61...0x66: digit = byte - 0x61 + 10
            default: throw .malformed("invalid byte in chunk length")
            }
            guard size <= Int.max >> 4 else { throw .malformed("http chunk length too large") }
            size = size << 4 | Int(digit)
        }
        return size
    }
}

extension ArraySlice<UInt8> {
    fileprivate var trimmed: Self {
        var rest = self.drop { $0.isBlank }
        while let last = rest.last, last.isBlank { rest.removeLast() }
        return rest
    }
}

/// Accepts only digits; nil for any other text and for numbers that are too large.
func decimal(_ digits: some Collection<UInt8>) -> Int? {
    if digits.isEmpty { return nil }
    var number = 0
    for byte in digits {
        guard (0x30...0x39).contains(byte) else { return nil }
        let (tens, isOver) = number.multipliedReportingOverflow(by: 10)
        let (sum, isAbove) = tens.addingReportingOverflow(Int(byte - 0x30))
        if isOver || isAbove { return nil }
        number = sum
    }
    return number
}

/// Decodes UTF-8, or Latin-1 if the bytes are not valid UTF-8. Old servers write headers in Latin-1.
func text(_ bytes: some Collection<UInt8>) -> String {
    if let text = String(validating: bytes, as: UTF8.self) { return text }
    var text = ""
    for byte in bytes { text.unicodeScalars.append(Unicode.Scalar(byte)) }
    return text
}
