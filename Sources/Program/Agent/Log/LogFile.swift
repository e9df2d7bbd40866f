import AgentConfig
import ClusterAPI
import FoundationEssentials
import Glibc
import Units

/// Writes the log to a file on its own thread.
package final class LogFile: Sendable {
    private let lines: LogQueue

    /// Opens the file. This call blocks.
    package init(_ settings: LogFileSettings) throws(AgentFailure) {
        self.lines = LogQueue(name: "serai-log", try RotatedFile(settings)) { file, line in
            if line.isEmpty { file.openAgain() } else { file.write(line) }
        }
    }

    /// - Parameter note: makes the line that says how many are missing.
    package func write(_ line: [UInt8], note: (Int) -> String) { self.lines.write(line, note: note) }

    /// Later lines go to the file that has the name then.
    func openAgain() { self.lines.signal() }

    /// Returns when all waiting lines are written, or after 2 s.
    package func close() { self.lines.close() }
}

/// Uses Consul's file names: `consul.log` is the current file, and `consul-NANOSECONDS.log` are older ones. Calls
/// block, and only one thread may use it.
private struct RotatedFile: Sendable {
    private let settings: LogFileSettings
    private let folder: String
    private let name: String
    private var file: Int32
    private var size: Int
    private var openedAt = SystemClock.now()

    init(_ settings: LogFileSettings) throws(AgentFailure) {
        var (settings, status): (LogFileSettings, stat) = (settings, stat())
        if stat(settings.path, &status) == 0, status.st_mode & S_IFMT == S_IFDIR, !settings.path.hasSuffix("/") {
            settings.path += "/"
        }
        let start = settings.path.lastIndex(of: "/").map { settings.path.index(after: $0) }
        let name = settings.path[(start ?? settings.path.startIndex)...]
        self.settings = settings
        self.folder = start.map { String(settings.path[..<$0]) } ?? ""
        self.name = name.isEmpty ? "consul.log" : String(name)
        self.file = Self.open(self.folder + self.name)
        guard self.file >= 0 else {
            throw AgentFailure("log_file \(settings.path): \(String(cString: strerror(errno)))")
        }
        self.size = Self.size(of: self.file)
        self.removeOldest()
    }

    private static func open(_ path: String) -> Int32 {
        Glibc.open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o640)
    }

    private static func size(of file: Int32) -> Int {
        var status = stat()
        return fstat(file, &status) == 0 ? Int(status.st_size) : 0
    }

    mutating func write(_ line: [UInt8]) {
        let isLarge = self.settings.rotateBytes > 0 && self.size >= self.settings.rotateBytes
        let isOld = SystemClock.now().since(self.openedAt) >= self.settings.rotateDuration
        if self.size > 0, isLarge || isOld { self.rotate() }
        // If the disk does not accept a line, it is still on standard output.
        _ = AgentLog.write(line, to: self.file)
        self.size += line.count
    }

    /// If a new file can't be opened, the old one is used further.
    mutating func openAgain() {
        let next: Int32 = Self.open(self.folder + self.name)
        if next < 0 {
            let text: String =
                "log_file \(self.folder + self.name) can't be opened again: \(String(cString: strerror(errno)))\n"
            _ = AgentLog.write(Array(text.utf8), to: STDERR_FILENO)
            return
        }
        close(self.file)
        (self.file, self.size) = (next, Self.size(of: next))
    }

    private mutating func rotate() {
        let (stem, ending) = self.parts
        rename(self.folder + self.name, "\(self.folder)\(stem)-\(SystemClock.wallTime())\(ending)")
        self.openAgain()
        self.size = 0
        self.openedAt = SystemClock.now()
        self.removeOldest()
    }

    private var parts: (stem: String, ending: String) {
        guard let dot = self.name.lastIndex(of: ".") else { return (self.name, ".log") }
        return (String(self.name[..<dot]), String(self.name[dot...]))
    }

    private func removeOldest() {
        if self.settings.maximumFiles == 0 { return }
        let (stem, ending) = self.parts
        let folder = self.folder.isEmpty ? "." : self.folder
        let names = (try? FileManager.default.contentsOfDirectory(atPath: folder)) ?? []
        let older = names.filter { name in
            guard name.hasPrefix("\(stem)-"), name.hasSuffix(ending) else { return false }
            let time = name.dropFirst(stem.count + 1).dropLast(ending.count)
            return !time.isEmpty && time.utf8.allSatisfy { (UInt8(ascii: "0")...UInt8(ascii: "9")).contains($0) }
        }
        for name in older.sorted().dropLast(max(0, self.settings.maximumFiles)) { unlink(self.folder + name) }
    }
}
