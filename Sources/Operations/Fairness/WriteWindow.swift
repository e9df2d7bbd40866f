import DequeModule
import Synchronization

/// Bounds the writes of one account that are on their way through the log. The others wait here, in order. So a write of
/// another caller has at most one window of this account before it.
public final class WriteWindow: Sendable {
    private struct State {
        var used: Int = 0
        var waiting: Deque<(cost: Int, start: @Sendable () -> Void)> = []
        var isStarting: Bool = false
    }

    /// The window has room for 1,024 small writes, or four of 512 KiB.
    private static var size: Int { 2 << 20 }
    private static var overhead: Int { 2 << 10 }
    private static var mostWaiting: Int { 16_384 }

    private let state: Mutex<State> = Mutex(State())

    public init() {}

    /// - Returns: true if the write may start now. It must then call `leave`.
    public func enter(bytes: Int) -> Bool {
        self.state.withLock { state in
            guard state.used < Self.size, state.waiting.isEmpty else { return false }
            state.used += bytes + Self.overhead
            return true
        }
    }

    /// Calls `start` on any thread when there is room. The write must then call `leave`.
    /// - Returns: false if too many wait. `start` is then never called.
    public func wait(bytes: Int, _ start: @escaping @Sendable () -> Void) -> Bool {
        let isQueued: Bool = self.state.withLock { state in
            if state.waiting.count >= Self.mostWaiting { return false }
            state.waiting.append((bytes + Self.overhead, start))
            return true
        }
        self.free(0)
        return isQueued
    }

    public func leave(bytes: Int) { self.free(bytes + Self.overhead) }

    /// A write that fails at once leaves within its `start`. So only the outermost call starts further ones.
    private func free(_ cost: Int) {
        let isOutermost: Bool = self.state.withLock { state in
            state.used -= cost
            return !state.waiting.isEmpty && !exchange(&state.isStarting, with: true)
        }
        while isOutermost, let start = self.next() { start() }
    }

    private func next() -> (@Sendable () -> Void)? {
        self.state.withLock { state in
            guard state.used < Self.size, let first = state.waiting.popFirst() else {
                state.isStarting = false
                return nil
            }
            state.used += first.cost
            return first.start
        }
    }
}
