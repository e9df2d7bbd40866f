import FaultDisk
import Raft
import Storage
import Testing
import Units

@Suite struct ShrinkingTests {
    private func minute(_ count: UInt64) -> Instant { Instant(nanoseconds: count * 60_000_000_000) }

    /// A file of 1 MB with 100 entries, of which those up to `through` are removed. At most 128 KiB may be copied.
    private func afterPeak(_ disk: FaultDisk, through: UInt64 = 97) throws -> (LogStorage, SnapshotMeta) {
        var settings: StorageSettings = smallSettings
        settings.shrinkBytes = .mebibytes(2)
        let log: LogStorage = try open(disk, settings: settings).0
        try log.commit([batch(entries(1...100, term: 1, bytes: 10_000), hard: vote(1))])
        let chain: [UInt8] = try #require(try log.chain(at: LogIndex(through)))
        while try log.compact(through: LogIndex(through)) {}
        #expect(try log.checkpointIfDue())
        #expect(try !log.shrinkAfterPeak(at: self.minute(0)))
        return (log, meta(through, 1, chain: chain))
    }

    @Test func theFileShrinksTenMinutesAfterAPeakAndTwentyAfterTheNext() throws {
        let disk: FaultDisk = freshDisk()
        let log: LogStorage = try self.afterPeak(disk).0
        #expect(try !log.shrinkAfterPeak(at: self.minute(9)))
        #expect(try log.shrinkAfterPeak(at: self.minute(10)))
        #expect(try disk.size("/n1/raft.db") ?? .max < 150_000)
        try log.commit([batch(entries(101...200, term: 1, bytes: 10_000))])
        while try log.compact(through: LogIndex(197)) {}
        #expect(try !log.shrinkAfterPeak(at: self.minute(20)))
        #expect(try !log.shrinkAfterPeak(at: self.minute(39)))
        #expect(try log.shrinkAfterPeak(at: self.minute(40)))
    }

    @Test func aFileWhoseRoomIsUsedAgainKeepsItsSize() throws {
        let log: LogStorage = try self.afterPeak(freshDisk()).0
        try log.commit([batch(entries(101...200, term: 1, bytes: 10_000))])
        while try log.compact(through: LogIndex(197)) {}
        #expect(try !log.shrinkAfterPeak(at: self.minute(10)))
        #expect(try log.shrinkAfterPeak(at: self.minute(20)))
    }

    @Test func aLongLogIsNotCopied() throws {
        let log: LogStorage = try self.afterPeak(freshDisk(), through: 85).0
        #expect(try !log.shrinkAfterPeak(at: self.minute(10)))
    }

    @Test func aFullDiskOnlyDelaysTheShrinking() throws {
        let disk: FaultDisk = freshDisk()
        let log: LogStorage = try self.afterPeak(disk).0
        disk.setCapacity(disk.bytesUsed + 10_000)
        #expect(throws: StorageError.diskFull) { _ = try log.shrinkAfterPeak(at: self.minute(10)) }
        disk.setCapacity(nil)
        try log.commit([batch(entries(101...101, term: 1))])
        #expect(try !log.shrinkAfterPeak(at: self.minute(11)))
        #expect(try log.shrinkAfterPeak(at: self.minute(21)))
    }

    @Test func aCrashWhileTheFileShrinksLosesNothing() throws {
        let disk: FaultDisk = freshDisk()
        let (log, snapshot): (LogStorage, SnapshotMeta) = try self.afterPeak(disk)
        var points: UInt64 = 0
        var losses: [String] = []
        try disk.observing {
            points += 1
            for mode in FaultDisk.Crash.allCases {
                let crashed: FaultDisk = disk.crashedCopy(name: freshDiskName(), seed: points, mode)
                let again: LogStorage? = try? open(crashed, snapshot: snapshot).0
                if again?.lastIndex != LogIndex(100) || again?.quarantinedUntil != nil {
                    losses.append("point \(points), \(mode)")
                }
            }
        } during: {
            _ = try log.shrinkAfterPeak(at: self.minute(10))
        }
        #expect(losses.isEmpty, "\(losses)")
        #expect(points > 10)
    }

    @Test func theWriteAheadLogOfAnAgentShrinksAndStaysComplete() throws {
        let disk: FaultDisk = freshDisk()
        let storage = try AgentStorage(directory: "/a", fileSystem: disk)
        let large: [UInt8] = Array(repeating: 1, count: 10_000_000)
        try storage.apply([.put(AgentStorage.StoredRow(kind: "k", id: "a", bytes: large))])
        for id in ["b", "c"] { try storage.apply([.put(AgentStorage.StoredRow(kind: "k", id: id, bytes: [1]))]) }
        let crashed: FaultDisk = withExtendedLifetime(storage) {
            disk.crashedCopy(name: freshDiskName(), seed: 1, .loseAll)
        }
        #expect(try crashed.size("/a/local.db-wal") ?? .max < 9_000_000)
        let again = try AgentStorage(directory: "/a", fileSystem: crashed)
        #expect(!again.hasLostChanges)
        #expect(try again.rows().count == 3)
    }
}
