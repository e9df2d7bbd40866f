import Glibc
import Synchronization

/// Process 1 of a container inherits each process whose parent has ended. Each stays a zombie until it is collected.
public enum Orphans {
    private struct Own {
        var ids: Set<pid_t> = []
        /// A child may end before its id is known.
        var starting: Int = 0
    }

    private static let own: Mutex<Own> = Mutex(Own())

    /// Runs `spawn`, and leaves the new child to its `ChildProcess`.
    static func exempt(_ spawn: () -> (code: CInt, id: pid_t)) -> (code: CInt, id: pid_t) {
        self.own.withLock { $0.starting += 1 }
        let result: (code: CInt, id: pid_t) = spawn()
        self.own.withLock { own in
            own.starting -= 1
            if result.code == 0 { own.ids.insert(result.id) }
        }
        return result
    }

    static func forget(_ id: pid_t) { self.own.withLock { _ = $0.ids.remove(id) } }

    /// Collects those that have ended. It does not wait, and may leave some for the next call.
    public static func collect() {
        while true {
            var found: siginfo_t = siginfo_t()
            guard waitid(P_ALL, 0, &found, WEXITED | WNOWAIT | WNOHANG) == 0, found.si_signo == SIGCHLD else { return }
            let id: pid_t = found._sifields._sigchld.si_pid
            let isCollected: Bool = self.own.withLock { own in
                own.starting == 0 && !own.ids.contains(id) && waitpid(id, nil, WNOHANG) == id
            }
            if !isCollected { return }
        }
    }
}
