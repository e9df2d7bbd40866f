import Protocol
import Registry
import TestSupport
import Testing
import Units

/// An assertion that fires in one of the seeded tests ends the test program.
struct InvariantTests {
    private static let topics: [ViewTopic] = [
        .service(named: "web"), .node(named: "n1"), .services, .checks(.critical), .keys(ByteKey("")),
        .documents("query", "lease", "service-router"), .meshService(named: "web"),
    ]

    private func run(_ steps: Int, _ world: inout World, _ generator: inout CommandGenerator) throws {
        for _ in 0..<steps {
            if generator.random.chance(5) { world.pass(seconds: UInt64(generator.random.below(3000))) }
            try world.apply(generator.envelope(world))
        }
        #expect(world.registry.flaw == nil)
        #expect(world.registry.hashes == world.registry.recomputedHashes())
        self.readThroughIndexes(world.registry, &generator)
    }

    private func readThroughIndexes(_ registry: Registry, _ generator: inout CommandGenerator) {
        for topic in Self.topics { _ = registry.part(topic) }
        for name in ["web", "n1", "1", generator.oddName()] {
            _ = (registry.health(ofService: name), registry.sessions(onNode: name), registry.checks(ofService: name))
            _ = (registry.document("query", name), registry.documents("service-router", mentioning: [name]))
        }
    }

    /// The rows of a state, of which some are missing, changed, or there twice.
    private func mutatedRows(of registry: Registry, _ generator: inout CommandGenerator) -> [Row] {
        var rows: [Row] = []
        registry.forEachRow { row in
            if case .meta = row { return rows.append(row) }
            // Most changes of the other rows are flaws.
            let percent = Self.isRestored(row) ? 30 : 1
            if !generator.random.chance(percent) { rows.append(row) }
            if generator.random.chance(percent) { rows.append(self.mutated(row, &generator)) }
        }
        return rows
    }

    private static func isRestored(_ row: Row) -> Bool {
        switch row {
        case .kv, .session, .node, .service, .check: true
        default: false
        }
    }

    private func mutated(_ row: Row, _ generator: inout CommandGenerator) -> Row {
        let number: UInt64 = generator.random.pick([0, 1, 500, .max])
        switch row {
        case .kv(var entry):
            (entry.session, entry.lockIndex, entry.modifyIndex) = (generator.sessionID(), number, number)
            return .kv(entry)
        case .session(var session):
            (session.node, session.nodeChecks) = (generator.nodeName(), [generator.checkID(), generator.checkID()])
            return .session(session)
        case .node(var node):
            (node.id, node.name, node.createIndex) = (generator.nodeID(), generator.nodeName(), number)
            return .node(node)
        case .service(var service):
            (service.node, service.name, service.modifyIndex) = (generator.nodeName(), generator.oddName(), number)
            return .service(service)
        case .check(var check):
            (check.node, check.serviceID, check.status) = (generator.nodeName(), generator.oddName(), .critical)
            return .check(check)
        case .tombstone(let key, _, _): return .tombstone(key: key, index: number, wallTime: number)
        case .tableIndex(let name, _): return .tableIndex(name: name, index: number)
        case .serviceIndex(let name, _): return .serviceIndex(name: name, index: number)
        case .dedupClient(let client, let floor, let kept, _, _):
            return .dedupClient(
                client: client, floor: generator.random.pick([floor, number]),
                kept: generator.random.pick([kept, number]), seenWall: number, seenIndex: number)
        case .dedupResult(let client, _, let result):
            return .dedupResult(client: client, sequence: number, result: result)
        default: return row
        }
    }

    private func restore(_ backup: Registry, into world: inout World) throws {
        let bytes = backup.encodedRows(.restorable)
        var (level, begin, chunk) = (LogSetFeatureLevel(), LogRestoreBegin(), LogRestoreChunk())
        level.level = Registry.documentsLevel
        begin.totalBytes = UInt64(bytes.count)
        begin.sha256.append(contentsOf: backup.hashes.restorable)
        chunk.data.append(contentsOf: bytes)
        let steps: [LogCommand.OneOf_Kind] = [
            .setFeatureLevel(level), .restoreBegin(begin), .restoreChunk(chunk), .restoreCommit(LogRestoreCommit()),
        ]
        for step in steps { #expect(try world.run(step).ok) }
    }

    // MARK: - Outside input

    @Test(arguments: scaled(seeds: UInt64(1)...6))
    func oddCommandsReachNoAssertion(seed: UInt64) throws {
        var (world, generator) = (World(), CommandGenerator(seed: seed, isOdd: true))
        for _ in 0..<30 { try self.run(100, &world, &generator) }
    }

    @Test(arguments: scaled(seeds: UInt64(11)...16))
    func aBackupWithRowsThatDoNotFitTogetherIsRestoredAndReachesNoAssertion(seed: UInt64) throws {
        var (world, generator) = (World(), CommandGenerator(seed: seed, isOdd: true))
        for _ in 0..<25 {
            try self.run(120, &world, &generator)
            try self.restore(try Registry(rows: self.mutatedRows(of: world.registry, &generator)), into: &world)
        }
    }

    @Test(arguments: scaled(seeds: UInt64(21)...26))
    func aSnapshotHasAFlawOrReachesNoAssertion(seed: UInt64) throws {
        var (world, generator) = (World(), CommandGenerator(seed: seed, isOdd: true))
        var (flawed, used) = (0, 0)
        for _ in 0..<60 {
            try self.run(50, &world, &generator)
            let loaded = try Registry(rows: self.mutatedRows(of: world.registry, &generator))
            if loaded.flaw != nil {
                flawed += 1
            } else {
                used += 1
                world.registry = loaded
            }
        }
        #expect(flawed > 0 && used > 0)
    }

    /// The view gets differences of all topics and from any earlier part, and some have a changed byte.
    @Test(arguments: scaled(seeds: UInt64(31)...34))
    func wrongDifferencesReachNoAssertionOfAView(seed: UInt64) throws {
        var (world, generator) = (World(), CommandGenerator(seed: seed, isOdd: true))
        var view = PartialRegistry()
        var older = world.registry.part(.nodes)
        var taken = 0
        for _ in 0..<150 {
            for _ in 0..<10 { try world.apply(generator.envelope(world)) }
            let part = world.registry.part(generator.random.pick(Self.topics))
            var bytes = try #require(part.difference(from: older, bytesMax: 1 << 20))
            if generator.random.chance(50) { older = part }
            if generator.random.chance(50) { bytes[generator.random.below(bytes.count)] ^= 1 }
            if (try? view.apply(bytes)) != nil { taken += 1 }
            var copy = view.registry
            let isKnown = copy.tryOut((0..<5).map { _ in LogCommand.with(generator.command(world)) })
            #expect(isKnown)
            self.readThroughIndexes(copy, &generator)
        }
        #expect(taken > 50)
    }

    @Test func aKeyWithTheLargestLockIndexCanBeLocked() throws {
        var world = World()
        try self.restore(try Registry(rows: [.kv(KVEntry(key: "k", value: [], lockIndex: .max))]), into: &world)
        try world.register()
        try world.session("s")
        #expect(try world.acquire("k", by: "s"))
        #expect(world.get("k")?.lockIndex == .max)
    }

    @Test func aDifferenceWithTheLargestIndexIsRefused() throws {
        var registry = Registry()
        registry.applyEmpty(at: LogIndex(.max), term: Term(1))
        let bytes = try #require(registry.part(.nodes).difference(from: nil, bytesMax: 100))
        var view = PartialRegistry()
        #expect(throws: RegistryError.self) { try view.apply(bytes) }
    }

    @Test(arguments: [
        [Row.tableIndex(name: "kv", index: 5)],
        [Row.hashMark(index: 1024, hash: [UInt8](repeating: 0, count: 16))],
        [Row.restoreStaging(id: 1, totalBytes: 1, hash: [], seenWall: 0), .restoreChunk(offset: 0, bytes: [1, 2])],
        [Row.dedupClient(client: 1, floor: 0, kept: 1, seenWall: 0, seenIndex: 0)],
        [Row.dedupClient(client: 1, floor: 0, kept: 0, seenWall: 0, seenIndex: 5)],
        [Row.dedupResult(client: 1, sequence: 1, result: [3])],
    ])
    func rowsThatApplyNeverLeavesAreAFlaw(rows: [Row]) throws {
        #expect(try Registry(rows: rows).flaw != nil)
    }

    // MARK: - Broken preconditions

    @Test func anEntryBehindTheIndexOfATableEndsTheProcess() async {
        let end = await #expect(processExitsWith: .failure, observing: [\.standardErrorContent]) {
            var world = World()
            world.registry = try Registry(rows: [.tableIndex(name: "nodes", index: 5)])
            try world.put("k")
        }
        let text = String(decoding: end?.standardErrorContent ?? [], as: UTF8.self)
        #expect(text.contains("entry 1 is behind"))
    }

    @Test func aRequestThatIsAppliedTwiceEndsTheProcessWithoutPrintingItsValue() async {
        let end = await #expect(processExitsWith: .failure, observing: [\.standardErrorContent]) {
            var world = World()
            world.registry = try Registry(rows: [.dedupResult(client: 1, sequence: 7, result: [3])])
            try world.apply(world.envelope(.kvPut(Make.put("k", "hunter2")), client: 1, sequence: 7))
        }
        let text = String(decoding: end?.standardErrorContent ?? [], as: UTF8.self)
        #expect(text.contains("entry 1 applies request 7 again") && !text.contains("hunter2"))
    }
}
