import Synchronization

/// Lets a part ask the whole node, which exists only after all its parts. One answer is made at a time. All requests that wait
/// share the next one, so each gets an answer that was begun after it was asked for.
public final class SharedRequests<Answer: Sendable>: Sendable {
    /// Nil after `close`.
    private let waiting: Mutex<[CheckedContinuation<Answer?, Never>]?> = Mutex([])
    private let wake = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))

    public init() {}

    /// Nil if the node stops first.
    public func ask() async -> Answer? {
        await withCheckedContinuation { continuation in
            guard self.waiting.withLock({ $0?.append(continuation) }) != nil else {
                return continuation.resume(returning: nil)
            }
            self.wake.continuation.yield()
        }
    }

    /// Answers requests, also those that have come before. Only one task may call this. It runs until `close`.
    public func serve(_ answer: () async -> Answer) async {
        for await _ in self.wake.stream {
            let askers: [CheckedContinuation<Answer?, Never>] = self.waiting.withLock { waiting in
                defer { waiting?.removeAll() }
                return waiting ?? []
            }
            if askers.isEmpty { continue }
            let given: Answer = await answer()
            for asker in askers { asker.resume(returning: given) }
        }
    }

    /// Refuses the requests that wait, and all later ones.
    public func close() {
        self.wake.continuation.finish()
        for asker in self.waiting.withLock({ $0.take() }) ?? [] { asker.resume(returning: nil) }
    }
}
