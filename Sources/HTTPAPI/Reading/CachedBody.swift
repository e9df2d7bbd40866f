import NIOCore
import Synchronization

/// The body of a cached answer. It is compressed at most once, for all clients that accept gzip.
package final class CachedBody: Sendable {
    package let plain: ByteBuffer
    private let packed: Mutex<ByteBuffer?>

    /// - Parameter compressed: nil to compress it when a client needs it.
    package init(_ plain: ByteBuffer, compressed: ByteBuffer? = nil) {
        self.plain = plain
        self.packed = Mutex(compressed)
    }

    /// False while somebody compresses it.
    var isCompressed: Bool { self.packed.withLockIfAvailable { $0 != nil } ?? false }

    /// Clients that ask at the same time wait for the first one's compression, which they would need, too. Nil when out of
    /// memory.
    var compressed: ByteBuffer? {
        self.packed.withLock { packed in
            if packed == nil { packed = GzipEncoder.encode(self.plain) }
            return packed
        }
    }
}
