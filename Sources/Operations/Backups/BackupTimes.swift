import Units

/// Follows the record on one server, and knows how old its events are.
///
/// The record has the wall times of other machines, and any clock may jump. So an event is dated once, when this server first
/// sees it, and the monotonic clock counts from then on. An event is no older than the last look that did not show it. Only
/// after a start does the wall clock decide alone.
public struct BackupTimes: Sendable {
    public private(set) var record: BackupRecord?
    /// The age of the last good backup; before the first one, that of the schedule.
    private var last: Dated
    private var attempt: Dated
    /// When the record was last known to be the cluster's newest.
    private var confirmed: Instant?

    private struct Dated {
        var seen: Instant
        var ageThen: UInt64 = 0

        func age(at now: Instant) -> Nanoseconds { Nanoseconds(self.ageThen) + now.since(self.seen) }
    }

    public init(at now: Instant) { (self.last, self.attempt) = (Dated(seen: now), Dated(seen: now)) }

    /// - Parameters:
    ///   - wall: this machine's wall time.
    ///   - logTime: the log's time in the state that has the record. It never runs faster than real time.
    ///   - lag: how far that state may be behind the leader's.
    public mutating func see(
        _ record: BackupRecord?, at now: Instant, wall: UInt64, logTime: UInt64 = 0, lag: Nanoseconds = .zero
    ) {
        let most = self.confirmed.map { now.since($0).rawValue } ?? 1 << 62
        func age(_ time: UInt64, _ clock: UInt64) -> UInt64 { min(most, clock > time ? clock - time : 0) }
        if let last = record?.last {
            if last.name != self.record?.last?.name {
                self.last = Dated(
                    seen: now, ageThen: max(last.took + age(last.finished, wall), age(last.logTime, logTime)))
            }
        } else if let record, record.since != self.record?.since {
            self.last = Dated(seen: now, ageThen: age(record.since, wall))
        }
        if let attempt = record?.attempt, attempt != self.record?.attempt {
            self.attempt = Dated(seen: now, ageThen: age(attempt.time, wall))
        }
        self.record = record
        self.confirmed = Instant(nanoseconds: now.rawValue - min(now.rawValue, lag.rawValue))
    }

    public func age(at now: Instant) -> Nanoseconds { self.last.age(at: now) }

    /// How long a claim counts without a renewal.
    public static func lease(_ schedule: BackupSchedule) -> Nanoseconds {
        min(max(schedule.interval, .seconds(6)), .seconds(60))
    }

    /// The time until this server should claim the next backup; zero if it is due.
    ///
    /// The server of the last good backup goes first, so that the backups stay in one folder. The others wait a little
    /// longer, and one that has just failed waits longest. The claim decides in any case.
    /// - Parameters:
    ///   - isChanged: true after a reload has changed the schedule. The operator then wants to see that it works.
    ///   - isLastGone: true if the last good backup no longer exists.
    public func wait(
        for server: String, leads: Bool, _ schedule: BackupSchedule, isChanged: Bool = false,
        isLastGone: Bool = false, at now: Instant
    ) -> Nanoseconds {
        let other = Nanoseconds.seconds(leads ? 2 : 3)
        let due: Nanoseconds
        var age = self.attempt.age(at: now)
        if let record = self.record, let attempt = record.attempt {
            if attempt.hasFailed {
                if isChanged { return .zero }
                let pause: Nanoseconds = Backoff(from: .seconds(10), to: .seconds(300)).shortest(after: record.failures)
                due = min(pause, schedule.interval) + (attempt.server == server ? .seconds(4) : other)
            } else {
                due = Self.lease(schedule) + (attempt.server == server ? .zero : other)
            }
        } else if let last = self.record?.last {
            if isLastGone || isChanged && last.place != schedule.place.description { return .zero }
            age = self.age(at: now)
            due = schedule.interval + (last.server == server ? .zero : other)
        } else {
            age = self.age(at: now)
            due = leads ? .zero : other
        }
        return Nanoseconds(due.rawValue - min(due.rawValue, age.rawValue))
    }
}
