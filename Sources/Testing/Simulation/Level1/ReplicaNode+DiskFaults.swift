import FaultDisk
import Raft
import RaftInvariants
import Storage
import Units

/// The disk failures that the simulation caused. Their consequences are not violations.
struct DiskTrouble {
    var isExpected = false
    /// The number of the sync that fails.
    var failingSync: UInt64?
}

/// An older copy of a server's files.
struct Backup {
    var image: FaultDisk.Image
    /// The last index of the log when the copy was made, and the index that the file `promise` has recorded since.
    var last: LogIndex
    var promised: LogIndex
}

/// The planned faults of a server: how its current process ends, and what happens to the next one.
struct CrashPlan {
    var ending: FaultDisk.Crash?
    /// The next write of the log kills the process. After its restart, the power fails after this many directives.
    var killAtWrite: Int?
    /// The power fails after this many directives.
    var directives: Int?
    /// The number of the disk access that fails.
    var failingLook: UInt64?
}

extension ReplicaNode {
    /// Simulates the last actions of the disk, and decides what remains of its data.
    func crashDisk() -> FaultDisk.Crash {
        // In half of the crashes, the disk is in the middle of an operation.
        if self.diskInFlight > 0, self.world.nodeRandom.chance(0.5) {
            self.disk.halt(afterOperations: self.world.nodeRandom.within(1...30))
            for work in self.queue.prefix(self.diskInFlight) { self.attempt(work) }
        }
        let drawn = FaultDisk.Crash.allCases[self.world.nodeRandom.below(FaultDisk.Crash.allCases.count)]
        let mode = self.plan.ending ?? drawn
        self.plan.ending = nil
        self.disk.crash(seed: self.world.nodeRandom.next(), mode)
        return mode
    }

    /// Kills the process after it has written entries and before a sync has made them durable. The process restarts at once,
    /// reads the entries from the page cache and acknowledges them. Then the power fails.
    ///
    /// The sync itself fails: Linux then marks the pages as clean, so no later sync writes them.
    func killAtWrite() -> Bool {
        guard let directives = self.plan.killAtWrite, !self.world.isHealed, case .persist = self.queue.first else {
            return false
        }
        self.disk.failSync(nth: 1)
        for work in self.queue.prefix(self.diskInFlight) {
            guard case .persist = work else { break }
            self.attempt(work)
        }
        self.diskInFlight = 0
        self.plan = CrashPlan(ending: .keepAll)
        self.crash()
        self.plan.directives = directives
        self.world.scheduleRestart(self.slot, after: self.world.nodeRandom.within(0...20) * SwarmOptions.millisecond)
        return true
    }

    /// Kills the process. One disk access fails when it starts again.
    func killThenBlind(atLook nth: UInt64) {
        self.plan.ending = .keepAll
        self.crash()
        self.plan.failingLook = nth
    }

    /// A server that can't read its disk ends, and starts again later. If it continues, it must have found everything,
    /// which the invariants check.
    func startAsPlanned(_ body: () throws -> Void) {
        let plan = self.plan
        self.plan = CrashPlan()
        if let directives = plan.directives {
            self.plan.ending = .loseAll
            self.crashAfter(directives: directives)
        }
        guard let look = plan.failingLook else { return self.expectingNoTrouble("starting", body) }
        self.disk.failLook(nth: look)
        do {
            try body()
            self.disk.failLook(nth: 0)
        } catch {
            self.world.record(.fault, slot: self.slot, note: "stops: the disk can't be read")
            self.plan.ending = .keepAll
            self.crash()
            self.world.scheduleRestart(self.slot)
        }
    }

    func failNextWrite(after count: UInt64) {
        self.diskTrouble.isExpected = true
        self.disk.failWrite(nth: count)
    }

    func failNextSync(after count: UInt64) {
        self.diskTrouble.isExpected = true
        self.diskTrouble.failingSync = self.disk.counters.syncs + count
        self.disk.failSync(nth: count)
    }

    /// After a failed write, the contents of the disk are unknown. The storage must refuse further writes, even if the
    /// disk would accept them.
    func checkRefusal(_ storage: LogStorage, _ batches: [PersistBatch]) {
        do throws(StorageError) {
            try storage.commit(batches)
            self.invariants.fail("I19", "s\(self.slot) goes on after a failed write or sync of its log")
        } catch {
            // This is the expected result.
        }
    }

    /// A repair must leave no damage behind, or the next start begins another quarantine. New entries soon overwrite
    /// such damage, so this restarts a copy of the disk at once.
    func checkRepairLasts() {
        let copy: FaultDisk = self.disk.crashedCopy(name: "\(self.disk.name)-copy", seed: 0, .keepAll)
        func restart() throws -> Recovery {
            let storage = try LogStorage(directory: Self.directory, settings: self.storageSettings, fileSystem: copy)
            let snapshots = try SnapshotStore(directory: "\(Self.directory)/snapshots", fileSystem: copy)
            let recovery: Recovery = try storage.recover(snapshots: snapshots)
            try storage.liftQuarantine()
            withExtendedLifetime(storage) { copy.crash(seed: 0, .keepAll) }
            return recovery
        }
        self.expectingNoTrouble("restarting after a repair") {
            _ = try restart()
            let again: Recovery = try restart()
            guard again.restored.quarantinedUntil != nil else { return }
            self.invariants.fail("I24", "s\(self.slot) finds damage again after its repair: \(again.findings)")
        }
    }

    /// Flips a bit in the log's files. In the write-ahead log, this also invalidates everything after it.
    func loseTail(entries: Int) {
        if self.world.nodeRandom.chance(0.3), self.damageSnapshot() { return }
        let (database, log) = ("\(Self.directory)/raft.db", "\(Self.directory)/raft.db-wal")
        for (path, end) in [(log, self.endOfSettledFrames(in: log)), (database, try? self.disk.size(database))] {
            guard let end, end > 4096 else { continue }
            let offset: UInt64 = self.world.nodeRandom.within(32...end - 1)
            let flipped: Bool = self.disk.flipBit(path, at: offset, bit: self.world.nodeRandom.below(8))
            self.invariants.damaged(slot: self.slot)
            self.world.record(.amnesia, slot: self.slot, offset, end, flipped ? 1 : 0, note: "bit flipped")
            return
        }
    }

    /// Where the last two transactions of the write-ahead log begin. Damage in the last one looks like a torn write, and so
    /// does damage in the header of the frame before it. Only the file `promise` reveals it, up to a second later. The
    /// file's size says nothing here, because zeros follow the frames.
    private func endOfSettledFrames(in path: String) -> UInt64? {
        let (headerBytes, frameBytes): (Int, Int) = (32, 24 + 4096)
        guard let bytes = try? self.disk.read(path, at: 0, count: headerBytes + self.committedFrames * frameBytes)
        else { return nil }
        var ends: [Int] = []
        for start in stride(from: headerBytes, through: bytes.count - frameBytes, by: frameBytes) {
            // A frame has the salts of the file's header. Its second word is not zero if it ends a transaction.
            guard bytes[start + 8..<start + 16] == bytes[16..<24] else { break }
            if bytes[start + 4..<start + 8].contains(where: { $0 != 0 }) { ends.append(start + frameBytes) }
        }
        return ends.dropLast(2).last.map { UInt64($0) }
    }

    /// Flips a bit in a snapshot. Usually it is the snapshot that the next start loads. The bit is in a byte that is
    /// not zero, because a small database contains many zeros that nobody reads. Returns false if there is no snapshot.
    func damageSnapshot() -> Bool {
        let directory = "\(Self.directory)/snapshots"
        let names = ((try? self.disk.list(directory)) ?? []).filter {
            $0.hasPrefix("snapshot-") && $0.hasSuffix(".db")
        }
        let newest = names.max { Self.snapshotIndex($0) < Self.snapshotIndex($1) }
        guard let name = self.world.nodeRandom.chance(0.8) ? newest : self.world.nodeRandom.pick(names),
            let bytes = try? self.disk.read("\(directory)/\(name)", at: 0, count: 1 << 24), !bytes.isEmpty
        else { return false }
        var offset = 0
        for _ in 0..<32 where bytes[offset] == 0 || offset == 0 {
            offset = Int(self.world.nodeRandom.within(0...UInt64(bytes.count - 1)))
        }
        let bit = self.world.nodeRandom.below(8)
        let flipped = self.disk.flipBit("\(directory)/\(name)", at: UInt64(offset), bit: bit)
        self.invariants.damaged(slot: self.slot)
        self.world.record(
            .amnesia, slot: self.slot, UInt64(offset), UInt64(bytes.count), flipped ? 1 : 0,
            note: "bit of a snapshot flipped")
        return true
    }

    private static func snapshotIndex(_ name: String) -> UInt64 {
        UInt64(name.split(separator: "-").dropFirst().first ?? "") ?? 0
    }

    // MARK: - Restoring an old copy

    func makeBackup() {
        guard let storage = self.storage else { return }
        self.backup = Backup(image: self.disk.image(), last: storage.lastIndex, promised: .zero)
    }

    /// True if the file `promise`, which is at most a second old, covers more entries than the copy. If the copy also contained
    /// that file, no server could detect that it is old. So nobody should restore a full copy under the same identity.
    var hasUsefulBackup: Bool { self.backup.map { $0.promised > $0.last } ?? false }

    /// Restores the log and the snapshots, but keeps the file `promise`. Only allowed while the server is down.
    func restoreBackup() {
        guard let backup = self.backup else { return }
        self.backup = nil
        let promise = "\(Self.directory)/promise"
        do {
            let bytes = try self.disk.read(promise, at: 0, count: 1 << 16)
            self.disk.restore(backup.image)
            try self.disk.write(promise, at: 0, bytes)
            try self.disk.sync(promise)
        } catch {
            self.invariants.fail("I19", "s\(self.slot)'s disk can't be rolled back: \(error)")
        }
        self.invariants.damaged(slot: self.slot)
        self.world.record(.amnesia, slot: self.slot, backup.last.rawValue, backup.promised.rawValue, note: "old copy")
    }
}
