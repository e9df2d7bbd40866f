import NIOConcurrencyHelpers
import NIOCore
import Units

/// Remembers the recent log lines for each address, to avoid repetition. An agent that looks for a server tries many
/// times a minute, usually with the same result.
public final class LogThrottle: Sendable {
    private static let interval = TimeAmount.minutes(10)
    private static let addressesMax = 32_768
    /// Limits the texts for each address, because they may contain data from a stranger that differs each time.
    private static let textsMax = 8

    private let logged = NIOLockedValueBox<[String: [String: NIODeadline]]>([:])

    public init() {}

    /// True when `text` should be logged: it was not logged for this address within ten minutes, and there were not too
    /// many other texts.
    public func isNew(_ text: String, of address: String, now: NIODeadline = .now()) -> Bool {
        self.logged.withLockedValue { logged in
            logged.makeRoom(for: address, within: Self.addressesMax) { $0.values.max() ?? .distantPast }
            var texts = (logged[address] ?? [:]).filter { now - $0.value < Self.interval }
            let isNew = texts[text] == nil && texts.count < Self.textsMax
            if isNew { texts[text] = now }
            logged[address] = texts
            return isNew
        }
    }

    /// Like `isNew`, but for good news. Afterwards, every other text counts as new. Returns false only if `text` was
    /// the latest and only line.
    func isChange(to text: String, of address: String, now: NIODeadline = .now()) -> Bool {
        self.logged.withLockedValue { logged in
            logged.makeRoom(for: address, within: Self.addressesMax) { $0.values.max() ?? .distantPast }
            let before = logged.updateValue([text: now], forKey: address)
            return before?[text] == nil || before?.count != 1
        }
    }
}
