import Glibc
import Units

/// A bounded queue into one thread. Many threads post, and one takes everything at once, with one wake-up per batch.
/// Each write passes through it, so the frequent calls are inlinable: other modules specialize them for their items.
/// Unchecked: the variables are accessed only while the mutex is held.
public final class Inbox<Item: Sendable>: @unchecked Sendable {
    @usableFromInline let mutex: UnsafeMutablePointer<pthread_mutex_t>
    @usableFromInline let condition: UnsafeMutablePointer<pthread_cond_t>
    @usableFromInline var items: [Item] = []
    @usableFromInline var closed = false
    @usableFromInline var sleeping = false
    /// True while another thread does the taker's work. The taker then does not return from `take`.
    @usableFromInline var isLent: Bool = false
    @usableFromInline var waitsForBorrower: Bool = false
    @usableFromInline let limit: Int
    /// The second of the monotonic clock from which the taker's `ThreadCache` is to be flushed.
    @usableFromInline var flushDue: Int?

    public init(limit: Int) {
        self.limit = limit
        self.mutex = .allocate(capacity: 1)
        self.condition = .allocate(capacity: 1)
        pthread_mutex_init(self.mutex, nil)
        var attributes = pthread_condattr_t()
        pthread_condattr_init(&attributes)
        pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC)
        pthread_cond_init(self.condition, &attributes)
        pthread_condattr_destroy(&attributes)
    }

    deinit {
        pthread_cond_destroy(self.condition)
        pthread_mutex_destroy(self.mutex)
        self.condition.deallocate()
        self.mutex.deallocate()
    }

    /// Returns false if the queue is full or closed. The item is then not in the queue.
    /// - Parameters:
    ///   - always: true for the results of lower layers, such as a finished write. They ignore the limit, because the
    ///     requests that cause them are already limited.
    ///   - wakes: false if the caller calls `wake` after it has posted all items.
    @discardableResult
    @inlinable
    public func post(_ item: Item, always: Bool = false, wakes: Bool = true) -> Bool {
        pthread_mutex_lock(self.mutex)
        guard !self.closed, always || self.items.count < self.limit else {
            pthread_mutex_unlock(self.mutex)
            return false
        }
        self.items.append(item)
        let wake = wakes && self.sleeping
        if wake { self.sleeping = false }
        pthread_mutex_unlock(self.mutex)
        if wake { pthread_cond_signal(self.condition) }
        return true
    }

    /// Wakes the thread if it sleeps although there are items.
    @inlinable
    public func wake() {
        pthread_mutex_lock(self.mutex)
        let wake = self.sleeping && !self.items.isEmpty
        if wake { self.sleeping = false }
        pthread_mutex_unlock(self.mutex)
        if wake { pthread_cond_signal(self.condition) }
    }

    /// Returns all posted items in order. Empty if `timeout` passed first. Nil once the queue is closed and empty.
    @inlinable
    public func take(timeout: Nanoseconds) -> [Item]? {
        pthread_mutex_lock(self.mutex)
        if self.items.isEmpty, !self.closed, timeout > .zero { self.sleep(for: timeout) }
        while self.isLent {
            self.waitsForBorrower = true
            pthread_cond_wait(self.condition, self.mutex)
        }
        let taken = self.items
        self.items = []
        // The next batch is probably as long. Growing step by step would move its items several times.
        if taken.count > 2 { self.items.reserveCapacity(min(taken.count, 1024)) }
        let ended = taken.isEmpty && self.closed
        pthread_mutex_unlock(self.mutex)
        return ended ? nil : taken
    }

    /// Does the work of the sleeping taker on the calling thread, which saves a wake-up. `work` never runs beside the taker or
    /// another borrower, and items keep their order. The taker's timeout goes on.
    /// - Returns: false if the taker is awake, or if an item is not `accepted`. All items then stay in the queue.
    @inlinable
    public func borrow(if accepted: (Item) -> Bool, _ work: ([Item]) -> Void) -> Bool {
        pthread_mutex_lock(self.mutex)
        guard self.sleeping, !self.isLent, !self.items.isEmpty, self.items.allSatisfy(accepted) else {
            pthread_mutex_unlock(self.mutex)
            return false
        }
        let taken: [Item] = exchange(&self.items, with: [])
        self.isLent = true
        pthread_mutex_unlock(self.mutex)
        work(taken)
        pthread_mutex_lock(self.mutex)
        self.isLent = false
        let wake: Bool = exchange(&self.waitsForBorrower, with: false)
        pthread_mutex_unlock(self.mutex)
        if wake { pthread_cond_signal(self.condition) }
        return true
    }

    /// Call it with the mutex held. It flushes the thread's cache at most twice a minute, and only once in a long sleep.
    @inlinable
    func sleep(for timeout: Nanoseconds) {
        var until = timespec()
        clock_gettime(CLOCK_MONOTONIC, &until)
        let flushDue: Int = self.flushDue ?? until.tv_sec + 30
        self.flushDue = flushDue
        let nanoseconds = UInt64(until.tv_nsec) + timeout.rawValue
        until.tv_sec += Int(nanoseconds / 1_000_000_000)
        until.tv_nsec = Int(nanoseconds % 1_000_000_000)
        self.sleeping = true
        if flushDue <= until.tv_sec, self.timesOut(at: timespec(tv_sec: flushDue, tv_nsec: 0)) {
            self.flushDue = nil
            pthread_mutex_unlock(self.mutex)
            ThreadCache.flushOwn()
            pthread_mutex_lock(self.mutex)
        }
        _ = self.timesOut(at: until)
        self.sleeping = false
    }

    /// Waits. False if the thread is woken before the deadline.
    @inlinable
    func timesOut(at deadline: timespec) -> Bool {
        var deadline: timespec = deadline
        while self.items.isEmpty, !self.closed, self.sleeping {
            if pthread_cond_timedwait(self.condition, self.mutex, &deadline) == ETIMEDOUT { return true }
        }
        return false
    }

    public var isClosed: Bool {
        pthread_mutex_lock(self.mutex)
        defer { pthread_mutex_unlock(self.mutex) }
        return self.closed
    }

    /// Empties the queue and opens it again after `close`.
    public func reopen() {
        pthread_mutex_lock(self.mutex)
        self.items = []
        self.closed = false
        pthread_mutex_unlock(self.mutex)
    }

    public func close() {
        pthread_mutex_lock(self.mutex)
        self.closed = true
        self.sleeping = false
        pthread_mutex_unlock(self.mutex)
        pthread_cond_signal(self.condition)
    }
}
