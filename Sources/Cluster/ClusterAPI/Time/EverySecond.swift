import Synchronization

/// Wakes everything that has something to do about once a second, all at the same moment. With a timer for each of these
/// duties, an idle process would wake up as often as it has duties, and each time costs it some 70 µs.
public final class EverySecond: Sendable {
    public static let shared = EverySecond()

    private struct State {
        var waiting: [UInt64: CheckedContinuation<Bool, Never>] = [:]
        var started: UInt64 = 0
        var hasTimer = false
    }
    private let state = Mutex(State())

    private init() {}

    /// Returns at the next of these moments, after a second at most. Throws if the task is cancelled first.
    public func next() async throws(CancellationError) {
        let number = self.state.withLock { state in
            state.started += 1
            return state.started
        }
        let hasCome = await withTaskCancellationHandler {
            await withCheckedContinuation { self.wait($0, number) }
        } onCancel: {
            self.state.withLock { $0.waiting.removeValue(forKey: number) }?.resume(returning: false)
        }
        if !hasCome { throw CancellationError() }
    }

    private func wait(_ continuation: CheckedContinuation<Bool, Never>, _ number: UInt64) {
        enum Step { case end, wait, startTimer }
        let step: Step = self.state.withLock { state in
            // The task may have been cancelled just before. Then nobody else would resume it.
            if Task.isCancelled { return .end }
            state.waiting[number] = continuation
            if state.hasTimer { return .wait }
            state.hasTimer = true
            return .startTimer
        }
        switch step {
        case .end: continuation.resume(returning: false)
        case .wait: break
        case .startTimer:
            Task.detached {
                try? await Task.sleep(nanoseconds: 1_000_000_000)
                self.wakeAll()
            }
        }
    }

    private func wakeAll() {
        let waiting = self.state.withLock { state in
            state.hasTimer = false
            defer { state.waiting = [:] }
            return state.waiting
        }
        for continuation in waiting.values { continuation.resume(returning: true) }
    }
}
