import Synchronization
import Units

/// The pauses before the probes of one check. They are shorter while its target is expected to come up.
final class ProbePauses: Sendable {
    private struct State {
        /// The limits of the next pauses, the first one at the end.
        var limits: [Nanoseconds] = []
        var sleeper: Task<Void, Never>?
    }

    private let state: Mutex<State> = Mutex(State())

    /// Ends the current pause. The next eight double from 25 ms, and take 6.4 s together.
    func hurry() {
        let sleeper: Task<Void, Never>? = self.state.withLock { state in
            state.limits = (0..<8).reversed().map { (step: UInt64) in .milliseconds(25 << step) }
            return state.sleeper
        }
        sleeper?.cancel()
    }

    func calmDown() { self.state.withLock { $0.limits = [] } }

    /// Returns false when the task was cancelled meanwhile.
    func wait(_ usual: Nanoseconds) async -> Bool {
        let sleeper: Task<Void, Never> = self.state.withLock { state in
            let time: Nanoseconds = min(usual, state.limits.popLast() ?? usual)
            let sleeper: Task<Void, Never> = Task { _ = await CheckRunner.sleep(time) }
            state.sleeper = sleeper
            return sleeper
        }
        await withTaskCancellationHandler {
            await sleeper.value
        } onCancel: {
            sleeper.cancel()
        }
        return !Task.isCancelled
    }
}
