import NIOCore
import Synchronization
import Threads
import Units

/// The time until which an application must report. A report only moves the deadline, so it touches no timer.
final class TTLDeadline: Sendable {
    private struct State {
        var deadline: NIODeadline
        var run: UInt64
        var lastOutput: String
        var hasExpired: Bool = false
    }

    private let state: Mutex<State>

    init(remaining: Nanoseconds, run: UInt64, lastOutput: String) {
        self.state = Mutex(State(deadline: .now() + remaining.timeAmount, run: run, lastOutput: lastOutput))
    }

    /// - Returns: false if the time has expired, or if the new deadline is earlier than the old one.
    func extend(remaining: Nanoseconds, run: UInt64, lastOutput: String) -> Bool {
        let next: State = .init(deadline: .now() + remaining.timeAmount, run: run, lastOutput: lastOutput)
        return self.state.withLock { state in
            if state.hasExpired || next.deadline < state.deadline { return false }
            state = next
            return true
        }
    }

    /// - Returns: the report of the expiry. Nil if the task was cancelled.
    func wait(for id: String, on loop: any EventLoop) async -> CheckReport? {
        while true {
            let state: State = self.state.withLock { state in
                state.hasExpired = state.deadline <= .now()
                return state
            }
            if state.hasExpired {
                let rest: String =
                    state.lastOutput.isEmpty ? "" : " (last output before timeout follows): \(state.lastOutput)"
                return CheckReport(id: id, run: state.run, status: .critical, output: "TTL expired\(rest)")
            }
            do { try await loop.scheduleTask(deadline: state.deadline) {}.wait() } catch { return nil }
        }
    }
}
