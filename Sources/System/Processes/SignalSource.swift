import Dispatch
import Glibc
import Synchronization

/// Calls a function for a signal, which then no longer ends the process.
public final class SignalSource: Sendable {
    /// Dispatch begins to watch a signal on another thread, a moment later. One that comes before sets its bit here.
    private static let early: Atomic<UInt64> = Atomic(0)
    // Dispatch's sources can be cancelled from any thread, but their types are not marked as Sendable.
    private nonisolated(unsafe) let source: any DispatchSourceSignal

    /// - Parameter number: below 64.
    public init(_ number: Int32, on queue: DispatchQueue, _ body: @escaping @Sendable () -> Void) {
        let bit: UInt64 = 1 << number
        // This also creates the variable, which a signal handler must not do.
        Self.early.bitwiseAnd(~bit, ordering: .relaxed)
        signal(number) { SignalSource.early.bitwiseOr(1 << $0, ordering: .relaxed) }
        self.source = DispatchSource.makeSignalSource(signal: number, queue: queue)
        self.source.setRegistrationHandler {
            if Self.early.bitwiseAnd(~bit, ordering: .relaxed).oldValue & bit != 0 { body() }
        }
        self.source.setEventHandler(handler: body)
        self.source.resume()
    }

    deinit { self.cancel() }

    public func cancel() { self.source.cancel() }
}
