import NIOCore
import Protocol
import SwiftProtobuf

/// Why a byte stream does not contain valid frames. The connection is closed with this text.
public enum FrameError: Error, Equatable, CustomStringConvertible {
    case tooLarge(bytes: Int, limit: Int)
    case malformed

    public var description: String {
        switch self {
        case .tooLarge(let bytes, let limit): "a frame of \(bytes) bytes exceeds the limit of \(limit)"
        case .malformed: "a frame is not a valid message"
        }
    }
}

/// Splits a byte stream into frames: a length of four bytes, big-endian, then that many bytes of `PeerFrame`. A frame of length
/// zero is a keep-alive. The memory use depends on the bytes that have arrived, never on the announced length.
public struct FrameReader: Sendable {
    private var buffer = ByteBuffer()
    public var limit: Int

    public init(limit: Int) { self.limit = limit }

    public mutating func append(_ bytes: ByteBuffer) {
        if self.buffer.readableBytes == 0 {
            self.buffer = bytes
        } else {
            var bytes = bytes
            self.buffer.writeBuffer(&bytes)
        }
    }

    public enum Frame: Equatable, Sendable {
        case keepAlive
        case message(PeerFrame)
    }

    /// The next complete frame; nil when more bytes are needed.
    public mutating func next() throws(FrameError) -> Frame? {
        // The TLS handler uses its buffer again. It would first copy all of it if this still referred to it.
        if self.buffer.readableBytes == 0 { self.buffer = ByteBuffer() }
        guard let length = self.buffer.getInteger(at: self.buffer.readerIndex, as: UInt32.self) else { return nil }
        guard Int(length) <= self.limit else { throw .tooLarge(bytes: Int(length), limit: self.limit) }
        guard self.buffer.readableBytes >= 4 + Int(length) else {
            // Reuse the space of frames that were read already before the buffer grows.
            self.buffer.discardReadBytes()
            return nil
        }
        self.buffer.moveReaderIndex(forwardBy: 4)
        if length == 0 { return .keepAlive }
        guard let body = self.buffer.readSlice(length: Int(length)) else { return nil }
        do {
            return .message(try body.withUnsafeReadableBytes { try PeerFrame(wire: $0) })
        } catch {
            throw .malformed
        }
    }
}

/// Writes frames into a buffer. The payload is encoded already. Only the few bytes of `Frame` around it are written
/// here, which avoids a second copy.
public enum FrameWriter {
    /// The tags of the fields of `Frame` in the schema: field number << 3 | 2 (length-delimited).
    public enum Kind: UInt8, Sendable {
        case hello = 0x12
        case raft = 0x1A
        case request = 0x22
        case response = 0x2A
        case cancel = 0x32
    }

    public static func writeKeepAlive(into buffer: inout ByteBuffer) { buffer.writeInteger(UInt32(0)) }

    /// `call` is 0 for one-way frames.
    public static func write(_ kind: Kind, call: UInt64, payload: [UInt8], into buffer: inout ByteBuffer) {
        let count = payload.count
        buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: Self.overhead + count) { room in
            var end = 4
            if call != 0 { end = Self.write(call, tag: 0x08, into: room, at: end) }
            end = Self.write(UInt64(count), tag: kind.rawValue, into: room, at: end)
            payload.withUnsafeBytes { UnsafeMutableRawBufferPointer(rebasing: room[end...]).copyMemory(from: $0) }
            room.storeBytes(of: UInt32(end + count - 4).bigEndian, as: UInt32.self)
            return end + count
        }
    }

    /// The largest number of bytes that a frame adds to its payload: length 4, call 1 + 10, tag 1, payload length 10.
    public static let overhead = 26
    /// The size at which a buffer for several frames begins. From 1 KiB on, malloc would first merge all small free blocks.
    static let firstCapacity = 512

    /// Writes a tag and a varint.
    /// - Returns: the position after them.
    private static func write(_ value: UInt64, tag: UInt8, into room: UnsafeMutableRawBufferPointer, at start: Int)
        -> Int
    {
        room[start] = tag
        var (rest, position) = (value, start + 1)
        while rest >= 0x80 {
            room[position] = UInt8(truncatingIfNeeded: rest) | 0x80
            (rest, position) = (rest >> 7, position + 1)
        }
        room[position] = UInt8(truncatingIfNeeded: rest)
        return position + 1
    }
}

extension SwiftProtobuf.Message {
    /// Encoding fails only when a required field is missing (proto3 has none) or above 2 GiB.
    func encoded() -> [UInt8]? { try? self.serializedBytes() }
}
