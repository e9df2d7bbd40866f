import Synchronization

/// Bounds the probes that run at the same time, because each one holds open files. The others wait, and their timeouts begin
/// later. So a wait never changes the status of a check.
public final class ProbeSlots: Sendable {
    /// How the last probe of a check went. The first case gets the next free slot.
    public enum Pace: Int, Sendable, CaseIterable {
        case quick
        case unknown
        case slow
    }

    private struct State {
        var running: Int = 0
        var lastID: UInt64 = 0
        /// One queue for each pace.
        var queues: [[(id: UInt64, turn: CheckedContinuation<Bool, Never>)]] = Pace.allCases.map { _ in [] }
    }

    private let limit: Int
    private let state: Mutex<State> = Mutex(State())

    public init(limit: Int) { self.limit = max(2, limit) }

    /// A quarter of the slots stays for the checks of services that respond.
    private func limit(for pace: Pace) -> Int { pace == .quick ? self.limit : self.limit * 3 / 4 }

    /// - Returns: false without a free slot. Otherwise call `leave` after the probe.
    public func enterAtOnce(_ pace: Pace) -> Bool {
        self.state.withLock { state in
            guard state.running < self.limit(for: pace) else { return false }
            state.running += 1
            return true
        }
    }

    /// - Returns: false if the task was cancelled. Otherwise call `leave` after the probe.
    public func enter(_ pace: Pace) async -> Bool {
        let id: UInt64 = self.state.withLock { state in
            state.lastID += 1
            return state.lastID
        }
        return await withTaskCancellationHandler {
            await withCheckedContinuation { turn in
                self.state.withLock { $0.queues[pace.rawValue].append((id, turn)) }
                if Task.isCancelled { self.giveUp(id, pace) } else { self.admit(afterLeaving: 0) }
            }
        } onCancel: {
            self.giveUp(id, pace)
        }
    }

    public func leave() { self.admit(afterLeaving: 1) }

    private func admit(afterLeaving count: Int) {
        let turn: CheckedContinuation<Bool, Never>? = self.state.withLock { state in
            state.running -= count
            for pace in Pace.allCases where state.running < self.limit(for: pace) {
                if state.queues[pace.rawValue].isEmpty { continue }
                state.running += 1
                return state.queues[pace.rawValue].removeFirst().turn
            }
            return nil
        }
        turn?.resume(returning: true)
    }

    private func giveUp(_ id: UInt64, _ pace: Pace) {
        let turn: CheckedContinuation<Bool, Never>? = self.state.withLock { state in
            guard let place = state.queues[pace.rawValue].firstIndex(where: { $0.id == id }) else { return nil }
            return state.queues[pace.rawValue].remove(at: place).turn
        }
        turn?.resume(returning: false)
    }
}
