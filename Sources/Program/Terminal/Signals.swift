import Dispatch
import Glibc
import Processes

/// Reports the signals that ask this process to end.
public final class Signals: Sendable {
    public static let watched = [SIGINT, SIGTERM, SIGHUP, SIGQUIT]
    private let sources: [SignalSource]

    /// These signals no longer end the process by themselves. If SIGHUP was already ignored at the start (nohup), it
    /// stays ignored.
    public init(_ body: @escaping @Sendable (Int32) -> Void) {
        self.sources = Self.watched.compactMap { number in
            var before: sigaction = sigaction()
            sigaction(number, nil, &before)
            let wasIgnored: Bool =
                unsafeBitCast(before.__sigaction_handler.sa_handler, to: Int.self)
                == unsafeBitCast(SIG_IGN, to: Int.self)
            return wasIgnored && number == SIGHUP ? nil : SignalSource(number, on: .global()) { body(number) }
        }
    }
}
