import FoundationEssentials
import NIOConcurrencyHelpers
import NIOCore
import Protocol
import Synchronization
import Threads
import Units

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
    private let connections: AcceptedConnections
    private let limit: Int
    /// The most bytes of one response.
    private let largest: Int
    private static let batchBytes: Int = 256 << 10
    /// In bytes. Encoding a larger body would hold up the other connections.
    private static let largestOnLoop: Int = 128 << 10

    init(
        _ handler: AcceptorHandler, on eventLoop: any EventLoop, settings: TransportSettings, budget: ReplyQueue.Budget
    ) {
        self.state = NIOLockedValueBox(State(ready: ReplyQueue(budget)))
        self.handler = NIOLoopBound(handler, eventLoop: eventLoop)
        self.eventLoop = eventLoop
        self.connections = handler.surroundings.registry
        self.limit = settings.inboundCallsMax
        self.largest = settings.frameBytes.rawValue - FrameWriter.overhead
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

    /// Answers an admitted call in a task. Call this on the event loop.
    /// - Parameter startsOnLoop: saves two switches of threads. `answer` must move longer work to another executor.
    func run(
        _ call: UInt64, startsOnLoop: Bool = false, overflow: ReplyQueue.Overflow = .fail,
        _ answer: @escaping @Sendable () async -> PeerResponse
    ) {
        let task: Task<Void, Never>
        if startsOnLoop {
            task = Task.immediate(executorPreference: EventLoopExecutor(self.eventLoop)) {
                let response: PeerResponse = await answer()
                if response.http.body.count <= Self.largestOnLoop {
                    return self.finish(call, response, overflow: overflow)
                }
                Task { self.finish(call, response, overflow: overflow) }
            }
        } else {
            task = Task { self.finish(call, await answer(), overflow: overflow) }
        }
        self.note(for: call) { task.cancel() }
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
        // `PeerListener.beginShutdown` has the reason.
        if self.connections.isShutDown.load(ordering: .sequentiallyConsistent), response.http.status >= 500 { return }
        // A large response is encoded here, by the thread that has made it.
        let payload: ReplyQueue.Payload =
            ReplyQueue.isSmall(response) ? .small(response) : .encoded(self.encode(response))
        let mustSchedule = self.state.withLockedValue { state in
            guard state.running.removeValue(forKey: call) != nil else { return false }
            return Self.enqueue(call, payload, overflow: overflow, &state)
        }
        if mustSchedule { self.scheduleDrain() }
    }

    /// Like `finish`, on the event loop, for a caller that writes the answers itself.
    func finishOnLoop(_ call: UInt64, _ response: PeerResponse) {
        self.state.withLockedValue { state in
            if state.running.removeValue(forKey: call) != nil { state.ready.append(call, .small(response)) }
        }
    }

    /// Answers a call that was not admitted.
    func refuse(_ call: UInt64, _ response: PeerResponse) {
        if self.state.withLockedValue({ Self.enqueue(call, .small(response), &$0) }) { self.scheduleDrain() }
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

    /// - Returns: true if the batch is full. The caller must then ask again.
    func writeBatch(into buffer: inout ByteBuffer) -> Bool {
        while buffer.readableBytes < Self.batchBytes, let (call, payload) = self.next() {
            let bytes: [UInt8] =
                switch payload {
                case .small(let response): self.encode(response)
                case .encoded(let bytes): bytes
                }
            FrameWriter.write(.response, call: call, payload: bytes, into: &buffer)
        }
        return buffer.readableBytes >= Self.batchBytes
    }

    private func encode(_ response: PeerResponse) -> [UInt8] {
        if let bytes = response.wireBytes, bytes.count <= self.largest { return bytes }
        let text: String = "the response is larger than the \(self.largest) bytes that a frame can carry"
        return PeerResponse.failure(.failed, text).wireBytes ?? []
    }

    /// The next answer to write. After nil, a new answer schedules a drain.
    private func next() -> ReplyQueue.Reply? {
        self.state.withLockedValue { state in
            if let first = state.ready.popFirst() { return first }
            state.drainIsScheduled = false
            return nil
        }
    }

    private static func enqueue(
        _ call: UInt64, _ payload: ReplyQueue.Payload, overflow: ReplyQueue.Overflow = .fail, _ state: inout State
    )
        -> Bool
    {
        guard !state.isClosed else { return false }
        state.ready.append(call, payload, overflow: overflow)
        if state.drainIsScheduled { return false }
        state.drainIsScheduled = true
        return true
    }

    private func scheduleDrain() {
        self.eventLoop.hop { self.handler.value.drainReplies() }
    }
}

extension PeerRequest {
    /// True if the handler only passes the request on: to its caller's lane, or to the replica.
    var startsOnLoop: Bool {
        switch self.kind {
        // A request without a header is an agent's own, and may read the next part of a long response.
        case .http(let http)?: !http.headers.isEmpty && http.target.utf8.count <= 1024 && http.body.count <= 16 << 10
        case .sessionRenew?: true
        default: false
        }
    }
}
