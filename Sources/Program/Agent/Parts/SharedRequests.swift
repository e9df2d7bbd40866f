import Synchronization

/// Lets a part ask the whole node, which exists only after all its parts. One answer is made at a time. All requests that wait
/// share the next one, so each gets an answer that was begun after it was asked for.
public final class SharedRequests<Answer: Sendable>: Sendable {
    private struct State {
        var waiting: [UInt64: CheckedContinuation<Answer?, Never>] = [:]
        var isClosed: Bool = false
    }

    private let state: Mutex<State> = Mutex(State())
    private let count: Atomic<UInt64> = Atomic(0)
    private let wake = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))

    public init() {}

    /// Nil if the node stops first, or if the task is cancelled before the answer is begun. So no more requests wait than
    /// clients are connected, even while an answer hangs.
    public func ask() async -> Answer? {
        let number: UInt64 = self.count.add(1, ordering: .relaxed).newValue
        return await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let waits: Bool = self.state.withLock { state in
                    if state.isClosed || Task.isCancelled { return false }
                    state.waiting[number] = continuation
                    return true
                }
                if waits { self.wake.continuation.yield() } else { continuation.resume(returning: nil) }
            }
        } onCancel: {
            self.state.withLock { $0.waiting.removeValue(forKey: number) }?.resume(returning: nil)
        }
    }

    /// Answers requests, also those that have come before. Only one task may call this. It runs until `close`.
    public func serve(_ answer: () async -> Answer) async {
        for await _ in self.wake.stream {
            let askers = self.state.withLock { exchange(&$0.waiting, with: [:]) }.values
            if askers.isEmpty { continue }
            let given: Answer = await answer()
            for asker in askers { asker.resume(returning: given) }
        }
    }

    /// Refuses the requests that wait, and all later ones.
    public func close() {
        self.wake.continuation.finish()
        let last: State = self.state.withLock { exchange(&$0, with: State(isClosed: true)) }
        for asker in last.waiting.values { asker.resume(returning: nil) }
    }
}
