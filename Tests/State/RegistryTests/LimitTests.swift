import Protocol
import Registry
import Testing
import Units

/// No entry of the log takes memory or time without a bound.
struct LimitTests {
    private func world(level: UInt32, bytes: Int = 500_000) throws -> World {
        var world = World()
        var set = LogSetFeatureLevel()
        set.level = level
        try world.run(.setFeatureLevel(set))
        try world.put("a/1", String(repeating: "x", count: bytes))
        return world
    }

    private func txn(_ count: Int, _ verb: LogKVVerb = .kvGetTree, then last: [LogTxnOp] = []) -> LogTxn {
        var txn = LogTxn()
        txn.ops = Array(repeating: Make.kv(verb, verb == .kvGetTree ? "a" : "a/1"), count: count) + last
        return txn
    }

    private let write = [Make.kv(.kvSet, "own", "1")]

    @Test(arguments: [LogKVVerb.kvGetTree, .kvGet, .kvGetOrEmpty])
    func aTransactionWithTooLargeResultsChangesNothing(verb: LogKVVerb) throws {
        var world = try self.world(level: Registry.boundedLevel)
        let txn = self.txn(127, verb, then: self.write)
        #expect(world.registry.trial(of: txn)?.isTooLarge == true)
        #expect(try world.run(.txn(txn)).txn.isTooLarge)
        #expect(world.get("own") == nil)
        #expect(try world.run(.txn(self.txn(31, verb, then: self.write))).txn.rows.count == 32)
    }

    /// One read is within the limit, so it takes the way of all earlier versions. Its result is too large to be kept, too.
    @Test(arguments: [false, true]) func anOldLogLeadsToTheSameStateWithoutTheResults(fails: Bool) throws {
        var (small, large) = (try self.world(level: 3), try self.world(level: 3))
        let last = self.write + (fails ? [Make.kv(.kvGet, "none")] : [])
        let padding = Array(repeating: Make.kv(.kvCheckNotExists, "none"), count: 100)
        try small.apply(small.envelope(.txn(self.txn(1, then: padding + last)), client: 7, sequence: 1))
        try large.apply(large.envelope(.txn(self.txn(101, then: last)), client: 7, sequence: 1))
        #expect(large.registry.hashes == small.registry.hashes)
        #expect((large.get("own") == nil) == fails)
        #expect(fails ? large.last == small.last : large.failure.hasPrefix("the transaction was carried out"))
    }

    @Test func aReadReturnsEachKeyOnceWhateverItsSizeAndLooksAtItOnce() throws {
        let world = try self.world(level: 3, bytes: 16 << 20)
        #expect(world.registry.query(self.txn(1)).rows.count == 1)
        #expect(world.registry.query(self.txn(2)).isTooLarge)
        var looks = 0
        let hidden = world.registry.query(self.txn(127, then: [Make.kv(.kvGetTree, "a/")])) { _ in
            looks += 1
            return false
        }
        #expect(hidden == LogTxnResult())
        #expect(looks == 1)
    }

    @Test(arguments: [3, Registry.boundedLevel]) func largeResultsAreKeptUpToATotal(level: UInt32) throws {
        var world = try self.world(level: level, bytes: 250_000)
        let txn = self.txn(1, then: self.write)
        for client in 1...140 as ClosedRange<UInt64> {
            try world.apply(world.envelope(.txn(txn), client: client, sequence: 1))
        }
        #expect(try Registry(encodedRows: world.registry.encodedRows()).keepsEnoughResults)
        try world.apply(world.envelope(.txn(txn), client: 140, sequence: 1))
        #expect(world.last.txn.rows.isEmpty == (level == Registry.boundedLevel))
        // Clients that have their results make room.
        for client in 1...10 as ClosedRange<UInt64> {
            try world.apply(world.envelope(.kvPut(Make.put("b", "")), client: client, sequence: 2, lowest: 2))
        }
        #expect(!world.registry.keepsEnoughResults)
    }

    @Test func checksMayNotCopyTooMuchInOneWriteOrInMany() throws {
        var world = World()
        func service(_ bytes: Int) -> LogService { Make.service("web", tags: [String(repeating: "t", count: bytes)]) }
        func checks(_ numbers: Range<Int>) -> [LogCheck] { numbers.map { Make.check("c\($0)", service: "web") } }
        func isRefused(node: String = "n1", _ service: LogService?, _ checks: [LogCheck]) -> Bool {
            var command = LogCommand()
            command.register = Make.register(node: node, service: service, checks: checks)
            var batch = LogCommand()
            batch.batch.commands = [command]
            #expect(world.registry.refusal(of: batch) == world.registry.refusal(of: command))
            return world.registry.refusal(of: command) != nil
        }
        #expect(isRefused(service(1_000_000), checks(0..<17)))
        #expect(isRefused(node: String(repeating: "n", count: 1_000_000), nil, checks(0..<17)))
        try world.register(service: service(1_000_000), checks: checks(0..<16))
        #expect(isRefused(nil, checks(16..<17)))
        #expect(isRefused(service(1_100_000), []))
        #expect(!isRefused(service(1_000_000), checks(0..<16)))
        #expect(!isRefused(service(10), checks(16..<1000)))
    }

    /// The leader measures all of these writes before the first one is applied.
    @Test(arguments: [3, Registry.boundedLevel]) func writesInFlightMayNotCopyTooMuchTogether(level: UInt32) throws {
        var world = try self.world(level: level, bytes: 1)
        let names = ["web", "db", "api"]
        for name in names { try world.register(service: Make.service(name), checks: []) }
        func retag(_ name: String, _ bytes: Int) -> LogCommand {
            var command = LogCommand()
            let service = Make.service(name, tags: [String(repeating: "t", count: bytes)])
            command.register = Make.register(node: "n1", service: service, checks: [])
            return command
        }
        var batch = LogCommand()
        batch.batch.commands = [retag("web", 200_000), retag("db", 100_000), retag("api", 100_000), retag("api", 1)]
        #expect(world.registry.refusal(of: batch) == nil)
        for name in names {
            try world.register(service: nil, checks: (0..<100).map { Make.check("\(name)\($0)", service: name) })
        }
        let refusal = level == Registry.boundedLevel ? CheckCopies.refusal : ""
        #expect(try world.run(.register(retag("web", 190_000).register)).failure.text == refusal)
        let results = try world.run(.batch(batch.batch)).batch.results
        #expect(results.map(\.failure.text) == [refusal, "", refusal, ""])
    }

    @Test func aBatchCountsTheOtherChecksOfALargeServiceOnce() throws {
        var world = try self.world(level: Registry.boundedLevel, bytes: 1)
        try world.register(service: Make.service("web", tags: [String(repeating: "t", count: 1_000_000)]), checks: [])
        var batch = LogBatch()
        batch.commands = (0..<17).map { number in
            var command = LogCommand()
            let check = Make.check("c\(number)", service: "web")
            command.register = Make.register(node: "n1", service: nil, checks: [check])
            return command
        }
        let texts = try world.run(.batch(batch)).batch.results.map(\.failure.text)
        #expect(texts == Array(repeating: "", count: 16) + [CheckCopies.refusal])
    }

    @Test func aTransactionMayNotRetagManyChecksAgainAndAgain() throws {
        var world = World()
        try world.register(
            service: Make.service("web"), checks: (0..<2000).map { Make.check("c\($0)", service: "web") })
        var command = LogCommand()
        command.txn.ops = (0..<128).map { number in
            var operation = LogTxnOp()
            operation.service.verb = .rowSet
            operation.service.node = "n1"
            operation.service.service = Make.service("web", tags: ["t\(number)"])
            return operation
        }
        #expect(world.registry.refusal(of: command) != nil)
        command.txn.ops.removeLast(100)
        #expect(world.registry.refusal(of: command) == nil)
    }
}
