import NIOCore

/// Provides the pieces of a large body one by one, and nil at the end. Only one task may read it.
public struct BodyStream: Sendable {
    public var next: @Sendable () async throws -> ByteBuffer?
    public init(next: @escaping @Sendable () async throws -> ByteBuffer?) { self.next = next }
}

extension BodyStream {
    /// Creates a stream from a body that is already in memory.
    public init(whole buffer: ByteBuffer) {
        let once = OneBuffer(buffer)
        self.init { await once.take() }
    }

    private actor OneBuffer {
        private var buffer: ByteBuffer?
        init(_ buffer: ByteBuffer) { self.buffer = buffer }
        func take() -> ByteBuffer? {
            defer { self.buffer = nil }
            return self.buffer
        }
    }
}
