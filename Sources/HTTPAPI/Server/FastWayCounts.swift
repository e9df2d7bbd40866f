import Synchronization

/// Counts how often each fast way was taken. A test that compares it with the usual way proves nothing without this.
package final class FastWayCounts: Sendable {
    package enum Way: Sendable {
        /// A request went past SwiftNIO's parser.
        case plainRequest
        /// A request for one key was answered or forwarded without a task.
        case key
        /// A list was answered with a cached body, without a task.
        case cachedAnswer
        /// A blocking query waited without a task.
        case parkedRead
    }

    private let counts = Mutex<[Way: Int]>([:])

    package init() {}

    package subscript(way: Way) -> Int { self.counts.withLock { $0[way] ?? 0 } }

    func note(_ way: Way) { self.counts.withLock { $0[way, default: 0] += 1 } }
}
