import Glibc

/// Ends a process group when this process ends, even by SIGKILL. The guard is this program once more, in a group of its own. It
/// waits for the end of a pipe that only this process holds open.
public final class GroupGuard: Sendable {
    private let process: ChildProcess
    private let lifeline: CInt

    private static let argument: String = "--guard-process-group"

    public init(of group: pid_t) throws(LaunchFailure) {
        let ends: (reading: CInt, writing: CInt) = try Program.makePipe()
        defer { close(ends.reading) }
        do throws(LaunchFailure) {
            self.process = try Program(["/proc/self/exe", Self.argument, "\(group)"], input: .file(ends.reading))
                .start()
        } catch {
            close(ends.writing)
            throw error
        }
        self.lifeline = ends.writing
    }

    /// Ends the guard, and leaves the group alone. Call it once.
    public func dismiss() {
        self.process.send(SIGKILL)
        _ = self.process.collect()
        close(self.lifeline)
    }

    /// The program calls this first. It returns unless this process is a guard.
    /// - Parameter grace: the seconds between SIGTERM and SIGKILL.
    public static func serve(_ arguments: [String], grace: Int) {
        guard arguments.count == 2, arguments[0] == self.argument, let group = pid_t(arguments[1]), group > 1 else {
            return
        }
        for number in [SIGINT, SIGTERM, SIGHUP, SIGQUIT] { signal(number, SIG_IGN) }
        var byte: UInt8 = 0
        while read(0, &byte, 1) < 0, errno == EINTR {}
        kill(-group, SIGTERM)
        kill(-group, SIGCONT)
        for _ in 0..<grace * 50 {
            // Another group may get the id as soon as this one is gone.
            if kill(-group, 0) != 0 { exit(0) }
            usleep(20_000)
        }
        kill(-group, SIGKILL)
        exit(0)
    }
}
