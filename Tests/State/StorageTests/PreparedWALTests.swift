import FaultDisk
import Raft
import Storage
import TestSupport
import Testing
import Units

/// After a checkpoint, the write-ahead log is filled with zeros.
@Suite struct PreparedWALTests {
    private let path = "/n1/raft.db-wal"

    /// A log whose checkpoint is due, with one entry of this size in each transaction.
    private func dueLog(on disk: FaultDisk, entryBytes: Int = 40) throws -> LogStorage {
        let (log, _) = try open(disk)
        try log.commit([batch(hard: vote(1))])
        while log.walPages < smallSettings.checkpointPages { try self.append(to: log, bytes: entryBytes) }
        return log
    }

    private func append(to log: LogStorage, bytes: Int = 40) throws {
        try log.commit([batch([command(log.lastIndex.rawValue + 1, 1, bytes: bytes)])])
    }

    @Test func smallTransactionsDoNotChangeTheLengthOfTheFile() throws {
        let disk = freshDisk()
        let log = try self.dueLog(on: disk)
        #expect(try log.checkpointIfDue())
        let size = try #require(try disk.size(self.path))
        #expect(size >= 64 * 4096)
        #expect(try disk.read(self.path, at: 0, count: Int(size)).allSatisfy { $0 == 0 })
        while log.walPages < 56 { try self.append(to: log) }
        #expect(try disk.size(self.path) == size)
    }

    @Test func afterLargeTransactionsTheFileStaysEmpty() throws {
        let disk = freshDisk()
        let log = try self.dueLog(on: disk, entryBytes: 200_000)
        #expect(try log.checkpointIfDue())
        #expect(try disk.size(self.path) == 0)
    }

    @Test func aCrashAtAnyPointLosesNothingAndLooksLikeNoDamage() throws {
        let disk = freshDisk()
        let log = try self.dueLog(on: disk)
        var acknowledged = log.lastIndex
        var (points, complaints): (UInt64, [String]) = (0, [])
        try disk.observing {
            points += 1
            for mode in FaultDisk.Crash.allCases {
                for seed in scaled(seeds: points * 4..<points * 4 + 4) {
                    do {
                        let (found, recovery) = try open(disk.crashedCopy(name: freshDiskName(), seed: seed, mode))
                        if found.lastIndex >= acknowledged, recovery.findings.isEmpty { continue }
                        complaints.append("point \(points), \(mode): \(found.lastIndex), \(recovery.findings)")
                    } catch {
                        complaints.append("point \(points), \(mode): \(error)")
                    }
                }
            }
        } during: {
            #expect(try log.checkpointIfDue())
            for _ in 0..<3 {
                try self.append(to: log)
                acknowledged = log.lastIndex
            }
        }
        #expect(complaints.isEmpty, "\(complaints.count) at \(points) points: \(complaints.prefix(3))")
        #expect(points > 15)
    }

    @Test func aFlippedBitBeforeTheZerosIsStillFound() throws {
        let disk = freshDisk()
        let log = try self.dueLog(on: disk)
        #expect(try log.checkpointIfDue())
        for _ in 0..<4 { try self.append(to: log) }
        let crashed = disk.crashedCopy(name: freshDiskName(), seed: 0, .keepAll)
        #expect(crashed.flipBit(self.path, at: 100, bit: 3))
        let (found, recovery) = try open(crashed)
        #expect(found.quarantinedUntil != nil)
        #expect(recovery.findings.contains { $0.contains("damaged at frame 0") }, "\(recovery.findings)")
    }

    @Test func withoutRoomForTheZerosTheLogWorksWithoutThem() throws {
        let disk = freshDisk()
        let log = try self.dueLog(on: disk)
        let size = try #require(try disk.size(self.path))
        // As soon as the checkpoint has emptied the file, something else takes most of its room.
        var isTaken = false
        let isDone = try disk.observing {
            guard !isTaken, (try? disk.size(self.path)) == 0 else { return }
            isTaken = true
            disk.setCapacity(disk.bytesUsed + size / 2)
        } during: {
            try log.checkpointIfDue()
        }
        #expect(isDone && isTaken)
        #expect(try disk.size(self.path) == 0)
        try self.append(to: log)
        let (found, recovery) = try open(disk.crashedCopy(name: freshDiskName(), seed: 0, .loseAll))
        #expect(found.lastIndex == log.lastIndex && recovery.findings.isEmpty)
    }

    @Test func everyFailedSyncIsFatal() throws {
        var failures: UInt64 = 0
        while true {
            let disk = freshDisk()
            let log = try self.dueLog(on: disk)
            disk.failSync(nth: failures + 1)
            do throws(StorageError) {
                _ = try log.checkpointIfDue()
                break
            } catch {
                guard case .fatal = error else { throw error }
                failures += 1
            }
        }
        // Two belong to the checkpoint, one to the truncation and one to the zeros.
        #expect(failures == 4)
    }
}
