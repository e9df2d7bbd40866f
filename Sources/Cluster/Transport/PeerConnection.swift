import Certificates
import Logging
import NIOConcurrencyHelpers
import NIOCore
import NIOPosix
import NIOSSL
import Protocol
import Raft
import Synchronization
import Threads
import Units

/// The connection to one address. It is opened at once, and again after each failure, until it is closed (but see
/// `reconnectsOnDemand`). All methods may be called from any thread. Except for the async `call`, they return without
/// waiting for the network.
public final class PeerConnection: Sendable {
    /// The state that all connections of a pool share.
    struct Surroundings: Sendable {
        let security: TransportSecurity
        let local: LocalPeer
        let settings: TransportSettings
        let logger: Logger
        var events: @Sendable (PeerEvent) -> Void
        var serverName: LoopTransfer.Kind?
        /// Nil for the servers of the own cluster.
        var link: LinkTrust?
        /// Outlives the connections, so that a reopened connection does not repeat log lines.
        let logThrottle = LogThrottle()
    }

    enum Phase: Sendable {
        /// Connecting, greeting, or waiting for the next attempt.
        case away
        case ready(NIOLoopBound<InitiatorHandler>, RemotePeer)
        case closed
    }

    struct State: Sendable {
        var phase = Phase.away
        var calls = CallTable()
        var raft: RaftQueue
        var drainIsScheduled = false
        /// When the call timers fire, the earliest last.
        var timers: [NIODeadline] = []
        /// The number of consecutive attempts without a greeting.
        var failures = 0
        /// The peer whose connection was lost, until the next attempt has ended.
        var lostPeer: RemotePeer?
        /// Counts the attempts to connect. One attempt may open several channels, because a name may have several addresses.
        var attempt: UInt64 = 0
        /// The attempt has led to a greeting or has failed. Later reports from its channels are ignored.
        var isAttemptOver = true
        /// The wait after a failure is over, and the next call begins an attempt. See `reconnectsOnDemand`.
        var awaitsDemand: Bool = false
        /// The channel that was chosen for this attempt.
        var channel: (any Channel)?
        /// The channels that `renew` has replaced, by `RemotePeer.connection`, with the calls that were sent on each.
        var former: [UInt64: (channel: any Channel, calls: [UInt64])] = [:]
    }

    /// The `host:port` that was given to the pool.
    public let address: String
    let peerAddress: PeerAddress
    let eventLoop: any EventLoop
    let surroundings: Surroundings
    let state: NIOLockedValueBox<State>
    let received = Synchronization.Atomic<Int>(0)

    init(_ address: PeerAddress, on eventLoop: any EventLoop, _ surroundings: Surroundings) {
        self.address = address.description
        self.peerAddress = address
        self.eventLoop = eventLoop
        self.surroundings = surroundings
        self.state = NIOLockedValueBox(State(raft: RaftQueue(surroundings.settings)))
    }

    /// The peer at the other end; nil while there is no connection.
    public var remote: RemotePeer? {
        self.state.withLockedValue { state in
            guard case .ready(_, let peer) = state.phase else { return nil }
            return peer
        }
    }

    /// The number of Raft messages that were dropped because the queue was full or the connection was lost.
    public var droppedRaftMessages: UInt64 { self.state.withLockedValue { $0.raft.dropped } }

    /// All bytes that have arrived. They tell a busy peer from a silent one.
    public var receivedBytes: Int { self.received.load(ordering: .relaxed) }

    /// True if a call of another traffic class leaves enough room for those of the cluster.
    var hasSpareRoom: Bool {
        self.state.withLockedValue {
            $0.calls.count < self.surroundings.settings.sharedCallsMax && $0.calls.unsentBytes < Self.batchBytes
        }
    }

    /// True if the connection could not be opened again after a failure.
    var keepsFailing: Bool { self.state.withLockedValue { $0.failures > 1 } }

    // MARK: Raft

    /// Queues a message and returns at once; delivery is not guaranteed. Messages that are queued while a connection is
    /// being opened are sent when it is ready. Messages that are queued when it breaks are dropped.
    public func send(raft message: Raft.Message) { self.send(raft: CollectionOfOne(message)) }

    /// Queues a batch with a single lock and a single wake-up.
    public func send(raft messages: some Collection<Raft.Message>) {
        let mustSchedule = self.state.withLockedValue { state in
            if case .closed = state.phase { return false }
            for message in messages { state.raft.append(message) }
            return Self.claimDrain(&state)
        }
        if mustSchedule { self.scheduleDrain() }
    }

    // MARK: Calls

    /// Identifies a call for `cancel`.
    public struct CallNumber: Sendable, Hashable {
        let number: UInt64
    }

    /// Sends a request and returns the answer, even if the answer says that the request failed on the other side.
    /// `timeout` covers both the connection and the answer. It is also sent with the request, unless the request has
    /// its own timeout. If the task is cancelled, the call ends and the other side is told.
    public func call(_ request: PeerRequest, timeout: Duration) async throws(TransportError) -> PeerResponse {
        let cancellation = NIOLockedValueBox<(isCancelled: Bool, number: CallNumber?)>((false, nil))
        let result = await withTaskCancellationHandler {
            await withCheckedContinuation {
                (continuation: CheckedContinuation<Result<PeerResponse, TransportError>, Never>) in
                let number = self.call(request, timeout: timeout) { continuation.resume(returning: $0) }
                let isCancelled = cancellation.withLockedValue { state in
                    state.number = number
                    return state.isCancelled
                }
                if isCancelled, let number { self.cancel(number) }
            }
        } onCancel: {
            let number = cancellation.withLockedValue { state in
                state.isCancelled = true
                return state.number
            }
            if let number { self.cancel(number) }
        }
        return try result.get()
    }

    /// Sends a request without a task. `completion` is called exactly once and must return quickly. It runs on an event
    /// loop, or on this thread if the error is found at once. Returns nil if `completion` has been called already.
    @discardableResult
    public func call(
        _ request: PeerRequest, timeout: Duration,
        completion: @escaping @Sendable (Result<PeerResponse, TransportError>) -> Void
    ) -> CallNumber? {
        let amount = TimeAmount(max(.zero, min(timeout, .seconds(24 * 3600))))
        let deadline = NIODeadline.now() + amount
        do throws(TransportError) {
            let encoded = try self.encode(request, timeout: amount)
            let added = try self.add(encoded, deadline: deadline, completion)
            if added.mustSchedule { self.scheduleDrain() }
            if added.mustSetTimer { self.setTimer(deadline) }
            if added.mustConnect { self.start() }
            return CallNumber(number: added.number)
        } catch {
            completion(.failure(error))
            return nil
        }
    }

    /// Calls are usually written when the event loop has read all its clients. The peer idles meanwhile, and then this
    /// node does. This writes them sooner if many wait. It suits reads: smaller batches make writes dearer.
    public func writeIfManyWait() {
        if self.eventLoop.inEventLoop, self.state.withLockedValue({ $0.calls.unsentCount }) >= 24 { self.drain() }
    }

    private func encode(_ request: PeerRequest, timeout: TimeAmount) throws(TransportError) -> [UInt8] {
        var request = request
        if request.timeoutMs == 0 { request.timeoutMs = UInt32(clamping: timeout.nanoseconds / 1_000_000) }
        let limit = self.surroundings.settings.frameBytes.rawValue - FrameWriter.overhead
        guard let bytes = request.wireBytes else { throw .requestTooLarge(bytes: Int(Int32.max), limit: limit) }
        guard bytes.count <= limit else { throw .requestTooLarge(bytes: bytes.count, limit: limit) }
        return bytes
    }

    private typealias Added = (number: UInt64, mustSchedule: Bool, mustSetTimer: Bool, mustConnect: Bool)

    private func add(
        _ request: [UInt8], deadline: NIODeadline, _ completion: @escaping CallTable.Completion
    ) throws(TransportError) -> Added {
        let settings = self.surroundings.settings
        let result = self.state.withLockedValue { state -> Result<Added, TransportError> in
            if case .closed = state.phase { return .failure(.shutDown) }
            do throws(TransportError) {
                let number = try state.calls.add(
                    request, deadline: deadline, settings: settings, completion: completion)
                let mustConnect: Bool = exchange(&state.awaitsDemand, with: false)
                return .success((number, Self.claimDrain(&state), Self.claimTimer(deadline, &state), mustConnect))
            } catch {
                return .failure(error)
            }
        }
        return try result.get()
    }

    /// Ends a call with `.cancelled` if it is still running, and tells the other side.
    public func cancel(_ number: CallNumber) {
        let (call, mustSchedule) = self.state.withLockedValue { state in
            (state.calls.abandon(number.number), Self.claimDrain(&state))
        }
        if mustSchedule { self.scheduleDrain() }
        if let call { call.completion(.failure(.cancelled(sent: call.isSent))) }
    }

    // MARK: The call timer

    /// Returns true when no timer fires by this deadline. The caller must then set one.
    private static func claimTimer(_ deadline: NIODeadline, _ state: inout State) -> Bool {
        if let earliest = state.timers.last, earliest <= deadline { return false }
        state.timers.append(deadline)
        return true
    }

    /// A timer serves all calls. An answered call does not change it. The timer then fires without effect.
    private func setTimer(_ deadline: NIODeadline) {
        self.eventLoop.scheduleTask(deadline: deadline) { self.timerFired(deadline) }
    }

    private func timerFired(_ deadline: NIODeadline) {
        let (expired, next, mustSchedule) = self.state.withLockedValue { state in
            state.timers.removeAll { $0 == deadline }
            let (expired, next) = state.calls.expire(at: .now())
            return (expired, next.flatMap { Self.claimTimer($0, &state) ? $0 : nil }, Self.claimDrain(&state))
        }
        if let next { self.setTimer(next) }
        if mustSchedule { self.scheduleDrain() }
        for call in expired { call.completion(.failure(.timedOut(sent: call.isSent))) }
    }

    // MARK: Draining

    /// Returns true when a drain is needed and nobody has scheduled one yet. The caller must then schedule it.
    private static func claimDrain(_ state: inout State) -> Bool {
        guard case .ready = state.phase, !state.drainIsScheduled else { return false }
        guard !state.raft.isEmpty || state.calls.hasSomethingToWrite else { return false }
        state.drainIsScheduled = true
        return true
    }

    private func scheduleDrain() {
        self.eventLoop.hop { self.drain() }
    }

    private func drain() {
        let handler = self.state.withLockedValue { state -> NIOLoopBound<InitiatorHandler>? in
            guard case .ready(let handler, _) = state.phase else {
                state.drainIsScheduled = false
                return nil
            }
            return handler
        }
        handler?.value.drain()
    }

    struct Batch: Sendable {
        var raft: [Raft.Message] = []
        var cancels: [UInt64] = []
        var requests: [(number: UInt64, request: [UInt8])] = []
        var isEmpty: Bool { self.raft.isEmpty && self.cancels.isEmpty && self.requests.isEmpty }
    }

    private static let batchBytes = 1 << 20
    private static let batchItems = 1024

    /// The next data to write, Raft messages first. After an empty batch, new data schedules a drain.
    func nextBatch(for peer: RemotePeer) -> Batch {
        self.state.withLockedValue { state in
            var batch = Batch()
            guard case .ready(_, let current) = state.phase, current.connection == peer.connection else { return batch }
            let queued = state.raft.bytes
            while batch.raft.count < Self.batchItems, queued - state.raft.bytes < Self.batchBytes,
                let message = state.raft.popFirst()
            {
                batch.raft.append(message)
            }
            while batch.cancels.count < Self.batchItems, let number = state.calls.nextCancel() {
                batch.cancels.append(number)
            }
            var bytes = 0
            while batch.requests.count < Self.batchItems, bytes < Self.batchBytes, let next = state.calls.nextToSend() {
                batch.requests.append(next)
                bytes += next.request.count
            }
            if batch.isEmpty { state.drainIsScheduled = false }
            return batch
        }
    }
}
