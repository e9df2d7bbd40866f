import DequeModule
import Protocol
import Synchronization

/// Gives numbers to this process's writes, so that the state machine applies each only once, however often it is
/// retried. The client id is the same for the whole process.
public final class RequestTracker: Sendable {
    public struct Ticket: Sendable {
        public var client: UInt64
        public var sequence: UInt64
    }

    private struct State {
        /// Whether each request is finished, by sequence number from `first` on.
        var finished = Deque<Bool>()
        var first: UInt64 = 1
    }

    private let client: UInt64
    private let state = Mutex(State())

    public init(client: UInt64) { self.client = client }

    public func begin() -> Ticket {
        self.state.withLock { state in
            state.finished.append(false)
            return Ticket(client: self.client, sequence: state.first + UInt64(state.finished.count) - 1)
        }
    }

    /// Call this when the result has arrived, or when nobody needs it and it will not be requested again.
    public func end(_ ticket: Ticket) {
        self.state.withLock { state in
            state.finished[Int(ticket.sequence - state.first)] = true
            while state.finished.first == true {
                state.finished.removeFirst()
                state.first += 1
            }
        }
    }

    /// Adds the number to an envelope for one attempt.
    public func stamp(_ envelope: inout LogEnvelope, _ ticket: Ticket) {
        envelope.client = ticket.client
        envelope.sequence = ticket.sequence
        envelope.lowestOutstanding = self.state.withLock { $0.first }
    }

    /// Adds the number to a whole forwarded request.
    public func stamp(_ request: inout PeerHTTPRequest, _ ticket: Ticket) {
        request.client = ticket.client
        request.sequence = ticket.sequence
        request.lowestOutstanding = self.state.withLock { $0.first }
    }
}
