import Synchronization

/// Allows one reload at a time, in the order of the requests. Otherwise an older version of a file could be applied last.
final class Reloads: Sendable {
    private struct State {
        var isTaken = false
        var waiting: [CheckedContinuation<Void, Never>] = []
    }

    private let state = Mutex(State())

    struct Permit {
        fileprivate let reloads: Reloads

        func end() {
            let next = self.reloads.state.withLock { state -> CheckedContinuation<Void, Never>? in
                if state.waiting.isEmpty {
                    state.isTaken = false
                    return nil
                }
                return state.waiting.removeFirst()
            }
            next?.resume()
        }
    }

    func begin() async -> Permit {
        await withCheckedContinuation { continuation in
            let isFirst = self.state.withLock { state in
                if !state.isTaken {
                    state.isTaken = true
                    return true
                }
                state.waiting.append(continuation)
                return false
            }
            if isFirst { continuation.resume() }
        }
        return Permit(reloads: self)
    }
}
