/// The status of a response. Two values are equal when their codes are equal; the reason text does not count.
public struct WebStatus: Sendable, Equatable {
    /// Three digits, 200 or more.
    public var code: Int
    /// Code and reason as the server sent them: `200 OK`, or only `200`.
    public var text: String

    public static let ok = WebStatus(code: 200, text: "200 OK")

    public static func == (one: WebStatus, other: WebStatus) -> Bool { one.code == other.code }
}

public struct ReplyHead: Sendable, Equatable {
    public var status: WebStatus
    public var headers = HeaderFields()
}

/// The limits for a response, except for its body.
public struct ReplyLimits: Sendable {
    /// The total size in bytes of all lines outside of the body: interim responses, header and trailer.
    public var headBytes = 256 * 1024
    public var fields = 1000
    /// The size of a chunk's first line with its extensions, in bytes.
    public var chunkLine = 4096
    /// The number of 1xx responses before the final one.
    public var interim = 5

    public init() {}
}

/// Reads one HTTP/1 response from the pieces in which it arrives (RFC 9112). It tolerates the same mistakes of simple
/// servers as Go's client, curl and browsers, because the status matters most:
///
/// - A line may end with LF only, and the reason may be missing.
/// - A field may continue on the next line (§5.2), contain bytes that are not UTF-8, and have blanks around its name.
/// - The same Content-Length may occur twice. Transfer-Encoding takes precedence over it, but has no meaning in HTTP/1.0.
/// - Without either field, the body ends with the connection.
/// - Bytes after the end are ignored.
///
/// NIOHTTP1 2.101 can't be made lenient. It refused 7 of 9 sample responses that this reads, among them those with LF only,
/// with a continued field, and with Content-Length twice.
///
/// The time is proportional to the number of bytes. The limits bound the memory: the body is passed on and never stored.
public struct ReplyReader: Sendable {
    public enum Event<Bytes> {
        case head(ReplyHead)
        /// Never empty.
        case body(Bytes)
        /// The last event.
        case end
    }

    private enum State {
        case status
        case fields
        case counted(Int)
        case untilClose
        case chunkLine
        case chunk(Int)
        case chunkEnd
        case trailer
        /// Everything has been read; only `.end` has not been returned yet.
        case complete
        case over
    }

    struct Version: Equatable {
        var major: UInt8
        var minor: UInt8
        var knowsChunks: Bool { self.major > 1 || self.major == 1 && self.minor > 0 }
    }

    private var state = State.status
    private var head = ReplyHead(status: .ok)
    private var version = Version(major: 1, minor: 1)
    /// The beginning of an incomplete line.
    private var line: [UInt8] = []
    private var isTouched = false
    private var headBytes = 0
    private var interim = 0
    private let isHead: Bool
    private let limits: ReplyLimits

    /// - Parameter method: the method of the request. A response to HEAD has no body, whatever its header says.
    public init(answering method: String, limits: ReplyLimits = ReplyLimits()) {
        self.isHead = method == "HEAD"
        self.limits = limits
    }

    /// Returns the next event and removes its bytes from the front of `input`. Nil when all of `input` was consumed and
    /// more is needed, or when the response is complete.
    public mutating func next<Bytes: Collection>(
        _ input: inout Bytes
    ) throws(WebError) -> Event<Bytes>? where Bytes.Element == UInt8, Bytes.SubSequence == Bytes {
        if !input.isEmpty { self.isTouched = true }
        while true {
            switch self.state {
            case .status:
                guard try self.takeLine(&input, limit: self.limits.headBytes - self.headBytes) else { return nil }
                (self.head, self.version) = try StatusLine.read(self.takenLine())
                self.state = .fields
            case .fields:
                guard try self.takeLine(&input, limit: self.limits.headBytes - self.headBytes) else { return nil }
                if let whole = try self.readField(self.takenLine()) { return .head(whole) }
            case .counted(let rest):
                guard let piece = Self.take(rest, of: &input) else { return nil }
                self.state = piece.count == rest ? .complete : .counted(rest - piece.count)
                return .body(piece)
            case .untilClose:
                return Self.take(.max, of: &input).map { .body($0) }
            case .chunkLine:
                guard try self.takeLine(&input, limit: self.limits.chunkLine) else { return nil }
                let size = try BodyFraming.chunkSize(self.takenLine())
                self.state = size == 0 ? .trailer : .chunk(size)
            case .chunk(let rest):
                guard let piece = Self.take(rest, of: &input) else { return nil }
                self.state = piece.count == rest ? .chunkEnd : .chunk(rest - piece.count)
                return .body(piece)
            case .chunkEnd:
                guard try self.takeLine(&input, limit: self.limits.chunkLine) else { return nil }
                guard self.takenLine().allSatisfy(\.isBlank) else { throw .malformed("malformed chunked encoding") }
                self.state = .chunkLine
            case .trailer:
                guard try self.takeLine(&input, limit: self.limits.headBytes - self.headBytes) else { return nil }
                if self.takenLine().isEmpty { self.state = .complete }
            case .complete:
                self.state = .over
                return .end
            case .over:
                input = input[input.endIndex...]
                return nil
            }
        }
    }

    /// Call it when the connection has ended. Throws if the response is incomplete.
    public mutating func finish() throws(WebError) {
        defer { self.state = .over }
        switch self.state {
        case .untilClose, .complete, .over: return
        // The last chunk has arrived. Many servers omit the empty line after it.
        case .trailer: return
        case .status where !self.isTouched: throw .unanswered
        case .status, .fields, .counted, .chunkLine, .chunk, .chunkEnd: throw .cutOff
        }
    }

    // MARK: - The header

    /// Returns the header when this line completes the header of the final response.
    private mutating func readField(_ line: [UInt8]) throws(WebError) -> ReplyHead? {
        if line.isEmpty { return try self.begin() }
        try FieldLine.read(line, into: &self.head.headers)
        if self.head.headers.all.count > self.limits.fields {
            throw .malformed("the response's header has more than \(self.limits.fields) fields")
        }
        return nil
    }

    /// - Returns: nil for an interim response, because another response follows. 101 would end HTTP, but no request
    ///   asks for it.
    private mutating func begin() throws(WebError) -> ReplyHead? {
        let head = self.head
        self.head.headers = HeaderFields()
        if (100..<200).contains(head.status.code), head.status.code != 101 {
            self.interim += 1
            if self.interim > self.limits.interim { throw .malformed("too many 1xx informational responses") }
            self.state = .status
            return nil
        }
        let framing = try BodyFraming(head.headers, self.version)
        let isBodiless = self.isHead || [101, 204, 304].contains(head.status.code)
        self.state =
            switch framing {
            case _ where isBodiless: .complete
            case .counted(let count): count == 0 ? .complete : .counted(count)
            case .chunked: .chunkLine
            case .untilClose: .untilClose
            }
        return head
    }

    // MARK: - Bytes

    /// Removes up to `count` bytes from the front; nil when there are none.
    private static func take<Bytes: Collection>(
        _ count: Int, of input: inout Bytes
    ) -> Bytes? where Bytes.SubSequence == Bytes {
        if input.isEmpty { return nil }
        let piece = input.prefix(count)
        input = input[piece.endIndex...]
        return piece
    }

    /// Moves bytes to `line` up to and including the next LF. Returns false when there is no LF yet.
    private mutating func takeLine<Bytes: Collection>(
        _ input: inout Bytes, limit: Int
    ) throws(WebError) -> Bool where Bytes.Element == UInt8, Bytes.SubSequence == Bytes {
        let end = input.firstIndex(of: 0x0A).map { input.index(after: $0) } ?? input.endIndex
        let piece = input[..<end]
        guard self.line.count + piece.count <= limit else {
            throw .malformed(
                self.isInBody ? "header line too long" : "the response's header exceeds \(self.limits.headBytes) bytes")
        }
        self.line.append(contentsOf: piece)
        input = input[end...]
        return self.line.last == 0x0A
    }

    /// The line without its end, which is LF, CRLF, or a combination that software sometimes writes by mistake.
    private mutating func takenLine() -> [UInt8] {
        if !self.isInBody { self.headBytes += self.line.count }
        var line = self.line
        self.line = []
        while let last = line.last, last == 0x0A || last == 0x0D { line.removeLast() }
        return line
    }

    private var isInBody: Bool {
        switch self.state {
        case .chunkLine, .chunkEnd: true
        case .status, .fields, .counted, .untilClose, .chunk, .trailer, .complete, .over: false
        }
    }
}
