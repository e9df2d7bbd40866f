import FaultDisk
import Raft
import Storage
import Testing
import Units

@Suite struct HeaderTests {
    @Test(arguments: [false, true]) func aServerStartsAndWritesWithAnyFlippedBit(hasFreePages: Bool) throws {
        let disk = freshDisk()
        let (log, _) = try open(disk)
        try log.commit([batch(entries(1...400, term: 1), hard: vote(1))])
        let snapshot = meta(300, 1, chain: try #require(try log.chain(at: LogIndex(300))))
        while hasFreePages, try log.compact(through: LogIndex(300)) {}
        try log.writePromise()
        disk.crash(seed: 1, .keepAll)
        // Closing moves the write-ahead log into the database.
        do { _ = try open(disk, snapshot: snapshot) }
        disk.crash(seed: 1, .keepAll)
        var quarantines = 0
        for bit in 0..<800 {
            let copy = disk.crashedCopy(name: freshDiskName(), seed: 0, .keepAll)
            #expect(copy.flipBit("/n1/raft.db", at: UInt64(bit / 8), bit: bit % 8))
            #expect(throws: Never.self, "bit \(bit)") {
                let (log, recovery) = try open(copy, snapshot: snapshot)
                let mark = recovery.restored.quarantinedUntil
                if mark != nil { quarantines += 1 }
                #expect((mark ?? log.lastIndex) >= LogIndex(400), "bit \(bit)")
                // The list of free pages is repaired without a loss.
                if (32..<40).contains(bit / 8) { #expect(mark == nil, "bit \(bit)") }
                let next = log.lastIndex.next.rawValue
                try log.commit([batch(entries(next...next + 200, term: 1))])
                while try log.compact(through: LogIndex(next)) {}
            }
        }
        #expect(quarantines >= 128)
    }

    @Test func noFormatLooksLikeTheFirstWithAFlippedBit() { #expect((LogStorage.format ^ 1).nonzeroBitCount != 1) }
}
