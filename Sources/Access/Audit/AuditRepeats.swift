import Units

/// Counts equal events, so that a flood of the same refusal can't fill the disk or push older lines out of the files. The
/// first of them gets its line at once, the others share one a minute.
public struct AuditRepeats: Sendable {
    private struct Entry {
        var count = 0
        var first: UInt64 = 0
        var end: Instant
    }

    public static let period = Nanoseconds.seconds(60)
    /// When so many different ones came within a minute, further ones are counted by interface and outcome alone.
    public static let entriesMax = 1_024
    /// A flood must not hide the events of others. So each sender can have this many, until there are twice `entriesMax`.
    private static let reserve: Int = 16

    private var entries: [AuditEvent: Entry] = [:]
    /// The number of entries of each sender.
    private var shares: [[String]: Int] = [:]

    public init() {}

    /// The time of the next line for counted events. Nil if nothing is counted.
    public private(set) var next: Instant?

    /// - Parameter time: nanoseconds since 1970.
    /// - Returns: true if the event needs a line of its own. False if it was counted.
    public mutating func isNews(_ event: AuditEvent, at now: Instant, time: UInt64) -> Bool {
        var key = event.shortened
        key.index = 0
        let isKnown = self.entries[key] != nil
        if !isKnown, !self.hasRoom(for: key) { key = event.summary }
        if var entry = self.entries[key] {
            if entry.count == 0 { entry.first = time }
            entry.count += 1
            self.entries[key] = entry
            return false
        }
        let end = now + Self.period
        self.entries[key] = Entry(end: end)
        self.shares[key.sender, default: 0] += 1
        self.next = min(self.next ?? end, end)
        return true
    }

    private func hasRoom(for event: AuditEvent) -> Bool {
        if self.entries.count < Self.entriesMax { return true }
        return self.entries.count < 2 * Self.entriesMax && self.shares[event.sender, default: 0] < Self.reserve
    }

    /// Returns the lines for what was counted in periods that have ended, in a stable order.
    /// - Parameter isLast: true to return everything, because the file is closed.
    public mutating func due(at now: Instant, isLast: Bool = false) -> [AuditRecord] {
        guard let next, isLast || next <= now else { return [] }
        var records: [(first: UInt64, name: String, record: AuditRecord)] = []
        for (key, entry) in self.entries where isLast || entry.end <= now {
            if entry.count == 0 {
                self.entries[key] = nil
                self.shares[key.sender] = self.shares[key.sender].flatMap { $0 > 1 ? $0 - 1 : nil }
                continue
            }
            let record = AuditRecord.request(key, count: entry.count, since: entry.first)
            records.append((entry.first, key.action + key.resource, record))
            // A flood that goes on has only this one line a minute.
            self.entries[key] = isLast ? nil : Entry(end: now + Self.period)
        }
        self.next = self.entries.values.lazy.map(\.end).min()
        return records.sorted { ($0.first, $0.name) < ($1.first, $1.name) }.map(\.record)
    }
}

extension AuditEvent {
    fileprivate var sender: [String] { [self.accessor, self.address, self.agent] }

    /// Stands for all events that are too different to be counted one by one.
    fileprivate var summary: AuditEvent { AuditEvent(self.interface, self.outcome, action: "others") }
}
