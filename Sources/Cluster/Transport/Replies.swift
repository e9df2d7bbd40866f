import NIOConcurrencyHelpers
import NIOCore
import Protocol
import Threads

/// The calls of one accepted connection that are being answered. Answers may come from any thread. The connection's
/// event loop collects and writes them, with one flush for all that are ready.
final class Replies: Sendable {
    private enum Running: Sendable {
        /// A proposal, or a call whose task has not been stored yet.
        case started
        case cancellable(@Sendable () -> Void)
    }

    private struct State: Sendable {
        var running: [UInt64: Running] = [:]
        var ready: ReplyQueue
        var drainIsScheduled = false
        var isClosed = false
    }

    enum Admission: Equatable {
        case admitted
        /// The number is in use already, which violates the protocol.
        case duplicate
        case full
    }

    private let state: NIOLockedValueBox<State>
    private let handler: NIOLoopBound<AcceptorHandler>
    private let eventLoop: any EventLoop
    private let limit: Int

    init(_ handler: AcceptorHandler, on eventLoop: any EventLoop, limit: Int, budget: ReplyQueue.Budget) {
        self.state = NIOLockedValueBox(State(ready: ReplyQueue(budget)))
        self.handler = NIOLoopBound(handler, eventLoop: eventLoop)
        self.eventLoop = eventLoop
        self.limit = limit
    }

    /// The number of responses that wait for the socket.
    var readyCount: Int { self.state.withLockedValue { $0.ready.count } }

    func begin(_ call: UInt64) -> Admission {
        self.state.withLockedValue { state in
            if state.running[call] != nil { return .duplicate }
            if state.running.count + state.ready.count >= self.limit { return .full }
            state.running[call] = .started
            return .admitted
        }
    }

    /// Stores the function that cancels a call. The call may be answered already.
    func note(for call: UInt64, cancel: @escaping @Sendable () -> Void) {
        let isClosed = self.state.withLockedValue { state in
            if state.running[call] != nil { state.running[call] = .cancellable(cancel) }
            return state.isClosed
        }
        if isClosed { cancel() }
    }

    /// Only the first answer to a call counts; others are ignored.
    func finish(_ call: UInt64, _ response: PeerResponse, overflow: ReplyQueue.Overflow = .fail) {
        let mustSchedule = self.state.withLockedValue { state in
            guard state.running.removeValue(forKey: call) != nil else { return false }
            return Self.enqueue(call, response, overflow: overflow, &state)
        }
        if mustSchedule { self.scheduleDrain() }
    }

    /// Like `finish`, on the event loop, for a caller that writes the answers itself.
    func finishOnLoop(_ call: UInt64, _ response: PeerResponse) {
        self.state.withLockedValue { state in
            if state.running.removeValue(forKey: call) != nil { state.ready.append(call, response) }
        }
    }

    /// Answers a call that was not admitted.
    func refuse(_ call: UInt64, _ response: PeerResponse) {
        if self.state.withLockedValue({ Self.enqueue(call, response, &$0) }) { self.scheduleDrain() }
    }

    /// The requester no longer waits. A task is cancelled and counts until it has ended. A proposal can't be cancelled
    /// and stops counting at once.
    func cancel(_ call: UInt64) {
        let running = self.state.withLockedValue { state in
            if case .started = state.running[call] { return state.running.removeValue(forKey: call) }
            return state.running[call]
        }
        if case .cancellable(let cancel) = running { cancel() }
    }

    func close() {
        let running = self.state.withLockedValue { state in
            state.isClosed = true
            state.ready.removeAll()
            defer { state.running.removeAll() }
            return state.running
        }
        for case .cancellable(let cancel) in running.values { cancel() }
    }

    /// The next answer to write. After nil, a new answer schedules a drain.
    func next() -> (call: UInt64, response: PeerResponse)? {
        self.state.withLockedValue { state in
            if let first = state.ready.popFirst() { return first }
            state.drainIsScheduled = false
            return nil
        }
    }

    private static func enqueue(
        _ call: UInt64, _ response: PeerResponse, overflow: ReplyQueue.Overflow = .fail, _ state: inout State
    )
        -> Bool
    {
        guard !state.isClosed else { return false }
        state.ready.append(call, response, overflow: overflow)
        if state.drainIsScheduled { return false }
        state.drainIsScheduled = true
        return true
    }

    func scheduleDrain() {
        self.eventLoop.hop { self.handler.value.drainReplies() }
    }
}
