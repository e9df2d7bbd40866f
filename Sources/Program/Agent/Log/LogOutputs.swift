import AgentConfig
import Files
import Glibc
import Logging

/// The places that get the log: standard output, and the file and syslog of the configuration.
final class LogOutputs: Sendable {
    /// Nil if standard output is a file. That needs no reader, and has the last line also after a crash.
    private let standard: LogQueue?
    private let file: LogFile?
    private let syslog: Syslog?

    /// Only standard output. It has no queue, so it needs no `close`.
    init() {
        self.standard = nil
        self.file = nil
        self.syslog = nil
    }

    init(_ configuration: AgentConfiguration) throws(AgentFailure) {
        self.file = configuration.logFile.path.isEmpty ? nil : try LogFile(configuration.logFile)
        self.syslog = configuration.usesSyslog ? Syslog(facility: configuration.syslogFacility) : nil
        var status: stat = stat()
        let isFile: Bool = fstat(STDOUT_FILENO, &status) == 0 && status.st_mode & S_IFMT == S_IFREG
        self.standard =
            isFile
            ? nil : LogQueue(name: "serai-output", STDOUT_FILENO) { _ = OpenFile.write($1, to: $0, waits: false) }
    }

    /// - Parameter note: makes the line that says how many are missing.
    func write(_ line: String, level: Logger.Level, note: (Int) -> String) {
        let bytes: [UInt8] = Array(line.utf8) + [UInt8(ascii: "\n")]
        // If standard output can't be written, there is no other place to report that.
        if let standard {
            standard.write(bytes, note: note)
        } else {
            _ = OpenFile.write(bytes, to: STDOUT_FILENO, waits: false)
        }
        self.file?.write(bytes, note: note)
        self.syslog?.write(line, level: level)
    }

    /// Opens the file again after logrotate has moved it.
    func openAgain() { self.file?.openAgain() }

    func close() {
        self.file?.close()
        self.standard?.close()
    }
}
