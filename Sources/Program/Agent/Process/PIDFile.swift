import Files
import Glibc

/// A file with the id of this process, which exists while the agent runs.
public struct PIDFile: Sendable {
    private let path: String

    /// Writes only digits, without a line break, as Consul does.
    public init(_ path: String) throws(AgentFailure) {
        self.path = path
        do { try OpenFile(writing: path, mustBeNew: false, mode: 0o644).write(Array("\(getpid())".utf8)) } catch {
            throw AgentFailure("pid_file \(path): \(error.reason)")
        }
    }

    public func remove() { unlink(self.path) }
}
