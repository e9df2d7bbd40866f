import NIOCore
import Synchronization
import Units

/// The long lists that a client agent has got from servers. A server does not send the same bytes again. It still decides each
/// request by its token and its state, so a copy never reaches a client that the server would not have sent it to.
public final class ReceivedBodies: Sendable {
    /// In bytes. A shorter body costs less than its tag saves.
    public static let shortest: Int = 2048

    private let bodies: Mutex<SizedCache<[UInt8], CachedBody>>

    public init(limit: ByteCount) {
        self.bodies = Mutex(SizedCache(limit: limit.rawValue))
    }

    public func removeUnused() { self.bodies.withLock { $0.removeUnused() } }

    /// The body whose tag the agent may offer to its server.
    public func body(for key: [UInt8]) -> CachedBody? { self.bodies.withLock { $0.value(for: key) } }

    /// Keeps a body that has arrived. Equal ones become one, as when a write has woken many blocking queries.
    /// - Parameter tag: nil to compare the bytes.
    public func share(_ bytes: ByteBuffer, tag: String?, for key: [UInt8]) -> CachedBody? {
        self.bodies.withLock { bodies in
            if let known: CachedBody = bodies.value(for: key), tag == nil ? known.plain == bytes : known.tag == tag {
                return known
            }
            let size: Int = bytes.readableBytes + key.count
            if size > bodies.limit / 2 { return nil }
            let body: CachedBody = tag.map { CachedBody(bytes, tag: $0) } ?? CachedBody(bytes)
            bodies.store(body, for: key, bytes: size)
            return body
        }
    }
}
