import Logging
import NIOCore
import NIOSSL
import Synchronization

/// The state that the listeners of one proxy share.
final class ProxyState: Sendable {
    /// Connections from the mesh.
    let inbound: OpenConnections
    /// Connections from programs on this machine.
    let outbound: OpenConnections
    let calls: CallCounter
    let logger: Logger
    /// The listener for connections from the mesh; nil until it has opened.
    let listener = Mutex<(any Channel)?>(nil)
    /// True while only Envoy could admit callers. The listener is then closed, so that the check of its port fails.
    let needsEnvoy: Mutex<Bool> = Mutex(false)
    private let held = Mutex<ProxyCredentials?>(nil)

    /// The time limit for the TLS handshake.
    static let greetingTime = TimeAmount.seconds(10)

    init(_ definition: ProxyDefinition, logger: Logger) {
        self.inbound = OpenConnections(limit: definition.mostInbound ?? definition.mostConnections)
        self.outbound = OpenConnections(limit: definition.mostConnections)
        (self.calls, self.logger) = (CallCounter(service: definition.service), logger)
    }

    var credentials: ProxyCredentials? { self.held.withLock { $0 } }

    func use(_ credentials: ProxyCredentials) { self.held.withLock { $0 = credentials } }

    /// A promise for the end of the TLS handshake. The channel is closed when that takes longer than `limit` from now.
    static func greeting(
        on channel: any Channel, within limit: TimeAmount = ProxyState.greetingTime
    ) -> EventLoopPromise<Void> {
        let promise = channel.eventLoop.makePromise(of: Void.self)
        let alarm = channel.eventLoop.scheduleTask(in: limit) { channel.close(promise: nil) }
        promise.futureResult.whenComplete { _ in alarm.cancel() }
        return promise
    }

    /// Connects two channels of the same event loop. Closes both when one of them is closed already.
    static func join(_ left: any Channel, _ right: any Channel) {
        do {
            try RelayEnd.join(left, right)
        } catch {
            left.close(promise: nil)
            right.close(promise: nil)
        }
    }
}
