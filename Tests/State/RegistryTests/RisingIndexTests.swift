import FoundationEssentials
import Protocol
import Registry
import Testing
import Units

struct RisingIndexTests {
    private func run(on registry: inout Registry, _ build: (inout LogCommand) -> Void) throws {
        var envelope = LogEnvelope()
        envelope.format = 1
        build(&envelope.command)
        let applied = try registry.apply(envelope, at: registry.appliedIndex.next, term: Term(1))
        #expect(applied.result.ok)
    }

    private func restore(_ backup: Registry, into registry: inout Registry, now: UInt64) throws {
        let rows = backup.encodedRows(.restorable)
        try self.run(on: &registry) { $0.setFeatureLevel.level = Registry.copiesLevel }
        try self.run(on: &registry) { command in
            command.restoreBegin.totalBytes = UInt64(rows.count)
            command.restoreBegin.sha256 = .init(backup.hashes.restorable)
        }
        try self.run(on: &registry) { $0.restoreChunk.data = .init(rows) }
        let floor = Registry.restoreFloor(above: backup.shownIndex, now: now)
        try self.run(on: &registry) { $0.restoreCommit.indexFloor = floor }
        #expect(registry.hashes.restorable == backup.hashes.restorable)
    }

    /// Tries all sequences of five operations, a second apart. Each operation loses the last 10,000 writes.
    @Test func indexesRiseThroughRestoresAndRecoveries() throws {
        var first = Registry()
        first.applyEmpty(at: LogIndex(500), term: Term(1))
        try self.run(on: &first) { $0.kvPut.key = .init("lock".utf8) }
        for sequence in 0..<1024 {
            var registry = first
            var now: UInt64 = 1_800_000_000_000_000_000
            for step in 0..<5 {
                let last = registry
                now += 1_000_000_000
                let operation: Int = (sequence >> (2 * step)) & 3
                if operation == 0 {
                    let index = last.appliedIndex.advanced(by: 100_000_000)
                    registry.beginHistory(named: now, ofCluster: "c", at: index, term: Term(1), level: 5, now: now)
                } else {
                    if operation > 1 { registry = Registry() }
                    try self.restore(operation == 3 ? last : first, into: &registry, now: now)
                }
                let lost: UInt64 = last.shownIndex + 10_000
                try #require(registry.shownIndex > lost, "step \(step) of sequence \(sequence)")
                try #require(registry.flaw == nil)
            }
        }
    }

    @Test(arguments: [UInt64.min, UInt64.max]) func aWrongClockLeavesAGapAndExactNumbersInJSON(now: UInt64) {
        let index: UInt64 = 22_000_000_000_000
        let gap: UInt64 = Registry.restoreFloor(above: index, now: now) - index
        #expect(gap >= 100_000_000)
        #expect(index + gap < Registry.largestIndexFloor)
    }
}
