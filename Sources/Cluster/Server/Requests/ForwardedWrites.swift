import Protocol
import Synchronization
import Transport
import Units

/// A connection for calls.
public protocol CallConnection: Sendable {
    associatedtype CallNumber: Sendable
    /// `completion` is called once on any thread. Returns nil if it was already called.
    func call(
        _ request: PeerRequest, timeout: Duration,
        completion: @escaping @Sendable (Result<PeerResponse, TransportError>) -> Void
    ) -> CallNumber?
    /// Ends a call with `.cancelled`, unless it has already ended.
    func cancel(_ number: CallNumber)
}

extension PeerConnection: CallConnection {}

/// The writes that are being forwarded to another server. They are cancelled as soon as that server is known to have
/// lost its leadership. Otherwise they would wait for a silently disconnected leader until its connection times out.
public final class ForwardedWrites<Connection: CallConnection>: Sendable {
    private struct Write: Sendable {
        var leader: NodeID
        var connection: Connection
        /// Nil until the call was made.
        var number: Connection.CallNumber?
    }

    private struct State: Sendable {
        var open: [UInt64: Write] = [:]
        var last: UInt64 = 0
    }

    private let state = Mutex(State())

    public init() {}

    /// Sends a request to `leader`. The result is `.cancelled` if another server becomes the leader. `completion` is
    /// called once on any thread and must return quickly.
    public func call(
        _ request: PeerRequest, to leader: NodeID, over connection: Connection, timeout: Nanoseconds,
        isStillLeader: @Sendable () -> Bool,
        completion: @escaping @Sendable (Result<PeerResponse, TransportError>) -> Void
    ) {
        let write = self.state.withLock { state in
            state.last += 1
            state.open[state.last] = Write(leader: leader, connection: connection)
            return state.last
        }
        let time = Duration.nanoseconds(Int64(clamping: timeout.rawValue))
        let number = connection.call(request, timeout: time) { result in
            self.state.withLock { _ = $0.open.removeValue(forKey: write) }
            completion(result)
        }
        guard let number else { return }
        self.state.withLock { $0.open[write]?.number = number }
        // The leader may have changed before this write was registered.
        if !isStillLeader() { connection.cancel(number) }
    }

    /// Call this when another server has become the leader, or there is none.
    public func giveUp(exceptTo leader: NodeID?) {
        let former = self.state.withLock { state in
            state.open.filter { $0.value.leader != leader }.sorted { $0.key < $1.key }.map(\.value)
        }
        for write in former {
            if let number = write.number { write.connection.cancel(number) }
        }
    }
}
