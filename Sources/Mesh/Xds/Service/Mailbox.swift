import GRPC
import Synchronization

/// The events of one stream: the client's next message and the newest configuration. One task reads them.
final class Mailbox: Sendable {
    enum Event: Sendable {
        case message([UInt8])
        case resources(ResourceSet)
        /// It is time to send refused resources again.
        case retry
        /// Nil if the client has ended the stream.
        case end(XdsError?)
    }

    private struct State {
        var message: [UInt8]?
        /// True if the client's next message was requested but has not arrived.
        var isAsking = false
        var resources: ResourceSet?
        var isRetryDue = false
        var end: XdsError??
        var reader: CheckedContinuation<Event, Never>?

        /// The end comes first, then messages, then configurations, then a retry.
        mutating func take() -> Event? {
            if let end = self.end { return .end(end) }
            if let message = self.message {
                self.message = nil
                return .message(message)
            }
            if self.resources == nil, self.isRetryDue {
                self.isRetryDue = false
                return .retry
            }
            defer { self.resources = nil }
            return self.resources.map(Event.resources)
        }
    }

    private let call: ServerCall
    private let state = Mutex(State())

    init(_ call: ServerCall) { self.call = call }

    /// Replaces an earlier configuration that was not handled yet.
    func put(_ resources: ResourceSet) { self.change { $0.resources = resources } }

    func retry() { self.change { $0.isRetryDue = true } }

    /// Only the first end counts.
    func end(_ error: XdsError?) { self.change { if $0.end == nil { $0.end = .some(error) } } }

    private func change(_ body: (inout State) -> Void) {
        let woken = self.state.withLock { state -> (CheckedContinuation<Event, Never>, Event)? in
            body(&state)
            guard let reader = state.reader, let event = state.take() else { return nil }
            state.reader = nil
            return (reader, event)
        }
        if let (reader, event) = woken { reader.resume(returning: event) }
    }

    /// Reads the client's next message only after the previous one was handled.
    func next() async -> Event {
        let isToAsk = self.state.withLock { state in
            defer { state.isAsking = state.isAsking || state.message == nil }
            return !state.isAsking && state.message == nil
        }
        if isToAsk {
            self.call.next { result in
                self.change { state in
                    state.isAsking = false
                    switch result {
                    case .success(let message?): state.message = message
                    case .success(nil), .failure: if state.end == nil { state.end = .some(nil) }
                    }
                }
            }
        }
        return await withCheckedContinuation { reader in
            let event = self.state.withLock { state -> Event? in
                let event = state.take()
                if event == nil { state.reader = reader }
                return event
            }
            if let event { reader.resume(returning: event) }
        }
    }
}
