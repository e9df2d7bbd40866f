import Dispatch
import Glibc
import Processes
import Terminal

/// Ties a command to the process that holds its lock.
final class LockedChild {
    /// The seconds between SIGTERM and SIGKILL.
    static let grace: Int = 5

    private let sources: [SignalSource]
    private var groupGuard: GroupGuard?

    init(_ child: TerminalChild) {
        // A stopped holder renews no session, while its command goes on. A stopped command would keep the lock for nothing.
        signal(SIGTSTP, SIG_IGN)
        self.sources =
            [SIGUSR1, SIGUSR2].map { number in SignalSource(number, on: .global()) { child.send(number) } }
            + [SignalSource(SIGCHLD, on: .global()) { Self.handleStop(of: child) }]
        Self.handleStop(of: child)
        do {
            self.groupGuard = try GroupGuard(of: child.id)
        } catch {
            Output.error("Warning: the command would go on if this process is killed: \(error)")
        }
    }

    private static func handleStop(of child: TerminalChild) {
        guard child.undoTerminalStop() else { return }
        Output.error(
            "Warning: the command waits for the terminal, and keeps the lock. End it, and run it in the foreground")
    }

    /// Call it when the command has ended, before it is collected.
    func release() {
        for source in self.sources { source.cancel() }
        exchange(&self.groupGuard, with: nil)?.dismiss()
    }
}
