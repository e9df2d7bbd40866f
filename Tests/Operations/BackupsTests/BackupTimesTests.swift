import Backups
import Testing
import Units

@Suite("When the next backup is due")
struct BackupTimesTests {
    private var times = BackupTimes(at: .start)
    private let schedule = BackupSchedule(place: .folder("/backups"))
    private static let noon: UInt64 = 1_798_372_800

    private func at(_ seconds: UInt64) -> Instant { .start + .seconds(seconds) }

    /// With a backup of s1 that was finished at noon.
    private func record(_ name: String = "one") -> BackupRecord {
        var record = BackupRecord(series: "aaaaaaaa", since: 0)
        record.last = .init(
            name: name, server: "s1", place: "/backups", index: 1, finished: Self.noon * 1_000_000_000, took: 0,
            logTime: 0)
        return record
    }

    private mutating func see(_ record: BackupRecord?, at seconds: UInt64, wall: UInt64, logTime: UInt64 = 0) {
        self.times.see(record, at: self.at(seconds), wall: wall * 1_000_000_000, logTime: logTime * 1_000_000_000)
    }

    private func wait(_ server: String, leads: Bool = false, isChanged: Bool = false, at seconds: UInt64) -> UInt64 {
        self.times.wait(for: server, leads: leads, self.schedule, isChanged: isChanged, at: self.at(seconds)).rawValue
            / 1_000_000_000
    }

    @Test mutating func afterAStartTheWallClockDatesTheBackupAndItsServerGoesFirst() {
        self.see(self.record(), at: 0, wall: Self.noon + 600)
        #expect(self.times.age(at: self.at(10)) == .seconds(610))
        #expect(
            [self.wait("s1", at: 0), self.wait("s2", leads: true, at: 0), self.wait("s3", at: 0)] == [3000, 3002, 3003])
    }

    @Test(arguments: [noon - 86_400, noon + 86_400])
    mutating func aWrongOrJumpingClockChangesNothingOnARunningServer(wall: UInt64) {
        self.see(self.record(), at: 0, wall: Self.noon)
        self.see(self.record(), at: 100, wall: wall)
        #expect(self.wait("s1", at: 100) == 3500)
        self.see(self.record("two"), at: 101, wall: wall)
        #expect((3599...3600).contains(self.wait("s1", at: 101)))
    }

    @Test mutating func theLogShowsTheAgeWhenTheClockIsBehindAtAStart() {
        self.see(self.record(), at: 0, wall: 5, logTime: 3000)
        #expect(self.wait("s1", at: 0) == 600)
    }

    @Test mutating func withoutAGoodBackupTheAgeIsThatOfTheSchedule() {
        self.see(BackupRecord(series: "aaaaaaaa", since: Self.noon * 1_000_000_000), at: 0, wall: Self.noon + 9000)
        #expect(self.times.age(at: self.at(0)) == .seconds(9000))
    }

    @Test mutating func aClaimHoldsForALeaseAndAFailureLetsTheOthersTry() {
        var record = self.record()
        record.attempt = .init(id: 1, server: "s1", time: Self.noon * 1_000_000_000)
        self.see(record, at: 0, wall: Self.noon)
        #expect(self.wait("s2", isChanged: true, at: 0) == 63)
        record.attempt?.hasFailed = true
        record.failures = 1
        self.see(record, at: 1, wall: Self.noon)
        #expect(
            [self.wait("s1", at: 1), self.wait("s2", at: 1), self.wait("s1", isChanged: true, at: 1)] == [14, 13, 0])
        record.failures = 1000
        self.see(record, at: 1, wall: Self.noon)
        #expect(self.wait("s2", at: 1) == 303)
    }
}
