import DequeModule
import NIOCore
import Threads

/// Shares an event loop among callers. A loop serves each connection once in a round, so a caller with a thousand connections
/// would get a thousand turns. When a round is that long, requests wait here, and their owners take turns. Use it only on its loop.
public final class LoopTurns {
    private let loop: any EventLoop
    /// The requests since the loop has last run its tasks, and up to one batch from before.
    private var count: Int = 0
    private var waiting: [Owner: Deque<(cost: Int, serve: () -> Void)>] = [:]
    private var order: Deque<Owner> = []
    private var isScheduled: Bool = false

    private static var batch: Int { 32 }
    private static var timeOfBatch: TimeAmount { .microseconds(500) }
    private static var longestRound: Int { 128 }

    public init(_ loop: any EventLoop) { self.loop = loop }

    /// - Returns: false if the request must `wait`.
    public func admit() -> Bool {
        if self.isScheduled { return false }
        self.count += 1
        if self.count == Self.batch { self.loop.assumeIsolated().execute { self.count = 0 } }
        return self.count <= Self.longestRound
    }

    /// A connection has one request here at most, which bounds the queue.
    /// - Parameter cost: in small requests.
    public func wait(as owner: Owner, cost: Int = 1, _ serve: @escaping () -> Void) {
        if self.waiting[owner] == nil { self.order.append(owner) }
        self.waiting[owner, default: []].append((cost, serve))
        if !self.isScheduled { self.schedule() }
    }

    private func schedule() {
        self.isScheduled = true
        self.loop.afterPolling { self.serveBatch() }
    }

    private func serveBatch() {
        var left: Int = Self.batch
        let end: NIODeadline = self.loop.now + Self.timeOfBatch
        while left > 0, let owner = self.order.popFirst(), let (cost, serve) = self.waiting[owner]?.popFirst() {
            left -= cost
            if self.waiting[owner]?.isEmpty == true { self.waiting[owner] = nil } else { self.order.append(owner) }
            serve()
            if self.loop.now > end { break }
        }
        if self.order.isEmpty { self.isScheduled = false } else { self.schedule() }
    }
}
