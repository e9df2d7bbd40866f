import AgentConfig
import ClusterAPI
import Files
import Glibc
import Units

/// Writes the log to a file on its own thread.
public final class LogFile: Sendable {
    private let lines: LogQueue

    /// Opens the file. This call blocks.
    public init(_ settings: LogFileSettings) throws(AgentFailure) {
        self.lines = LogQueue(name: "serai-log", try RotatedFile(settings)) { file, line in
            if line.isEmpty { file.openAgain() } else { file.write(line) }
        }
    }

    /// - Parameter note: makes the line that says how many are missing.
    public func write(_ line: [UInt8], note: (Int) -> String) { self.lines.write(line, note: note) }

    /// Later lines go to the file that has the name then.
    func openAgain() { self.lines.signal() }

    /// Returns when all waiting lines are written, or after 2 s.
    public func close() { self.lines.close() }
}

/// Calls block, and only one thread may use it.
private struct RotatedFile: Sendable {
    private let settings: LogFileSettings
    private let files: RotatedFiles
    private var file: OpenFile
    private var size: Int
    private var openedAt: Instant = SystemClock.now()

    init(_ settings: LogFileSettings) throws(AgentFailure) {
        let path: String = settings.path + (Folder.exists(settings.path) && !settings.path.hasSuffix("/") ? "/" : "")
        self.settings = settings
        self.files = RotatedFiles(
            path + (path.isEmpty || path.hasSuffix("/") ? "consul.log" : ""), defaultEnding: ".log", digits: 1...255)
        do { self.file = try OpenFile(appending: self.files.path, mode: 0o640) } catch {
            throw AgentFailure("log_file \(path): \(error.reason)")
        }
        self.size = self.file.size ?? 0
        self.removeOldest()
    }

    mutating func write(_ line: [UInt8]) {
        let isLarge = self.settings.rotateBytes > 0 && self.size >= self.settings.rotateBytes
        let isOld = SystemClock.now().since(self.openedAt) >= self.settings.rotateDuration
        if self.size > 0, isLarge || isOld { self.rotate() }
        // If the disk does not accept a line, it is still on standard output.
        try? self.file.write(line)
        self.size += line.count
    }

    /// If a new file can't be opened, the old one is used further.
    mutating func openAgain() {
        do {
            self.file = try OpenFile(appending: self.files.path, mode: 0o640)
            self.size = self.file.size ?? 0
        } catch {
            let text: String = "log_file \(self.files.path) can't be opened again: \(error.reason)\n"
            _ = OpenFile.write(Array(text.utf8), to: STDERR_FILENO, waits: false)
        }
    }

    private mutating func rotate() {
        try? self.files.rotate(at: SystemClock.wallTime())
        self.openAgain()
        self.size = 0
        self.openedAt = SystemClock.now()
        self.removeOldest()
    }

    private func removeOldest() {
        if self.settings.maximumFiles != 0 { self.files.removeOlder(keeping: max(0, self.settings.maximumFiles)) }
    }
}
