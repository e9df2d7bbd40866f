import Protocol
import Registry
import TestSupport
import Testing
import Units

struct ApplyCostTests {
    private func txn(_ operations: [LogTxnOp]) -> LogCommand.OneOf_Kind {
        var txn = LogTxn()
        txn.ops = operations
        return .txn(txn)
    }

    /// The sizes cross the limit for kept results byte by byte.
    @Test(arguments: [3, Registry.boundedLevel]) func deferredRowsChangeNeitherStateNorResult(level: UInt32) throws {
        var skipped: Set<Bool> = []
        for bytes in Array(262_050...262_150) + [1, 16 << 20] {
            var world = World()
            var set = LogSetFeatureLevel()
            set.level = level
            try world.run(.setFeatureLevel(set))
            try world.put("a/1", String(repeating: "x", count: bytes))
            let envelope = world.envelope(
                self.txn([Make.kv(.kvSet, "a/2", "1"), Make.kv(.kvGetTree, "a/")]), client: 7, sequence: 1)
            var follower = world.registry
            try world.apply(envelope)
            let applied = try follower.apply(envelope, at: LogIndex(world.index), term: Term(1), defersRows: true)
            #expect(follower.hashes == world.registry.hashes, "\(bytes)")
            #expect(applied.deferred?.build() ?? applied.result == world.last, "\(bytes)")
            if let rows = applied.deferred?.build(showing: { $0 != ByteKey("a/1") }).txn.rows {
                #expect(rows.map { String(decoding: $0.kv.key, as: UTF8.self) } == ["a/2", "a/2"])
            }
            skipped.insert(applied.result.txn.rows.count < world.last.txn.rows.count)
        }
        #expect(skipped == [false, true])
    }

    @Test func eachTreeShowsTheKeysAsTheyWereAtItsOperation() throws {
        var world = World()
        var set = LogSetFeatureLevel()
        set.level = Registry.boundedLevel
        try world.run(.setFeatureLevel(set))
        try world.put("a/1", "old")
        let tree = Make.kv(.kvGetTree, "a/")
        let result = try world.run(
            self.txn([tree, Make.kv(.kvSet, "a/1", "new"), tree, Make.kv(.kvDelete, "a/1"), tree]))
        #expect(result.txn.rows.map { String(decoding: $0.kv.value, as: UTF8.self) } == ["old", "", "new"])
        try world.put("a/1", String(repeating: "x", count: 8 << 20))
        #expect(try world.run(self.txn([tree, tree])).txn.isTooLarge)
        #expect(try world.run(self.txn([tree, Make.kv(.kvDelete, "a/1"), tree])).txn.rows.count == 1)
    }

    /// Only the errors of the large tree are foreseen.
    @Test func aTransactionEndsAlikeForALargeTreeAndASmallOne() throws {
        var small = World()
        try small.register()
        try small.session("s1")
        try small.session("s2", behavior: .sessionDelete)
        try small.acquire("a/x", by: "s1")
        try small.acquire("a/y", by: "s2")
        try small.put("b")
        var large = small
        for number in 0..<300 { try large.acquire("a/\(number)", by: "s1") }
        small.skip(to: large.index)
        let verbs: [LogKVVerb] = [
            .kvSet, .kvCas, .kvLock, .kvUnlock, .kvGet, .kvDeleteCas, .kvDeleteTree, .kvCheckIndex, .kvCheckSession,
            .kvCheckNotExists,
        ]
        var random = SeededGenerator(seed: 1)
        var outcomes: Set<Bool> = []
        for _ in 0..<1000 {
            var operations: [LogTxnOp] = (0..<4).map { _ in
                let session: String = random.pick(["s1", "s2"])
                if random.chance(15) { return Make.sessionOperation(deleting: session) }
                return Make.kv(
                    random.pick(verbs), random.pick(["a/", "a/x", "a/y", "b"]),
                    index: random.pick([0, 4, large.index + 1]), session: session)
            }
            operations.insert(Make.kv(.kvDeleteTree, "a/"), at: random.below(5))
            var (one, other) = (small, large)
            try one.run(self.txn(operations))
            try other.run(self.txn(operations))
            #expect(one.last == other.last)
            let isDone: Bool = other.last.txn.errors.isEmpty
            #expect(other.registry.hashes.kv == (isDone ? one : large).registry.hashes.kv)
            #expect(other.registry.hashes == other.registry.recomputedHashes())
            outcomes.insert(isDone)
        }
        #expect(outcomes == [false, true])
    }

    @Test func aSmallCommandCostsTheStoredRowsThatItVisits() throws {
        var world = World()
        for number in 0..<200 { try world.put("a/\(number)", "1") }
        try world.register(service: Make.service("web"), checks: (0..<300).map { Make.check("c\($0)", service: "web") })
        func cost(_ kind: LogCommand.OneOf_Kind) -> Int {
            var command = LogCommand()
            command.kind = kind
            return world.registry.cost(of: command, upTo: 1000)
        }
        #expect(cost(self.txn([Make.kv(.kvSet, "a/1", "2"), Make.kv(.kvGet, "a/1")])) == 0)
        #expect(cost(self.txn([Make.kv(.kvDeleteTree, "a/")])) == 200)
        #expect(cost(self.txn(Array(repeating: Make.kv(.kvGetTree, "a/"), count: 128))) == 1000)
        #expect(cost(.register(Make.register(node: "n1", service: Make.service("web"), checks: []))) == 0)
        #expect(
            cost(.register(Make.register(node: "n1", service: Make.service("web", tags: ["new"]), checks: []))) == 300)
        #expect(cost(.register(Make.register(node: "n1", service: nil, checks: [Make.check("own")]))) == 301)
    }
}
