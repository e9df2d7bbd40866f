import AgentConfig
import ClusterAPI
import FoundationEssentials
import Glibc
import Synchronization
import Threads
import Units

/// Writes the log to a file on its own thread, so that a slow disk never delays the threads that log.
package final class LogFile: Sendable {
    private let lines: Inbox<[UInt8]>
    private let thread: WorkerThread
    private let missed = Atomic(0)

    /// Opens the file. This call blocks.
    package init(_ settings: LogFileSettings) throws(AgentFailure) {
        let opened = try RotatedFile(settings)
        let lines = Inbox<[UInt8]>(limit: 16_384)
        self.lines = lines
        self.thread = WorkerThread(name: "serai-log") {
            var file = opened
            while let batch = lines.take(timeout: .seconds(3600)) {
                for line in batch { file.write(line) }
            }
        }
    }

    /// - Parameter note: creates the line that reports the number of missing lines. Lines are dropped when too many are
    ///   waiting.
    package func write(_ line: [UInt8], note: (Int) -> String) {
        let missed = self.missed.exchange(0, ordering: .relaxed)
        let bytes = missed == 0 ? line : Array("\(note(missed))\n".utf8) + line
        if !self.lines.post(bytes) { self.missed.wrappingAdd(missed + 1, ordering: .relaxed) }
    }

    /// Returns when all waiting lines are written, or after 2 s.
    package func close() {
        self.lines.close()
        self.thread.join(timeout: .seconds(2))
    }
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
    private mutating func rotate() {
        let (stem, ending) = self.parts
        rename(self.folder + self.name, "\(self.folder)\(stem)-\(SystemClock.wallTime())\(ending)")
        let next = Self.open(self.folder + self.name)
        if next >= 0 {
            close(self.file)
            self.file = next
        }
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
