import Glibc
import Synchronization

/// A started program and its process group. The owner must call `collect`, or the process stays a zombie.
public final class ChildProcess: Sendable {
    public enum Ending: Sendable, Equatable {
        case code(CInt)
        case signal(CInt)

        /// The wording is that of Go.
        public var text: String {
            switch self {
            case .code(let code): "exit status \(code)"
            case .signal(let signal): "signal: \(String(cString: strsignal(signal)).lowercased())"
            }
        }
    }

    public let id: pid_t
    /// The reading end of the pipe for the program's output; nil without a pipe. `deinit` closes it.
    public let output: CInt?
    /// Like `output`, for a pipe that has only the standard error.
    let errors: CInt?
    private let ending = Mutex<Ending?>(nil)

    init(id: pid_t, output: CInt?, errors: CInt?) {
        self.id = id
        self.output = output
        self.errors = errors
    }

    deinit { for case let file? in [self.output, self.errors] { close(file) } }

    /// Sends a signal to the whole process group. Does nothing after `collect`, because the id may then belong to another group.
    public func send(_ signal: CInt) {
        self.ending.withLock { if $0 == nil { _ = kill(-self.id, signal) } }
    }

    /// Whether the program itself has ended. Its child processes may still run.
    public var hasEnded: Bool { self.look(WNOHANG) }

    /// Blocks the thread until the program has ended. `collect` is still necessary.
    public func waitForEnd() { while !self.look(0) {} }

    /// Continues the program if Ctrl-Z has stopped it. Other stops are on purpose.
    /// - Returns: true if it was stopped because it has used a terminal that it does not control.
    public func undoTerminalStop() -> Bool {
        var found: siginfo_t = siginfo_t()
        guard waitid(P_PID, id_t(self.id), &found, WSTOPPED | WNOHANG) == 0, found.si_signo == SIGCHLD else {
            return false
        }
        if found._sifields._sigchld.si_status == SIGTSTP { self.send(SIGCONT) }
        return [SIGTTIN, SIGTTOU].contains(found._sifields._sigchld.si_status)
    }

    private func look(_ options: CInt) -> Bool {
        var found = siginfo_t()
        // Any error except an interruption means that there is no such child process.
        if waitid(P_PID, id_t(self.id), &found, WEXITED | WNOWAIT | options) != 0 { return errno != EINTR }
        return found.si_signo == SIGCHLD
    }

    /// Blocks the thread until the program has ended and returns how it ended. Afterwards the system may reuse the process id.
    public func collect() -> Ending {
        self.waitForEnd()
        return self.ending.withLock { ending in
            if let ending { return ending }
            var status: CInt = 0
            while waitpid(self.id, &status, 0) == -1, errno == EINTR {}
            Orphans.forget(self.id)
            // The lower 7 bits are the signal that ended the process. The next 8 bits are the exit code (wait(2)).
            let signal = status & 0x7F
            let found = signal == 0 ? Ending.code((status >> 8) & 0xFF) : .signal(signal)
            ending = found
            return found
        }
    }
}
