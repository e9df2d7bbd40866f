import Glibc

/// A file with the id of this process, which exists while the agent runs.
package struct PIDFile: Sendable {
    private let path: String

    /// Writes only digits, without a line break, as Consul does.
    package init(_ path: String) throws(AgentFailure) {
        self.path = path
        let file = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o644)
        guard file >= 0 else { throw AgentFailure("pid_file \(path): \(String(cString: strerror(errno)))") }
        defer { close(file) }
        guard AgentLog.write(Array("\(getpid())".utf8), to: file) else {
            throw AgentFailure("pid_file \(path): \(String(cString: strerror(errno)))")
        }
    }

    package func remove() { unlink(self.path) }
}
