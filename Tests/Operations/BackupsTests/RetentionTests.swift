import Backups
import Testing

@Suite("Which backups are deleted")
struct RetentionTests {
    private var record = BackupRecord(series: "aaaaaaaa", since: 0)

    private func name(_ number: Int, time: Int = 0, series: String = "aaaaaaaa", of id: String = "cccccccc")
        -> BackupName
    {
        BackupName(cluster: id, number: number, time: time, series: series)
    }

    @Test func aNameIsReadOnlyAsAServerWritesIt() {
        let text = "serai-1f3a9c2e-00000042-20261227T073000Z-9be1c0d4.snap"
        #expect(BackupName(text) == self.name(42, time: 1_798_356_600, series: "9be1c0d4", of: "1f3a9c2e"))
        let changes = [
            (".snap", ".snap.keep"), (".snap", ".snaq"), ("serai", "other"), ("00000042", "42"),
            ("00000042", "+0000042"),
            ("00000042", "99999999999999999999"), ("1227T", "1327T"), ("Z", "ü"), ("1f3a9c2e", "../../.."), (text, ""),
        ]
        for (old, new) in changes { #expect(BackupName(text.replacing(old, with: new)) == nil, "\(new)") }
    }

    @Test func theNumberDecidesAndNotTheClock() {
        let stored = [self.name(1, time: 4_000_000_000), self.name(3, time: 10), self.name(2, time: 2_000_000_000)]
        #expect(self.record.nextNumber(among: stored) == 4)
        #expect(self.record.outdated(among: stored, by: self.name(4), retain: 2).map(\.number) == [1, 2])
        #expect(self.record.outdated(among: stored, by: self.name(4), retain: 0).isEmpty)
    }

    @Test func otherClustersAndSeriesStay() {
        let stored = [self.name(1, series: "bbbbbbbb"), self.name(1, of: "dddddddd"), self.name(2)]
        #expect(self.record.outdated(among: stored, by: self.name(3), retain: 1) == [self.name(2)])
    }

    @Test mutating func whatFailedAttemptsHaveLeftTakesNoPlaceOfAGoodBackup() {
        self.record.unverified = 3
        let failed = [self.name(3, time: 1), self.name(3, time: 2)]
        let stored = [self.name(1), self.name(2)] + failed
        #expect(self.record.nextNumber(among: stored) == 3)
        #expect(self.record.outdated(among: stored, by: self.name(3, time: 9), retain: 3) == failed)
    }

    @Test mutating func earlierSeriesStayUntilTheRestoredStateHasEnoughBackups() {
        self.record.series = ["aaaaaaaa", "bbbbbbbb", "eeeeeeee"]
        let earlier = [self.name(1, series: "bbbbbbbb"), self.name(2, series: "eeeeeeee")]
        let stored = earlier + [self.name(3, series: "bbbbbbbb"), self.name(4, series: "eeeeeeee")]
        #expect(self.record.outdated(among: stored, by: self.name(5), retain: 2).isEmpty)
        #expect(
            self.record.outdated(among: stored + [self.name(5)], by: self.name(6, time: 4_000_000_000), retain: 2)
                == earlier)
    }

    @Test mutating func aCopyOfAClusterLeavesTheNewestBackupOfItsOriginal() {
        self.record.series = ["aaaaaaaa", "bbbbbbbb"]
        for number in [2, 3] {
            let stored = [self.name(1), self.name(number, series: "bbbbbbbb")]
            #expect(self.record.outdated(among: stored, by: self.name(3), retain: 1) == [self.name(1)])
        }
    }

    @Test(arguments: [10, 600, 3600, 50_000], [1, 2, 30])
    func aCopyDeletesTheBackupsOfItsOriginalOnlyAfterThatHasStopped(interval: Int, retain: Int) {
        var copy = self.record
        copy.series = ["aaaaaaaa", "bbbbbbbb"]
        var stored: [BackupName] = []
        let (start, stop) = (20_000, 20_000 + max(15_000, 3 * interval))
        for time in stride(from: 0, to: stop + 15_000 + 32 * interval, by: 10) {
            if time < stop, time.isMultiple(of: 3600) {
                stored.append(self.name(copy.nextNumber(among: stored), time: time, series: "bbbbbbbb"))
            }
            guard time > start, time.isMultiple(of: interval) else { continue }
            let new = self.name(copy.nextNumber(among: stored), time: time)
            let outdated = copy.outdated(among: stored, by: new, retain: retain)
            #expect(time >= stop || outdated.allSatisfy { $0.series == new.series })
            stored = stored.filter { !outdated.contains($0) } + [new]
        }
        #expect(stored.count == retain + 1)
    }

    @Test func aHugeNumberInTheStoreIsPassedOver() {
        #expect(self.record.nextNumber(among: [self.name(.max), self.name(7)]) == 8)
    }

    @Test func aRestoreAddsItsSeriesAndBringsBackNoClaim() {
        var restored = BackupRecord(series: "bbbbbbbb", since: 0)
        (restored.attempt, restored.unverified) = (.init(id: 1, server: "s1", time: 0), 5)
        #expect(
            BackupRecord.afterRestore(restored, known: self.record)?.series.dropFirst() == ["bbbbbbbb", "aaaaaaaa"])
        #expect(BackupRecord.afterRestore(restored, known: nil) == BackupRecord(series: "bbbbbbbb", since: 0))
        #expect(BackupRecord.afterRestore(nil, known: self.record) == self.record)
    }
}
