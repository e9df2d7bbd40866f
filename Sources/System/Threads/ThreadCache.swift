import Synchronization

/// The allocator's cache of free blocks for one thread. Only that thread can flush it.
public struct ThreadCache: Sendable {
    private let flush: @Sendable () -> Void

    private static let installed: Mutex<ThreadCache?> = Mutex(nil)

    /// Threads that wait at an `Inbox` call `flush` from now on. The program passes it in, because it chooses the allocator.
    public static func install(flush: @escaping @Sendable () -> Void) {
        Self.installed.withLock { $0 = ThreadCache(flush: flush) }
    }

    @usableFromInline
    static func flushOwn() {
        let cache: ThreadCache? = Self.installed.withLock { $0 }
        cache?.flush()
    }
}
