import NIOCore
import Registry
import Synchronization
import Threads
import Units

/// Wakes blocking queries. A watch names keys or prefixes, and a change wakes the watches that cover its key.
///
/// A query may read the state at index A and register its watch later. It must not miss a change in between. So the hub
/// remembers the latest changes. If a watch asks about an older time, it wakes at once, which only costs one more read.
public final class WatchHub: Sendable {
    fileprivate struct Watcher {
        var watches: [WatchKey]
        var wake: @Sendable () -> Void
        let deadline: NIODeadline
        var timer: Scheduled<Void>?

        /// The start of the second in which the wait ends.
        var second: NIODeadline { .uptimeNanoseconds(self.deadline.uptimeNanoseconds / 1_000_000_000 * 1_000_000_000) }
    }

    /// The waits that end in one second. They share a timer until it begins: to cancel a timer, NIO searches all others.
    fileprivate struct Second {
        var ids: Set<UInt64> = []
        let timer: Scheduled<Void>
    }

    fileprivate struct Target: Hashable {
        var table: Table
        var key: ByteKey
    }

    fileprivate struct State {
        var watchers: [UInt64: Watcher] = [:]
        var exact: [Target: Set<UInt64>] = [:]
        var prefixes: [Target: Set<UInt64>] = [:]
        var filter = WatchFilter()
        var recent: [(index: LogIndex, touch: Touch)] = []
        /// `recent` contains all changes after this index.
        var recentSince = LogIndex.zero
        /// The newest change at the last call of `releaseSpareRoom`.
        var aged: LogIndex = .zero
        var nextID: UInt64 = 0
        var cancelled: Set<UInt64> = []
        var bySecond: [NIODeadline: Second] = [:]
    }

    /// The number of remembered changes. At 10,000 writes per second, this is the last half second.
    private static let recentMax = 4096
    private let state = Mutex(State())
    private let eventLoop: any EventLoop
    private let watchersMax: Int
    /// The watches for the views of other nodes. The rest of the hub is for blocking queries and the cluster's own waits.
    public let views = Quota(limit: 500_000)

    public init(eventLoop: any EventLoop, watchersMax: Int = 750_000) {
        self.eventLoop = eventLoop
        self.watchersMax = watchersMax
    }

    public var count: Int { self.state.withLock { $0.watchers.count } }

    /// Frees the memory of a peak. Call it at intervals of seconds: changes from before the last call may be forgotten.
    public func releaseSpareRoom() {
        self.state.withLock { state in
            state.watchers.releaseSpareRoom()
            state.exact.releaseSpareRoom()
            state.prefixes.releaseSpareRoom()
            let dropped: Int = state.recent.count - 256
            if dropped > 256, state.recent[dropped - 1].index <= state.aged {
                state.recentSince = state.recent[dropped - 1].index
                state.recent = Array(state.recent[dropped...])
            }
            state.aged = state.recent.last?.index ?? .zero
        }
    }

    /// Returns when something in `watches` was changed after `index`, when everything was replaced, when the time is
    /// over, or when the task is cancelled. The watch is removed then. Returns false if there are too many watches.
    public func wait(for watches: [WatchKey], after index: LogIndex, timeout: Nanoseconds) async -> Bool {
        guard let id = self.nextID() else { return false }
        await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                self.register(id, watches, after: index, timeout: timeout) { continuation.resume() }
            }
        } onCancel: {
            self.wake(id, cancelled: true)
        }
        // If the cancellation came after the wake-up, its mark in `cancelled` is useless.
        self.state.withLock { _ = $0.cancelled.remove(id) }
        return true
    }

    /// Like `wait`, but without a task. `wake` is called once, on any thread and perhaps before this function returns,
    /// so it must be quick.
    /// - Returns: a function that ends the wait early by calling `wake`. Nil if there are too many watches; then `wake`
    ///   is not called.
    public func watch(
        _ watches: [WatchKey], after index: LogIndex, timeout: Nanoseconds, wake: @escaping @Sendable () -> Void
    ) -> (@Sendable () -> Void)? {
        guard let id = self.nextID() else { return nil }
        self.register(id, watches, after: index, timeout: timeout, wake)
        return { self.wake(id) }
    }

    private func nextID() -> UInt64? {
        self.state.withLock { state in
            guard state.watchers.count < self.watchersMax else { return nil }
            state.nextID += 1
            return state.nextID
        }
    }

    private func register(
        _ id: UInt64, _ watches: [WatchKey], after index: LogIndex, timeout: Nanoseconds,
        _ wake: @escaping @Sendable () -> Void
    ) {
        let deadline: NIODeadline = self.eventLoop.now + .nanoseconds(Int64(clamping: timeout.rawValue))
        // An agent may name thousands of tokens. Comparing each with each recent change would hold up the log.
        let many: Set<WatchKey>? = watches.count > 16 ? Set(watches) : nil
        let compared: [WatchKey] = many == nil ? watches : watches.filter(\.isPrefix)
        let registered = self.state.withLock { state -> Bool in
            if state.cancelled.remove(id) != nil { return false }
            if index < state.recentSince { return false }
            // The newest changes are at the end, so search backwards and stop at the query's own index.
            for (touchedAt, touch) in state.recent.reversed() {
                if touchedAt <= index { break }
                if many?.contains(WatchKey(table: touch.table, key: touch.key)) == true { return false }
                if (touch.isPrefix ? watches : compared).contains(where: { $0.isTouched(by: touch) }) { return false }
            }
            let watcher: Watcher = .init(watches: watches, wake: wake, deadline: deadline)
            state.watchers[id] = watcher
            for watch in watches { state.add(watch, id) }
            let second: NIODeadline = watcher.second
            if state.bySecond[second] == nil {
                let timer: Scheduled<Void> = self.eventLoop.scheduleTask(deadline: second) { self.begin(second) }
                state.bySecond[second] = Second(timer: timer)
            }
            state.bySecond[second]?.ids.insert(id)
            return true
        }
        if !registered { wake() }
    }

    /// Gives each wait that ends in this second its own timer.
    private func begin(_ second: NIODeadline) {
        self.state.withLock { state in
            for id in state.bySecond.removeValue(forKey: second)?.ids.sorted() ?? [] {
                guard let deadline = state.watchers[id]?.deadline else { continue }
                state.watchers[id]?.timer = self.eventLoop.scheduleTask(deadline: deadline) {
                    self.wake(id, isOver: true)
                }
            }
        }
    }

    private func wake(_ id: UInt64, cancelled: Bool = false, isOver: Bool = false) {
        let watcher = self.state.withLock { state -> Watcher? in
            let watcher = state.take(id)
            // The task was cancelled before the watch was registered. Mark it, so that the registration sees this.
            if watcher == nil, cancelled { state.cancelled.insert(id) }
            return watcher
        }
        if !isOver { watcher?.timer?.cancel() }
        watcher?.wake()
    }

    /// The replica's thread calls this in log order. Those who have waited longest are woken first.
    public func publish(_ touched: [Touch], at index: LogIndex, everything: Bool) {
        let woken = self.state.withLock { state -> [Watcher] in
            if everything {
                state.recent.removeAll()
                state.recentSince = index
                return state.watchers.keys.sorted().compactMap { state.take($0) }
            }
            state.remember(touched, at: index, limit: Self.recentMax)
            if state.watchers.isEmpty { return [] }
            var ids: Set<UInt64> = []
            for touch in touched { state.collect(touch, into: &ids) }
            return ids.sorted().compactMap { state.take($0) }
        }
        for watcher in woken {
            watcher.timer?.cancel()
            watcher.wake()
        }
    }
}

extension WatchHub.State {
    fileprivate mutating func add(_ watch: WatchKey, _ id: UInt64) {
        let target = WatchHub.Target(table: watch.table, key: watch.key)
        self.filter.add(watch)
        if watch.isPrefix {
            self.prefixes[target, default: []].insert(id)
        } else {
            self.exact[target, default: []].insert(id)
        }
    }

    /// The caller must cancel the watcher's timer. The last watcher of a second gets the shared one.
    fileprivate mutating func take(_ id: UInt64) -> WatchHub.Watcher? {
        guard var watcher = self.watchers.removeValue(forKey: id) else { return nil }
        if self.bySecond[watcher.second]?.ids.remove(id) != nil, self.bySecond[watcher.second]?.ids.isEmpty == true {
            watcher.timer = self.bySecond.removeValue(forKey: watcher.second)?.timer
        }
        for watch in watcher.watches {
            let target = WatchHub.Target(table: watch.table, key: watch.key)
            self.filter.remove(watch)
            if watch.isPrefix {
                self.prefixes[target]?.remove(id)
                if self.prefixes[target]?.isEmpty ?? false { self.prefixes[target] = nil }
            } else {
                self.exact[target]?.remove(id)
                if self.exact[target]?.isEmpty ?? false { self.exact[target] = nil }
            }
        }
        return watcher
    }

    fileprivate mutating func remember(_ touched: [Touch], at index: LogIndex, limit: Int) {
        for touch in touched { self.recent.append((index, touch)) }
        guard self.recent.count > 2 * limit else { return }
        let dropped = self.recent.count - limit
        self.recentSince = self.recent[dropped - 1].index
        self.recent.removeFirst(dropped)
    }

    fileprivate func collect(_ touch: Touch, into ids: inout Set<UInt64>) {
        if touch.isPrefix { self.collectBelow(touch, into: &ids) }
        let mayBeWatched = self.filter.mayMatch(touch) { length in
            let prefix = ByteKey(Array(touch.key.bytes[..<length]))
            if let found = self.prefixes[WatchHub.Target(table: touch.table, key: prefix)] { ids.formUnion(found) }
        }
        if mayBeWatched, let found = self.exact[WatchHub.Target(table: touch.table, key: touch.key)] {
            ids.formUnion(found)
        }
    }

    /// A whole subtree was changed, so everything watched within it is woken. This is rare enough to check every watch.
    private func collectBelow(_ touch: Touch, into ids: inout Set<UInt64>) {
        for targets in [self.exact, self.prefixes] {
            for (target, watchers) in targets where target.table == touch.table && target.key.hasPrefix(touch.key) {
                ids.formUnion(watchers)
            }
        }
    }
}
