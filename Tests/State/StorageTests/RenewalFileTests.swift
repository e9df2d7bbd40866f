import FaultDisk
import Storage
import Testing
import Units

@Suite struct RenewalFileTests {
    private static let ids = (0..<12).map { "check-\($0)" }

    /// After a power cut, a check may get an older record or none, but never one that was not written for it.
    @Test(arguments: UInt64(1)...40, FaultDisk.Crash.allCases)
    func aCrashKeepsTheLastRecordsAndAPowerCutInventsNone(seed: UInt64, crash: FaultDisk.Crash) throws {
        let disk = freshDisk(seed: seed)
        var random = SplitMix64(seed: seed)
        var (last, written): ([String: UInt64], [UInt64: String]) = ([:], [:])
        for _ in 0..<5 {
            let file = RenewalFile(directory: "/n1", fileSystem: disk)
            let records = try file.load(last.keys.sorted())
            for (id, until) in last {
                let found = records[ByteKey(id)]
                if crash == .keepAll { #expect(found?.until == until) }
                guard let found else { continue }
                #expect(Self.ids[Int(found.from)] == id && written[found.until] == id)
            }
            for _ in 0..<40 {
                let number = Int.random(in: Self.ids.indices, using: &random)
                // A check may come back with a shorter TTL.
                let time = UInt64.random(in: 1 ... .max, using: &random)
                if Int.random(in: 0..<4, using: &random) == 0 {
                    try file.release(Self.ids[number])
                    last[Self.ids[number]] = nil
                } else {
                    try file.write((UInt64(number), time), for: Self.ids[number])
                    (last[Self.ids[number]], written[time]) = (time, Self.ids[number])
                }
            }
            #expect(try disk.size(file.path) ?? 0 <= 32 * UInt64(Self.ids.count))
            disk.crash(seed: seed, crash)
        }
    }

    @Test func aFlippedBitLosesOnlyItsRecord() throws {
        for offset in UInt64(0)..<32 {
            let disk = freshDisk()
            let file = RenewalFile(directory: "/n1", fileSystem: disk)
            try file.write((1, 2), for: "a")
            try file.write((3, 4), for: "b")
            try disk.sync(file.path)
            #expect(disk.flipBit(file.path, at: offset, bit: 3))
            #expect(try file.load(["a", "b"]).mapValues { $0.until } == [ByteKey("b"): 4])
        }
    }
}
