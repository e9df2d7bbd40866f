import Synchronization

/// Counts how often each fast path was taken. A test that compares it with the general path proves nothing without this.
public final class FastPathCounts: Sendable {
    public enum Path: Sendable {
        /// A request went past SwiftNIO's parser.
        case plainRequest
        /// A request for one key was answered or forwarded without a task.
        case key
        /// A list was answered with a cached body, without a task.
        case cachedAnswer
        /// A blocking query waited without a task.
        case parkedRead
    }

    private let counts = Mutex<[Path: Int]>([:])

    public init() {}

    public subscript(path: Path) -> Int { self.counts.withLock { $0[path] ?? 0 } }

    func note(_ path: Path) { self.counts.withLock { $0[path, default: 0] += 1 } }
}
