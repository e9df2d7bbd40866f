import CZlib
import NIOCore
import NIOPosix
import Units

/// Compresses answers for clients that accept gzip (RFC 9110 §8.4.1.3). Like Consul, it compresses answers of any size
/// and type, except streams. Unchecked: only one thread uses each encoder.
package final class GzipEncoder: @unchecked Sendable {
    /// zlib needs 268 KB for an answer. Each thread allocates this once.
    private static let ofThread = ThreadSpecificVariable<GzipEncoder>()
    /// The fastest level, because an answer is read only once and usually over a short distance.
    private static let level: Int32 = 1

    private let stream: UnsafeMutablePointer<z_stream>

    private init?(level: Int32) {
        self.stream = .allocate(capacity: 1)
        self.stream.initialize(to: z_stream())
        if czlib_gzip_init(self.stream, level) != Z_OK {
            self.stream.deallocate()
            return nil
        }
    }

    deinit {
        deflateEnd(self.stream)
        self.stream.deallocate()
    }

    /// Nil when out of memory.
    static func encode(_ body: ByteBuffer) -> ByteBuffer? {
        if let encoder = self.ofThread.currentValue { return encoder.encode(body) }
        guard let encoder = GzipEncoder(level: Self.level) else { return nil }
        self.ofThread.currentValue = encoder
        return encoder.encode(body)
    }

    /// As small as possible, for what is compressed once and read often. Nil when out of memory.
    package static func pack(_ body: ByteBuffer) -> ByteBuffer? { GzipEncoder(level: 9)?.encode(body) }

    private func encode(_ body: ByteBuffer) -> ByteBuffer? {
        guard let size = UInt32(exactly: body.readableBytes), deflateReset(self.stream) == Z_OK else { return nil }
        var output = ByteBuffer()
        var isWhole = false
        output.writeWithUnsafeMutableBytes(minimumWritableBytes: Int(deflateBound(self.stream, UInt(size)))) { target in
            body.withUnsafeReadableBytes { source in
                // zlib only reads from this pointer, although its type allows writing.
                self.stream.pointee.next_in = UnsafeMutablePointer(
                    mutating: source.assumingMemoryBound(to: UInt8.self).baseAddress)
                self.stream.pointee.avail_in = size
                self.stream.pointee.next_out = target.assumingMemoryBound(to: UInt8.self).baseAddress
                let room = UInt32(clamping: target.count)
                self.stream.pointee.avail_out = room
                isWhole = deflate(self.stream, Z_FINISH) == Z_STREAM_END
                return Int(room - self.stream.pointee.avail_out)
            }
        }
        return isWhole ? output : nil
    }
}

/// True if `Accept-Encoding` contains gzip with a weight above zero (RFC 9110 §12.5.3). Like for Consul, `*` is not enough.
func gzipIsAccepted(_ header: String) -> Bool {
    // Most clients send one of the simple forms.
    if header == "gzip" { return true }
    if !header.utf8.contains(where: { lowered($0) == UInt8(ascii: "g") }) { return false }
    return acceptsGzip(among: header)
}

private func acceptsGzip(among header: String) -> Bool {
    header.split(separator: ",").contains { element in
        let parts = element.split(separator: ";", omittingEmptySubsequences: false).map { $0.trimmingSpaces }
        guard let coding = parts.first, equalsIgnoringCase(coding.utf8, "gzip".utf8) else { return false }
        return parts.dropFirst().allSatisfy { parameter in
            !parameter.lowercased().hasPrefix("q=") || Double(parameter.dropFirst(2)).map { $0 > 0 } ?? false
        }
    }
}

extension Substring {
    package var trimmingSpaces: Substring {
        let isSpace: (Character) -> Bool = { $0 == " " || $0 == "\t" }
        guard let first = self.firstIndex(where: { !isSpace($0) }), let last = self.lastIndex(where: { !isSpace($0) })
        else { return "" }
        return self[first...last]
    }
}

extension APIResponse {
    /// Up to this size in bytes, compression takes less time than a switch to another thread and back. Larger answers
    /// must not be compressed on an event loop.
    private static let compressedOnLoopMax = 16_384

    /// True if `compressed` may be used on an event loop.
    var isQuicklyCompressed: Bool {
        self.body.readableBytes <= Self.compressedOnLoopMax || self.cached?.isCompressed ?? false
    }

    /// The same answer with its body compressed by gzip.
    var compressed: APIResponse {
        guard self.stream == nil, !self.isArchive, self.body.readableBytes > 0,
            let body = self.cached?.compressed ?? GzipEncoder.encode(self.body)
        else {
            return self
        }
        var response = self
        response.body = body
        response.cached = nil
        response.headers.append(("Content-Encoding", "gzip"))
        return response
    }

    /// True for gzip files.
    private var isArchive: Bool { self.content == .gzip || self.content == .forwarded("application/x-gzip") }
}
