import NIOCore
import NIOHTTP1
import Units

/// A request that has arrived in one piece and is written as nearly all programs write it. Reading it here takes a quarter of
/// the time that SwiftNIO's parser takes.
///
/// This refuses nothing. It reads only requests that the parser reads in the same way, and leaves all others to it: other
/// versions of HTTP, chunks, upgrades, the last request of a connection, and all unusual characters and spacing.
public struct PlainRequest {
    public var head: HTTPRequestHead
    public var body: ByteBuffer

    private static let headersMax = 64

    /// Removes the request from the beginning of `buffer`. Nil if there is no plain one; then `buffer` is unchanged.
    /// - Parameter longest: the limit for the request line and the headers together, in bytes.
    public init?(from buffer: inout ByteBuffer, longest: Int) {
        let found = buffer.withUnsafeReadableBytes { bytes in
            var scanner = Scanner(bytes: UnsafeRawBufferPointer(rebasing: bytes.prefix(longest)))
            return Self.read(&scanner)
        }
        guard let (head, headBytes, bodyBytes) = found,
            let body = buffer.getSlice(at: buffer.readerIndex + headBytes, length: bodyBytes)
        else { return nil }
        buffer.moveReaderIndex(forwardBy: headBytes + bodyBytes)
        self.head = head
        // A slice would keep the socket's buffer from being used again.
        self.body = bodyBytes == 0 ? ByteBuffer() : body
    }

    private static func read(_ scanner: inout Scanner) -> (head: HTTPRequestHead, headBytes: Int, bodyBytes: Int)? {
        let method: HTTPMethod? =
            scanner.skip("GET ")
            ? .GET
            : scanner.skip("PUT ") ? .PUT : scanner.skip("DELETE ") ? .DELETE : scanner.skip("POST ") ? .POST : nil
        let target = scanner.read { $0 > 0x20 && $0 < 0x7F && $0 != UInt8(ascii: "#") }
        guard let method, target.first == UInt8(ascii: "/"), scanner.skip(" HTTP/1.1\r\n") else { return nil }
        var headers: [(String, String)] = []
        headers.reserveCapacity(6)
        var (length, hasConnection): (Int?, Bool) = (nil, false)
        while !scanner.skip("\r\n") {
            let name = scanner.read(while: Self.mayStandInName)
            guard !name.isEmpty, headers.count < Self.headersMax, scanner.skip(": ") else { return nil }
            let value = scanner.read { $0 >= 0x20 && $0 < 0x7F }
            guard !value.isEmpty, value.first != 0x20, value.last != 0x20, scanner.skip("\r\n") else { return nil }
            if name.spells("content-length") {
                guard length == nil, let number = Self.number(value) else { return nil }
                length = number
            } else if name.spells("connection") {
                // SwiftNIO closes the connection if the header is repeated.
                guard !hasConnection, value.spells("keep-alive") else { return nil }
                hasConnection = true
            } else if Self.changesConnection(name) {
                return nil
            }
            headers.append((name.text, value.text))
        }
        let head = HTTPRequestHead(version: .http1_1, method: method, uri: target.text, headers: HTTPHeaders(headers))
        return (head, scanner.position, length ?? 0)
    }

    @inline(__always)
    private static func mayStandInName(_ byte: UInt8) -> Bool {
        (byte | 0x20) &- UInt8(ascii: "a") < 26 || byte &- UInt8(ascii: "0") < 10 || byte == UInt8(ascii: "-")
    }

    /// True for headers that change how the body or further requests are read.
    private static func changesConnection(_ name: UnsafeRawBufferPointer) -> Bool {
        name.spells("transfer-encoding") || name.spells("upgrade") || name.spells("expect")
            || name.spells("proxy-connection")
    }

    private static func number(_ digits: UnsafeRawBufferPointer) -> Int? {
        guard digits.count <= 9, digits.allSatisfy({ $0 &- UInt8(ascii: "0") < 10 }) else { return nil }
        return digits.reduce(0) { $0 * 10 + Int($1 - UInt8(ascii: "0")) }
    }
}

private struct Scanner {
    let bytes: UnsafeRawBufferPointer
    var position = 0

    /// Returns false and stays where it is if other bytes follow.
    @inline(__always)
    mutating func skip(_ text: StaticString) -> Bool {
        let count = text.utf8CodeUnitCount
        guard self.bytes.count - self.position >= count else { return false }
        for offset in 0..<count where self.bytes[self.position + offset] != text.utf8Start[offset] { return false }
        self.position += count
        return true
    }

    @inline(__always)
    mutating func read(while fits: (UInt8) -> Bool) -> UnsafeRawBufferPointer {
        var end = self.position
        while end < self.bytes.count, fits(self.bytes[end]) { end += 1 }
        defer { self.position = end }
        return UnsafeRawBufferPointer(rebasing: self.bytes[self.position..<end])
    }
}

extension UnsafeRawBufferPointer {
    fileprivate var text: String { self.withMemoryRebound(to: UInt8.self) { String(decoding: $0, as: UTF8.self) } }

    /// Compares without regard to case.
    @inline(__always)
    fileprivate func spells(_ lowercase: StaticString) -> Bool {
        self.count == lowercase.utf8CodeUnitCount
            && self.indices.allSatisfy { lowered(self[$0]) == lowercase.utf8Start[$0] }
    }
}
