import Gzip
import NIOCore
import Synchronization
import Threads

/// The body of a cached answer. It is compressed at most once, for all clients that accept gzip.
public final class CachedBody: Sendable {
    public let plain: ByteBuffer
    /// Names these bytes among all bodies of all servers.
    public let tag: String
    private let packed: Mutex<ByteBuffer?>
    private let counted: Mutex<Counted> = Mutex(Counted())

    private struct Counted {
        weak var own: Quota.Reservation?
        weak var common: Quota.Reservation?
    }

    /// Pays for the bodies that several callers read. So no caller pays for another one that reads slowly.
    private static let severalCallers = Owner(address: "several callers")

    private static let process: String = .init(UInt128.random(in: .min ... .max), radix: 36)
    private static let count: Atomic<UInt64> = Atomic(0)

    /// - Parameter compressed: nil to compress it when a client needs it.
    public init(_ plain: ByteBuffer, compressed: ByteBuffer? = nil) {
        self.plain = plain
        self.tag = "\(Self.process)-\(Self.count.wrappingAdd(1, ordering: .relaxed).newValue)"
        self.packed = Mutex(compressed)
    }

    /// A client agent's copy of a server's body.
    init(_ plain: ByteBuffer, tag: String) {
        (self.plain, self.tag) = (plain, tag)
        self.packed = Mutex(nil)
    }

    /// All responses with this body share its memory, so they share a reservation, too.
    public func reservation(in quota: Quota, for owner: Owner) -> Quota.Reservation? {
        self.counted.withLock { counted in
            if let common = counted.common { return common }
            if let own = counted.own {
                if own.owner == owner { return own }
                if let common = quota.reserve(self.plain.readableBytes, for: Self.severalCallers) {
                    counted.common = common
                    return common
                }
            }
            let own: Quota.Reservation? = quota.reserve(self.plain.readableBytes, for: owner)
            counted.own = own
            return own
        }
    }

    /// False while somebody compresses it.
    public var isCompressed: Bool { self.packed.withLockIfAvailable { $0 != nil } ?? false }

    /// Clients that ask at the same time wait for the first one's compression, which they would need, too. Nil when out of
    /// memory.
    public var compressed: ByteBuffer? {
        self.packed.withLock { packed in
            if packed == nil { packed = GzipWriter.compress(self.plain) }
            return packed
        }
    }
}
