import CallRecord
import Synchronization

/// Adds up pages, for one question at a time. So clients can't take more than one thread.
actor CallSums {
    private let waiting: Atomic<Int> = Atomic(0)

    private static let waitingMax: Int = 32

    /// Nil if too many questions wait.
    nonisolated func summary(_ question: CallSummary.Question, of ledger: CallLedger) async -> CallSummary? {
        if question.seconds == 0 { return CallSummary(now: CallKeeper.now, began: ledger.began) }
        defer { self.waiting.subtract(1, ordering: .relaxed) }
        guard self.waiting.add(1, ordering: .relaxed).newValue <= Self.waitingMax else { return nil }
        return await self.sum(question, ledger)
    }

    private func sum(_ question: CallSummary.Question, _ ledger: CallLedger) -> CallSummary? {
        if Task.isCancelled { return nil }
        let now: UInt64 = CallKeeper.now
        var summary: CallSummary = .init(now: now, began: max(ledger.began, now.less(CallPages.retention)))
        (summary.calls, summary.start) = ledger.calls(
            since: now.less(question.seconds), about: question.service, at: now)
        summary.open = ledger.open
        return summary
    }
}
