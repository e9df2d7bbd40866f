import CZlib
import NIOCore
import NIOPosix

/// Compresses a stream in pieces (RFC 1952). Unchecked: a writer has one owner, which never makes two calls at once.
public final class GzipWriter: @unchecked Sendable {
    /// zlib needs 268 KB for a stream. Each thread that compresses whole bodies allocates this once.
    private static let ofThread: ThreadSpecificVariable<GzipWriter> = ThreadSpecificVariable()

    private let stream: UnsafeMutablePointer<z_stream>

    /// Nil when out of memory.
    /// - Parameter level: from 1, the fastest, to 9, the smallest.
    public init?(level: Int32 = 1) {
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

    /// Compresses as fast as possible, for data that is read once. Nil when out of memory.
    public static func compress(_ body: ByteBuffer) -> ByteBuffer? {
        if self.ofThread.currentValue == nil { self.ofThread.currentValue = GzipWriter() }
        return self.ofThread.currentValue?.whole(body)
    }

    /// Compresses as much as possible, for data that is read often. Nil when out of memory.
    public static func pack(_ body: ByteBuffer) -> ByteBuffer? { GzipWriter(level: 9)?.whole(body) }

    private func whole(_ body: ByteBuffer) -> ByteBuffer? {
        guard body.readableBytes < 1 << 31, deflateReset(self.stream) == Z_OK else { return nil }
        let room: Int = Int(deflateBound(self.stream, UInt(body.readableBytes))) + 1
        return body.withUnsafeReadableBytes { self.write($0, isLast: true, room: room) }
    }

    /// Returns the output that is ready, which is often empty. With `isLast`, returns the complete rest.
    public func write(_ bytes: [UInt8], isLast: Bool = false) -> ByteBuffer {
        bytes.withUnsafeBytes { self.write($0, isLast: isLast, room: 65_536) }
    }

    private func write(_ source: UnsafeRawBufferPointer, isLast: Bool, room: Int) -> ByteBuffer {
        var output: ByteBuffer = .init()
        // zlib only reads from this pointer, although its type allows writing.
        self.stream.pointee.next_in = UnsafeMutablePointer(
            mutating: source.assumingMemoryBound(to: UInt8.self).baseAddress)
        self.stream.pointee.avail_in = UInt32(source.count)
        repeat {
            output.writeWithUnsafeMutableBytes(minimumWritableBytes: room) { target in
                let size: UInt32 = .init(clamping: target.count)
                self.stream.pointee.next_out = target.assumingMemoryBound(to: UInt8.self).baseAddress
                self.stream.pointee.avail_out = size
                deflate(self.stream, isLast ? Z_FINISH : Z_NO_FLUSH)
                return Int(size - self.stream.pointee.avail_out)
            }
        } while self.stream.pointee.avail_out == 0
        return output
    }
}

/// Decompresses at most `pieceMax` bytes at a time, whatever the compression ratio is.
/// `@unchecked Sendable`: a reader has one owner, which may move between threads but never makes two calls at once.
public final class GzipReader: @unchecked Sendable {
    public struct Damaged: Error {}

    public static let pieceMax = 256 * 1024

    private let stream: UnsafeMutablePointer<z_stream>
    private var input: [UInt8] = []
    private var offset = 0
    public private(set) var isAtEnd = false

    public init?() {
        self.stream = .allocate(capacity: 1)
        self.stream.initialize(to: z_stream())
        if czlib_gunzip_init(self.stream) != Z_OK {
            self.stream.deallocate()
            return nil
        }
    }

    deinit {
        inflateEnd(self.stream)
        self.stream.deallocate()
    }

    /// Call this when `next` has returned nil.
    public func feed(_ bytes: [UInt8]) { (self.input, self.offset) = (bytes, 0) }

    /// The input after the end of the gzip stream. It is empty, or it begins the next of several concatenated gzip
    /// files.
    public var rest: [UInt8] { Array(self.input[self.offset...]) }

    /// Nil when more input is needed.
    public func next() throws(Damaged) -> [UInt8]? {
        if self.isAtEnd { return nil }
        var result = Z_OK
        let piece = [UInt8](unsafeUninitializedCapacity: Self.pieceMax) { target, count in
            self.input.withUnsafeBufferPointer { source in
                let left = source.count - self.offset
                self.stream.pointee.next_in = UnsafeMutablePointer(
                    mutating: source.baseAddress?.advanced(by: self.offset))
                self.stream.pointee.avail_in = UInt32(left)
                self.stream.pointee.next_out = target.baseAddress
                self.stream.pointee.avail_out = UInt32(target.count)
                result = inflate(self.stream, Z_NO_FLUSH)
                self.offset += left - Int(self.stream.pointee.avail_in)
                count = target.count - Int(self.stream.pointee.avail_out)
            }
        }
        switch result {
        case Z_STREAM_END: self.isAtEnd = true
        case Z_OK, Z_BUF_ERROR: break
        default: throw Damaged()
        }
        return piece.isEmpty ? nil : piece
    }
}
