import Dispatch
import Glibc

/// Reports the signals that ask this process to end.
public final class Signals: Sendable {
    public static let watched = [SIGINT, SIGTERM, SIGHUP, SIGQUIT]
    // Dispatch's sources can be cancelled from any thread, but their types are not marked as Sendable.
    private nonisolated(unsafe) let sources: [any DispatchSourceSignal]

    /// These signals no longer end the process by themselves. If SIGHUP was already ignored at the start (nohup), it
    /// stays ignored.
    public init(_ body: @escaping @Sendable (Int32) -> Void) {
        self.sources = Self.watched.compactMap { number in
            let before = Glibc.signal(number, SIG_IGN)
            let wasIgnored = unsafeBitCast(before, to: Int.self) == unsafeBitCast(SIG_IGN, to: Int.self)
            if wasIgnored, number == SIGHUP { return nil }
            let source = DispatchSource.makeSignalSource(signal: number, queue: .global())
            source.setEventHandler { body(number) }
            source.resume()
            return source
        }
    }

    deinit { self.sources.forEach { $0.cancel() } }
}
