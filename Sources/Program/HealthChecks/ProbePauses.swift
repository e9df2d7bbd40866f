import NIOCore
import Synchronization
import Threads
import Units

/// The pauses before the probes of one check. They are shorter while its target is expected to come up.
final class ProbePauses: Sendable {
    private struct State {
        /// The limits of the next pauses, the first one at the end.
        var limits: [Nanoseconds] = []
        var timer: Scheduled<Void>?
    }

    private let state: Mutex<State> = Mutex(State())

    /// Ends the current pause. The next eight double from 25 ms, and take 6.4 s together.
    func hurry() {
        let timer: Scheduled<Void>? = self.state.withLock { state in
            state.limits = (0..<8).reversed().map { (step: UInt64) in .milliseconds(25 << step) }
            return state.timer
        }
        timer?.cancel()
    }

    func calmDown() { self.state.withLock { $0.limits = [] } }

    /// Returns false when the task was cancelled meanwhile.
    func wait(_ usual: Nanoseconds, on loop: any EventLoop) async -> Bool {
        let timer: Scheduled<Void> = self.state.withLock { state in
            let timer: Scheduled<Void> = loop.scheduleTask(in: min(usual, state.limits.popLast() ?? usual).timeAmount) {
            }
            state.timer = timer
            return timer
        }
        try? await timer.wait()
        return !Task.isCancelled
    }
}
