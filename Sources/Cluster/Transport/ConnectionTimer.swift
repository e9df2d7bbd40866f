import NIOCore

/// The one timer of a connection. It is bound to the connection's event loop.
///
/// To cancel a timer, NIO searches all others, which takes quadratic time when thousands of agents connect. So a timer that
/// is no longer wanted releases its action, and fires without effect.
final class ConnectionTimer {
    private var action: (() -> Void)?
    private var number: UInt64 = 0

    /// Replaces the earlier action.
    func set(_ deadline: NIODeadline, on loop: any EventLoop, _ action: @escaping () -> Void) {
        let number: UInt64 = self.number + 1
        (self.number, self.action) = (number, action)
        loop.assumeIsolated().scheduleTask(deadline: deadline) {
            guard self.number == number, let action = self.action else { return }
            self.action = nil
            action()
        }
    }

    func cancel() { self.action = nil }
}
