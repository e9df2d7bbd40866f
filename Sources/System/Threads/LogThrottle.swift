import NIOCore
import Synchronization
import Units

/// Remembers recent log lines, to avoid repetition. An agent that looks for a server tries many times a minute, usually with the
/// same result.
public final class LogThrottle: Sendable {
    /// Limits the texts for each source, because they may contain data from a stranger that differs each time.
    private static let textsMax: Int = 8

    private let interval: TimeAmount
    private let sourcesMax: Int
    private let logged: Mutex<[String: [String: NIODeadline]]> = Mutex([:])

    /// - Parameter sourcesMax: beyond this, the oldest sources are forgotten.
    public init(every interval: TimeAmount = .minutes(10), sourcesMax: Int = 32_768) {
        (self.interval, self.sourcesMax) = (interval, sourcesMax)
    }

    /// For a throttle that guards a single warning.
    public func isDue() -> Bool { self.isNew("") }

    /// True when `text` should be logged: it was not logged for this source within the interval, and there were not too many
    /// other texts.
    /// - Parameter source: such as an address.
    public func isNew(_ text: String, of source: String = "", now: NIODeadline = .now()) -> Bool {
        self.logged.withLock { logged in
            if let last = logged[source]?[text], now - last < self.interval { return false }
            logged.makeRoom(for: source, within: self.sourcesMax) { $0.values.max() ?? .distantPast }
            var texts: [String: NIODeadline] = (logged[source] ?? [:]).filter { now - $0.value < self.interval }
            let isNew: Bool = texts.count < Self.textsMax
            if isNew { texts[text] = now }
            logged[source] = texts
            return isNew
        }
    }

    /// Like `isNew`, but for good news. Afterwards, every other text counts as new. Returns false only if `text` was
    /// the latest and only line.
    public func isChange(to text: String, of source: String, now: NIODeadline = .now()) -> Bool {
        self.logged.withLock { logged in
            logged.makeRoom(for: source, within: self.sourcesMax) { $0.values.max() ?? .distantPast }
            let before: [String: NIODeadline]? = logged.updateValue([text: now], forKey: source)
            return before?[text] == nil || before?.count != 1
        }
    }
}
