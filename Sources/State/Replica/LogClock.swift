import Units

/// The clock for the times in log entries. Its only use is to tell how long ago an earlier entry was written. It never runs
/// faster than real time, whatever the leaders' wall clocks show. Each leader continues from the newest time in the log and
/// adds the time on its own monotonic clock since it learned of that time. So a lock delay of 15 s lasts at least 15 s under
/// any leader. It lasts longer by the time between one leader's last entry and the moment when the next leader received it.
///
/// Only the first entry of a log takes its time from a wall clock. After a long outage, the log's time is behind real
/// time. Entries then also have the time of day, for the journal.
public struct LogClock: Sendable {
    /// The newest known time in the log, in nanoseconds; zero when there is none.
    private var newest: UInt64
    /// The moment when this server learned of `newest`, or a later one.
    private var learnedAt: Instant

    public init(newest: UInt64, at now: Instant) {
        self.newest = newest
        self.learnedAt = now
    }

    /// Takes a time from a snapshot, or from an entry that this server did not stamp during its present leadership.
    public mutating func learn(_ newest: UInt64, at now: Instant) {
        self.newest = newest
        self.learnedAt = now
    }

    /// The process was suspended for this long. Entries that it stamped before may leave only now, so the pause does
    /// not count as elapsed time.
    public mutating func stoodStill(for time: Nanoseconds) { self.learnedAt = self.learnedAt + time }

    /// True if an entry needs no time of day of its own.
    static func isClose(_ time: UInt64, to wallTime: UInt64) -> Bool {
        max(time, wallTime) - min(time, wallTime) < Nanoseconds.milliseconds(100).rawValue
    }

    public mutating func stamp(at now: Instant, wallTime: UInt64) -> UInt64 {
        if self.newest == 0 { self.learn(wallTime, at: now) }
        return self.newest &+ now.since(self.learnedAt).rawValue
    }
}
