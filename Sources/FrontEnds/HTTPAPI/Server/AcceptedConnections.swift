import NIOCore
import Synchronization

/// The connections of one listener that are open, or whose last request is not finished.
final class AcceptedConnections: Sendable {
    private struct State {
        var open: [ObjectIdentifier: any Channel] = [:]
        var isParting = false
        /// Fulfilled when no connection is left.
        var waiting: [EventLoopPromise<Void>] = []
    }

    private let state = Mutex(State())

    /// Call this on the channel's event loop when its handlers are installed.
    /// - Parameter ended: fulfilled when no work for the connection remains.
    func add(_ channel: any Channel, until ended: EventLoopFuture<Void>) {
        let id = ObjectIdentifier(channel)
        let isLate = self.state.withLock { state in
            state.open[id] = channel
            return state.isParting
        }
        ended.whenComplete { _ in self.remove(id) }
        // It was accepted before the listener closed, so it was not notified yet.
        if isLate { Self.part(channel) }
    }

    private func remove(_ id: ObjectIdentifier) {
        let told = self.state.withLock { state -> [EventLoopPromise<Void>] in
            state.open[id] = nil
            guard state.open.isEmpty else { return [] }
            defer { state.waiting = [] }
            return state.waiting
        }
        for promise in told { promise.succeed() }
    }

    /// Tells each connection to answer its current requests and then close.
    func part() {
        let open = self.state.withLock { state in
            state.isParting = true
            return Array(state.open.values)
        }
        for channel in open { Self.part(channel) }
    }

    private static func part(_ channel: any Channel) {
        channel.pipeline.fireUserInboundEventTriggered(ChannelShouldQuiesceEvent())
    }

    func close() {
        for channel in self.state.withLock({ Array($0.open.values) }) { channel.close(promise: nil) }
    }

    /// Fulfilled when no connection is left. Call this only when no new connection can be added.
    func ended(on loop: any EventLoop) -> EventLoopFuture<Void> {
        let promise = loop.makePromise(of: Void.self)
        let isEmpty = self.state.withLock { state in
            if !state.open.isEmpty { state.waiting.append(promise) }
            return state.open.isEmpty
        }
        if isEmpty { promise.succeed() }
        return promise.futureResult
    }
}
