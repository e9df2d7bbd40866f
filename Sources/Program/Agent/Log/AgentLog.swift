import AgentConfig
import Glibc
import JSON
import Logging
import Synchronization
import Units
import WebClient

/// Writes log lines to the `LogOutputs`. The format is the same as Consul's:
/// `2026-11-24T07:16:52.123Z [INFO]  agent: leads: term=3`, or one JSON object per line.
struct AgentLog: LogHandler {
    /// The level of all loggers without a level of their own. A reload may change it.
    static var level: Logger.Level {
        get { LogFollowers.levels[self.shared.load(ordering: .relaxed)] }
        set { self.shared.store(LogFollowers.levels.firstIndex(of: newValue) ?? 0, ordering: .relaxed) }
    }
    private static let shared = Atomic(LogFollowers.levels.firstIndex(of: .info) ?? 0)

    /// This is lower than the level that is written, if a client follows the log at a lower level.
    var logLevel: Logger.Level {
        get {
            guard let followed = LogFollowers.shared.level else { return self.writtenLevel }
            return min(followed, self.writtenLevel)
        }
        set { self.ownLevel = newValue }
    }
    private var writtenLevel: Logger.Level { self.ownLevel ?? Self.level }
    private var ownLevel: Logger.Level?
    var metadata: Logger.Metadata = [:]
    private let label: String
    private let isJSON: Bool
    private let outputs: LogOutputs

    init(label: String, isJSON: Bool, outputs: LogOutputs) {
        self.label = label
        self.isJSON = isJSON
        self.outputs = outputs
    }

    subscript(metadataKey key: String) -> Logger.MetadataValue? {
        get { self.metadata[key] }
        set { self.metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        var all = self.metadata
        if let own = event.metadata { all.merge(own) { $1 } }
        // Sorted, so that equal events have equal lines.
        let fields = all.sorted { $0.key < $1.key }.map { ($0.key, Redaction.of("\($0.value)")) }
        let message = Redaction.of("\(event.message)")
        let line: (Bool) -> String = { asJSON in
            asJSON ? self.json(event.level, message, fields) : self.text(event.level, message, fields)
        }
        if event.level >= self.writtenLevel { self.write(line(self.isJSON), event.level) }
        if LogFollowers.shared.level != nil { LogFollowers.shared.tell(event.level, line) }
    }

    private func write(_ line: String, _ level: Logger.Level) {
        self.outputs.write(line, level: level) { count in
            let (text, fields) = ("lines are missing in this log", [("count", "\(count)")])
            return self.isJSON ? self.json(.warning, text, fields) : self.text(.warning, text, fields)
        }
    }

    private func text(_ level: Logger.Level, _ message: String, _ fields: [(String, String)]) -> String {
        var line = "\(Self.timestamp()) \(Self.tag(level)) \(self.label): \(LogText.oneLine(message))"
        if !fields.isEmpty { line += ":" }
        for (key, value) in fields {
            let needsQuotes =
                value.isEmpty || value.utf8.contains { $0 <= 0x20 || $0 == UInt8(ascii: "\"") || $0 == 0x7F }
            line += " \(key)=" + (needsQuotes ? "\"\(LogText.oneLine(value, quoted: true))\"" : LogText.oneLine(value))
        }
        return line
    }

    private func json(_ level: Logger.Level, _ message: String, _ fields: [(String, String)]) -> String {
        var line = "{\"@level\":\"\(Self.name(level))\",\"@message\":\"\(Self.escaped(message))\""
        line += ",\"@module\":\"\(self.label)\",\"@timestamp\":\"\(Self.timestamp())\""
        for (key, value) in fields { line += ",\"\(Self.escaped(key))\":\"\(Self.escaped(value))\"" }
        return line + "}"
    }

    private static func name(_ level: Logger.Level) -> String {
        switch level {
        case .trace: "trace"
        case .debug: "debug"
        case .info, .notice: "info"
        case .warning: "warn"
        case .error, .critical: "error"
        }
    }

    private static func tag(_ level: Logger.Level) -> String {
        switch level {
        case .trace: "[TRACE]"
        case .debug: "[DEBUG]"
        case .info, .notice: "[INFO] "
        case .warning: "[WARN] "
        case .error, .critical: "[ERROR]"
        }
    }

    private static func escaped(_ text: String) -> String { JSONEscaping.readable.escaped(text) }

    /// The time in UTC with milliseconds (RFC 3339).
    private static func timestamp() -> String {
        var now = timespec()
        clock_gettime(CLOCK_REALTIME, &now)
        return RFC3339.format(UInt64(clamping: now.tv_sec) * 1_000_000_000 + UInt64(now.tv_nsec), digits: 3)
    }
}

public enum LogText {
    /// Writes to standard output in the agent's format, for a command that runs no agent.
    public static func logger(label: String) -> Logger {
        Logger(label: label) { AgentLog(label: $0, isJSON: false, outputs: LogOutputs()) }
    }

    /// Escapes line breaks and terminal control characters, because the text may come from an external client.
    public static func oneLine(_ text: String, quoted: Bool = false) -> String {
        var line = ""
        for scalar in text.unicodeScalars {
            switch scalar {
            case "\n": line += "\\n"
            case "\r": line += "\\r"
            case "\"" where quoted: line += "\\\""
            case "\u{00}"..."\u{1F}" where scalar != "\t", "\u{7F}"..."\u{9F}":
                line += "\\x" + (scalar.value < 0x10 ? "0" : "") + String(scalar.value, radix: 16)
            default: line.unicodeScalars.append(scalar)
            }
        }
        return line.printable(with: "?", keeping: "\t")
    }
}

extension AgentConfiguration.LogLevel {
    var level: Logger.Level {
        switch self {
        case .trace: .trace
        case .debug: .debug
        case .info: .info
        case .warn: .warning
        case .error: .error
        }
    }
}
