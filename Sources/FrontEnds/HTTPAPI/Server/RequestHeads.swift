import Glibc
import NIOCore
import NIOHTTP1
import Units

/// Corrects requests that SwiftNIO's parser refuses but Consul accepts: non-ASCII bytes in the request line, as curl
/// sends them in a query; lines that end with a bare LF (RFC 9112 §2.2); and a repeated identical `Content-Length` (RFC
/// 9112 §6.3). It also removes `Upgrade`: a server may ignore that offer (RFC 9110 §7.8), but the parser reads nothing after it.
///
/// Only headers may be corrected, so this handler must know where each request begins. It never gives the parser bytes of
/// two requests at once, and the parser tells it what follows. Plain requests go past the parser, until it is needed for
/// the first time.
final class RequestHeads: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer

    /// What the next bytes of the connection are.
    private enum Expected {
        case head
        /// The rest of a body with a known length, in bytes.
        case body(Int)
        case chunks
        /// The parser has not told. It refuses what it has got, or it reads no further request.
        case unknown
    }

    private var expected = Expected.head
    /// True once the parser has got bytes whose place in a request was unknown. Nothing is corrected after that.
    private var isOutOfStep = false
    /// Headers that are not complete yet.
    private var held: ByteBuffer?
    private var scan = HeadScan()
    /// The maximum length. For longer headers, the parser reports the error.
    private let longest: Int

    /// Takes the plain requests. Nil once any bytes have gone another way.
    var takePlain: ((PlainRequest) -> Void)?

    init(longest: Int) { self.longest = longest }

    func parserHasRead(_ head: HTTPRequestHead) {
        self.expected = head.headers.contains(name: "transfer-encoding") ? .chunks : .body(head.contentLength ?? 0)
    }

    func parserHasEndedRequest() { self.expected = .head }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var rest = self.unwrapInboundIn(data)
        while let take = self.takePlain, let request = PlainRequest(from: &rest, longest: self.longest) {
            take(request)
            if rest.readableBytes == 0 { return }
        }
        self.takePlain = nil
        if var held = self.held {
            // With a second reference to the buffer, the append would copy it. Then headers that arrive byte by byte
            // would take quadratic time.
            self.held = nil
            held.writeBuffer(&rest)
            rest = held
        }
        while rest.readableBytes > 0 {
            guard let piece = self.nextPiece(&rest) else {
                self.held = rest
                return
            }
            context.fireChannelRead(self.wrapInboundOut(piece))
        }
    }

    /// Takes the next bytes for the parser. Nil while headers are incomplete.
    private func nextPiece(_ rest: inout ByteBuffer) -> ByteBuffer? {
        switch self.isOutOfStep ? .unknown : self.expected {
        case .head:
            if let end = rest.withUnsafeReadableBytes({ self.scan.end(in: $0) }) {
                let isClean = self.scan.isClean
                self.scan = HeadScan()
                self.expected = .unknown
                return rest.readSlice(length: end).map { isClean ? $0 : Self.tidied($0) }
            }
            if rest.readableBytes < self.longest, Self.mayBeRequest(rest) { return nil }
        case .body(let left) where left > 0:
            let count = min(left, rest.readableBytes)
            self.expected = .body(left - count)
            return rest.readSlice(length: count)
        case .chunks: return rest.readSlice(length: rest.withUnsafeReadableBytes(Self.possibleEndOfChunks))
        case .body, .unknown: break
        }
        self.isOutOfStep = true
        return rest.readSlice(length: rest.readableBytes)
    }

    /// The first position at which a chunked body may end, which it does with an empty line. A line break in the first two
    /// bytes may belong to one that began in the previous piece.
    private static func possibleEndOfChunks(_ bytes: UnsafeRawBufferPointer) -> Int {
        let feed = UInt8(ascii: "\n")
        var place = 0
        while let base = bytes.baseAddress, let found = memchr(base + place, Int32(feed), bytes.count - place) {
            let end = UnsafeRawPointer(found) - base
            if end - place < 2 { return end + 1 }
            place = end + 1
        }
        return bytes.count
    }

    /// Incomplete headers are passed to the parser, which refuses them.
    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .inputClosed? = event as? ChannelEvent, let held = self.held {
            self.held = nil
            context.fireChannelRead(self.wrapInboundOut(held))
        }
        context.fireUserInboundEventTriggered(event)
    }

    /// Methods consist of letters. Anything else, such as a TLS handshake, is passed on and refused immediately.
    private static func mayBeRequest(_ bytes: ByteBuffer) -> Bool {
        let first = bytes.readableBytesView.first { $0 != UInt8(ascii: "\r") && $0 != UInt8(ascii: "\n") }
        return first.map { (UInt8(ascii: "a")...UInt8(ascii: "z")).contains($0 | 0x20) } ?? true
    }

    private static func tidied(_ head: ByteBuffer) -> ByteBuffer {
        var tidy = ByteBuffer()
        tidy.reserveCapacity(head.readableBytes + 64)
        var length: ArraySlice<UInt8>?
        var isFirst = true
        for var line in Array(head.readableBytesView).split(
            separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false
        )
        .dropLast() {
            if line.last == UInt8(ascii: "\r") { line.removeLast() }
            if !isFirst, HeadScan.isUpgrade(line) { continue }
            if let value = HeadScan.contentLength(line) {
                if value == length { continue }
                length = value
            }
            if isFirst {
                for byte in line {
                    if byte < 0x80 {
                        tidy.writeInteger(byte)
                    } else {
                        tidy.writeString("%" + String(byte, radix: 16, uppercase: true))
                    }
                }
            } else {
                tidy.writeBytes(line)
            }
            if !line.isEmpty { isFirst = false }
            tidy.writeStaticString("\r\n")
        }
        return tidy
    }
}

/// Searches for the end of the headers, continuing where the last search stopped, and detects whether a correction is needed.
private struct HeadScan {
    private(set) var isClean = true
    private var place = 0
    private var lines = 0
    private var lengths = 0

    /// The position after the headers, or nil while they are not complete.
    mutating func end(in bytes: UnsafeRawBufferPointer) -> Int? {
        while let base = bytes.baseAddress,
            let found = memchr(base + self.place, Int32(UInt8(ascii: "\n")), bytes.count - self.place)
        {
            let feed = UnsafeRawPointer(found) - base
            let hasReturn = feed > self.place && bytes[feed - 1] == UInt8(ascii: "\r")
            let line = bytes[self.place..<(hasReturn ? feed - 1 : feed)]
            self.place = feed + 1
            if !hasReturn { self.isClean = false }
            if line.isEmpty {
                // Empty lines before a request are allowed (RFC 9112 §2.2).
                if self.lines > 0 { return self.place }
                continue
            }
            if self.lines == 0, line.contains(where: { $0 >= 0x80 }) { self.isClean = false }
            if Self.isUpgrade(line) { self.isClean = false }
            self.lines += 1
            if Self.contentLength(line) != nil {
                self.lengths += 1
                if self.lengths > 1 { self.isClean = false }
            }
        }
        return nil
    }

    static func isUpgrade(_ line: some Collection<UInt8>) -> Bool {
        line.first.map(lowered) == UInt8(ascii: "u") && line.lazy.map(lowered).starts(with: "upgrade:".utf8)
    }

    /// The value of a `Content-Length` line, or nil for any other line.
    static func contentLength<Line: RandomAccessCollection<UInt8>>(_ line: Line) -> Line.SubSequence? {
        let name: StaticString = "content-length:"
        guard line.count > name.utf8CodeUnitCount else { return nil }
        // Most headers differ in the first letter, and `Connection` in the fourth.
        var place = line.startIndex
        for position in 0..<name.utf8CodeUnitCount {
            if lowered(line[place]) != name.utf8Start[position] { return nil }
            line.formIndex(after: &place)
        }
        let isBlank: (UInt8) -> Bool = { $0 == UInt8(ascii: " ") || $0 == UInt8(ascii: "\t") }
        var value = line[place...].drop(while: isBlank)
        while let last = value.last, isBlank(last) { value = value.dropLast() }
        return value
    }
}
