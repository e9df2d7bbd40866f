import Dispatch
import FoundationEssentials
import Glibc
import Processes
import Synchronization

/// A command of the user. It controls the terminal from the start if that is its input, and otherwise once it uses it.
public final class TerminalChild: Sendable {
    private let process: ChildProcess
    /// The open terminal, while the command controls it.
    private let terminal: Mutex<Int32?> = Mutex(nil)

    /// Returns the words of `$SHELL -c LINE`. Consul runs commands in this way.
    public static func shell(_ words: [String]) -> [String] {
        let shell = ProcessInfo.processInfo.environment["SHELL"] ?? ""
        return [shell.isEmpty ? "/bin/sh" : shell, "-c", words.joined(separator: " ")]
    }

    /// - Parameters:
    ///   - more: variables that are added to the environment of this process.
    ///   - takesInput: whether the command gets the standard input of this process. Otherwise it gets `/dev/null`.
    public init(_ words: [String], more: [String: String], takesInput: Bool) throws {
        // The user's shell may have opened files for the command, for example with `3>log`.
        let program = Program(
            words, environment: more, input: takesInput ? .inherited : .nothing, output: .inherited, inheritsFiles: true
        )
        do {
            self.process = try program.start()
        } catch {
            throw CommandFailure("Error starting handler: \(error)")
        }
        if takesInput, isatty(0) == 1 { _ = self.giveTerminal() }
    }

    private func giveTerminal() -> Bool {
        self.terminal.withLock { (terminal: inout Int32?) -> Bool in
            let file: Int32 = terminal ?? open("/dev/tty", O_RDONLY | O_CLOEXEC)
            guard file >= 0 else { return false }
            defer { if terminal == nil { close(file) } }
            guard tcgetpgrp(file) == getpgrp() else { return false }
            _ = Glibc.signal(SIGTTOU, SIG_IGN)
            guard tcsetpgrp(file, self.id) == 0 else { return false }
            terminal = file
            // The command may have tried to read before it controlled the terminal, which stops it.
            self.send(SIGCONT)
            return true
        }
    }

    public var id: pid_t { self.process.id }

    /// Sends a signal to the command and its child processes.
    public func send(_ signal: Int32) { self.process.send(signal) }

    /// Continues the command after Ctrl-Z, or after its first use of the terminal.
    /// - Returns: true if it still waits for the terminal, which another job has.
    public func undoTerminalStop() -> Bool { self.process.undoTerminalStop() && !self.giveTerminal() }

    /// True while a process of the command's group runs. `kill` would count zombies too, but these have no `exe` (proc(5)).
    public var hasRunningProcess: Bool {
        let names: [String] = (try? FileManager.default.contentsOfDirectory(atPath: "/proc")) ?? []
        return names.compactMap { pid_t($0) }.contains {
            getpgid($0) == self.id && (access("/proc/\($0)/exe", F_OK) == 0 || errno != ENOENT)
        }
    }

    /// Calls `body` when the command has ended. `collect` is still necessary.
    public func whenEnded(_ body: @escaping @Sendable () -> Void) {
        let process = self.process
        DispatchQueue(label: "serai-child").async {
            process.waitForEnd()
            body()
        }
    }

    /// Returns how the command ended. Afterwards the system may reuse the process id.
    public func collect() -> ChildProcess.Ending {
        let ending = self.process.collect()
        if let file = self.terminal.withLock({ exchange(&$0, with: nil) }) {
            _ = tcsetpgrp(file, getpgrp())
            close(file)
        }
        return ending
    }
}
