// Nearly every handler reads or writes JSON, so whoever imports this module gets that one too.
@_exported import JSON
import NIOCore

extension JSONWriter {
    /// Returns the document. With `pretty`, it ends with a newline.
    public consuming func finish() -> ByteBuffer { self.finish { ByteBuffer(copying: $0, reserving: 0) } }
}

extension OutputBuffer {
    /// - Parameter extra: room in the buffer for this many further bytes.
    func buffer(reserving extra: Int) -> ByteBuffer { self.withBytes { ByteBuffer(copying: $0, reserving: extra) } }
}

extension ByteBuffer {
    fileprivate init(copying bytes: UnsafeBufferPointer<UInt8>, reserving extra: Int) {
        self = ByteBufferAllocator().buffer(capacity: bytes.count + extra)
        self.writeBytes(UnsafeRawBufferPointer(bytes))
    }
}
