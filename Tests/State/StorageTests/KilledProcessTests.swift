import FaultDisk
import Glibc
import Raft
import Registry
import Storage
import Testing
import Units

/// Tests that a process is killed, restarts and reads the kernel's cache, and that then the power fails.
@Suite struct KilledProcessTests {
    /// Kills the process after each operation of `body`, calls `look` on the remaining data, and then cuts the power.
    /// After that, `look` must return the same result.
    private func sweep<Found: Equatable>(
        on disk: FaultDisk, _ body: () throws -> Void, look: (FaultDisk) throws -> Found
    ) throws -> (points: Int, complaints: [String]) {
        var points = 0
        var complaints: [String] = []
        try disk.observing {
            points += 1
            let killed = disk.crashedCopy(name: freshDiskName(), seed: 0, .keepAll)
            do {
                let found = try look(killed)
                killed.crash(seed: 0, .loseAll)
                let kept = try look(killed)
                if kept != found { complaints.append("point \(points): \(found) became \(kept)") }
            } catch {
                complaints.append("point \(points): \(error)")
            }
        } during: {
            try body()
        }
        return (points, complaints)
    }

    @Test func whatAFailedSyncLeftInTheCacheIsOnTheDiskOnceItWasReadBack() throws {
        let disk = freshDisk()
        let (log, _) = try open(disk)
        try log.commit([batch(entries(1...3, term: 1), hard: vote(1))])
        disk.failSync(nth: 1)
        #expect(throws: StorageError.self) { try log.commit([batch(entries(4...4, term: 1), hard: vote(2, for: 3))]) }
        disk.crash(seed: 1, .keepAll)
        // The kernel considers these pages clean, so another sync would not write them.
        let (again, recovery) = try open(disk)
        #expect(recovery.restored.tail == entries(1...4, term: 1))
        withExtendedLifetime(again) { disk.crash(seed: 1, .loseAll) }
        let last = try open(disk).1.restored
        #expect(last.tail == entries(1...4, term: 1) && last.hardState == vote(2, for: 3))
    }

    @Test func whatAnAgentHasReadBackIsOnItsDisk() throws {
        let disk = freshDisk()
        let agent = try AgentStorage(directory: "/a", fileSystem: disk)
        let (points, complaints) = try self.sweep(on: disk) {
            for number in 0..<4 { try agent.apply([.put(.init(kind: "service", id: "web-\(number)", bytes: [1]))]) }
        } look: { disk in
            try AgentStorage(directory: "/a", fileSystem: disk).rows().map(\.id)
        }
        #expect(points > 8 && complaints.isEmpty, "\(complaints.prefix(3))")
    }

    @Test func aSnapshotThatWasLoadedIsStillThereAfterAPowerCut() throws {
        let disk = freshDisk()
        let store = try SnapshotStore(directory: "/n1/snapshots", fileSystem: disk)
        let (points, complaints) = try self.sweep(on: disk) {
            for index: UInt64 in [10, 20, 30] {
                var registry = Registry()
                registry.applyEmpty(at: LogIndex(index), term: Term(1))
                _ = try store.write(
                    registry, index: LogIndex(index),
                    term: Term(1), configuration: configuration(1), configurationIndex: LogIndex(1),
                    chain: [UInt8](repeating: 1, count: 16))
            }
        } look: { disk in
            try SnapshotStore(directory: "/n1/snapshots", fileSystem: disk).newest().meta?.index
        }
        #expect(points > 20 && complaints.isEmpty, "\(complaints.prefix(3))")
    }

    @Test func aFolderThatCannotBeReadIsNoEmptyFolder() throws {
        let disk = freshDisk()
        let store = try SnapshotStore(directory: "/n1/snapshots", fileSystem: disk)
        disk.failLook(nth: 1)
        #expect(throws: StorageError.self) { _ = try store.newest() }
        #expect(try store.newest().meta == nil)
    }

    @Test func onlyWhatIsMissingCountsAsMissing() throws {
        let directory = try TemporaryDirectory()
        let files = PosixFileSystem()
        #expect(try files.size("\(directory.path)/none") == nil)
        #expect(try files.list("\(directory.path)/none") == [])
        try files.write("\(directory.path)/file", at: 0, [1])
        #expect(throws: StorageError.self) { _ = try files.size("\(directory.path)/file/below") }
        #expect(throws: StorageError.self) { _ = try files.list("\(directory.path)/file") }
        #expect(throws: StorageError.self) { try files.createDirectory("\(directory.path)/file/below") }
        try files.createDirectory("\(directory.path)/a/b")
        try files.createDirectory("\(directory.path)/a/b")
        #expect(try files.list("\(directory.path)/a") == ["b"])
    }
}
