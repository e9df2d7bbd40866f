import Glibc

/// Shows the progress of long operations, but only if standard error is a terminal. Programs that read standard error
/// get none of it.
public enum Progress {
    static var isWatched: Bool { isatty(2) == 1 }

    public static func note(_ text: String) {
        if self.isWatched { Output.error(text) }
    }

    /// Overwrites the line of the last call. "" removes it.
    public static func show(_ text: String) {
        if self.isWatched { Output.prompt(text, replacesLine: true) }
    }
}

/// Shows the transferred bytes on one line, which is overwritten.
public struct TransferProgress {
    private let what: String
    private var bytes = 0
    private var last = ContinuousClock.now

    private let total: Int?

    public init(_ what: String, of total: Int? = nil) { (self.what, self.total) = (what, total) }

    public mutating func add(_ count: Int) {
        self.bytes += count
        guard Progress.isWatched, self.last.duration(to: .now) > .milliseconds(200) else { return }
        self.last = .now
        let share = self.total.map { " (\(100 * self.bytes / max($0, 1)) %)" } ?? ""
        Progress.show("\(self.what): \(self.bytes / 1024) KiB\(share)")
    }

    public func finish() {
        if self.bytes > 0 { Progress.show("") }
    }
}
