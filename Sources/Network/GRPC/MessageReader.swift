import NIOCore

/// Extracts messages from the bytes of one direction of a stream, whatever the pieces are. Each message has a prefix of
/// five bytes: a compression flag and a length of four bytes.
public struct MessageReader: Sendable {
    /// The largest accepted message, in bytes.
    public let limit: Int
    private var bytes = ByteBuffer()

    private static let prefix = 5

    public init(limit: Int) { self.limit = limit }

    /// False in the middle of a message.
    public var isEmpty: Bool { self.bytes.readableBytes == 0 }

    /// The bytes that it holds.
    var size: Int { self.bytes.readableBytes }

    public mutating func append(_ piece: ByteBuffer) {
        if self.isEmpty {
            self.bytes = piece
        } else {
            // Release the bytes that were read already. Otherwise they would stay until a message ends at the end of a piece.
            self.bytes.discardReadBytes()
            self.bytes.writeImmutableBuffer(piece)
        }
    }

    /// The next message; nil until it is complete. After an error, there are no more messages.
    public mutating func next() throws(GRPCError) -> [UInt8]? {
        let start = self.bytes.readerIndex
        guard let flag = self.bytes.getInteger(at: start, as: UInt8.self) else { return nil }
        guard flag == 0 else {
            if flag == 1 { throw .status(.unimplemented, "compressed messages are not supported") }
            throw .status(.internalError, "a message begins with the invalid byte \(flag)")
        }
        guard let length = self.bytes.getInteger(at: start + 1, as: UInt32.self) else { return nil }
        guard length <= self.limit else {
            throw .status(.resourceExhausted, "a message has \(length) bytes, the limit is \(self.limit)")
        }
        guard self.bytes.readableBytes >= Self.prefix + Int(length) else { return nil }
        self.bytes.moveReaderIndex(forwardBy: Self.prefix)
        let message = self.bytes.readBytes(length: Int(length))
        // An idle stream should keep no buffer.
        if self.isEmpty { self.bytes = ByteBuffer() }
        return message
    }

    /// Encodes a message in the format that `next` reads.
    public static func framed(_ message: [UInt8]) throws(GRPCError) -> ByteBuffer {
        guard let length = UInt32(exactly: message.count) else {
            throw .status(.resourceExhausted, "a message of \(message.count) bytes can't be sent")
        }
        var bytes = ByteBufferAllocator().buffer(capacity: self.prefix + message.count)
        bytes.writeInteger(UInt8(0))
        bytes.writeInteger(length)
        bytes.writeBytes(message)
        return bytes
    }
}
