import Logging
import Synchronization

/// Keeps the logged lines, with their fields in order of the names.
public struct LogLines: LogHandler {
    private final class Kept: Sendable { let lines = Mutex<[String]>([]) }

    private let kept = Kept()
    public var metadata: Logger.Metadata = [:]
    public var logLevel = Logger.Level.debug

    public init() {}

    public var all: [String] { self.kept.lines.withLock { $0 } }

    public subscript(metadataKey key: String) -> Logger.MetadataValue? {
        get { self.metadata[key] }
        set { self.metadata[key] = newValue }
    }

    public func log(event: LogEvent) {
        let fields = (event.metadata ?? [:]).sorted { $0.key < $1.key }.map { " \($0.key)=\($0.value)" }
        self.kept.lines.withLock { $0.append("\(event.message)" + fields.joined()) }
    }
}
