import AccessPolicy
import ClusterAPI
import Protocol
import Registry
import Testing
import Units

@Suite struct AccessUseStoreTests {
    private static let now: UInt64 = 1_800_000_000
    private let store = AccessUseStore(at: Self.now)
    private var registry = Registry()

    private mutating func apply(_ command: LogCommand) throws {
        var envelope = LogEnvelope()
        (envelope.format, envelope.command) = (1, command)
        _ = try self.registry.apply(envelope, at: self.registry.appliedIndex.next, term: Term(1))
    }

    private mutating func create(_ accessor: String) throws {
        try self.apply(DocumentStore.putting(Document(kind: AccessToken.kind, name: accessor, body: [])))
    }

    private func use(_ accessors: String...) {
        var report = AccessUseReport()
        report.uses = accessors.map {
            AccessUseRow(AccessUse(AccessUser(accessor: $0), .read(.key, "k")), count: 1, last: Self.now)
        }
        self.store.merge(report, from: "n", at: Self.now)
    }

    @Test func aRecordKeepsItsBeginningThroughItsFile() throws {
        var stored = try #require(AccessUseReport(bytes: self.store.stored.bytes))
        func began() -> UInt64? {
            let later = AccessUseStore(at: Self.now + 500)
            later.restore(stored, at: Self.now + 500)
            return later.report(since: 0).began
        }
        #expect(began() == Self.now)
        // The files of 0.4.0 have only the beginning of the last uses.
        (stored.began, stored.tokens) = (nil, TokenUses(since: Self.now - 7))
        #expect(began() == Self.now - 7)
        stored.tokens = nil
        #expect(began() == Self.now + 500)
    }

    /// The tokens that have rights in the record after tidying, and those that have a last use.
    private func tidied(own: Registry? = nil, hasLeader: Bool = true) async -> [[String]] {
        await self.store.forgetDeletedTokens(in: own ?? self.registry) { hasLeader ? self.registry : nil }
        let report = self.store.report(since: 0)
        return [report.uses.compactMap(\.accessor).sorted(), self.store.tokens.hours.keys.sorted()]
    }

    @Test("A deleted token leaves the record, also when an agent or another server names it later")
    mutating func deletedTokens() async throws {
        for accessor in ["a", "b"] { try self.create(accessor) }
        self.use("a", "b")
        #expect(await self.tidied() == [["a", "b"], ["a", "b"]])
        var shared = AccessUseReport()
        shared.tokens = self.store.tokens
        try self.apply(DocumentStore.deleting(AccessToken.kind, "b"))
        #expect(await self.tidied() == [["a"], ["a"]])
        self.store.merge(shared, from: nil, at: Self.now)
        self.use("c")
        #expect(await self.tidied() == [["a"], ["a"]])
    }

    @Test("A server that lags keeps the use of a token that it does not know yet")
    mutating func lagging() async throws {
        let old = self.registry
        try self.create("a")
        self.use("a")
        #expect(await self.tidied(own: old, hasLeader: false) == [["a"], ["a"]])
        #expect(await self.tidied(own: old) == [["a"], ["a"]])
        try self.apply(DocumentStore.deleting(AccessToken.kind, "a"))
        #expect(await self.tidied() == [[], []])
    }

    @Test("After a node has lost uses, the last uses of tokens are complete only from then on")
    func lostUses() {
        var report = AccessUseReport()
        report.lost = 1
        self.store.merge(report, from: "n", at: Self.now + 9)
        #expect(self.store.tokens.completeSince == Self.now + 9)
    }

    @Test("A new node takes the place of those that have been silent longest")
    func manyNodes() {
        for number in 0...UInt64(20_000) { self.store.merge(.init(), from: "n\(number)", at: Self.now + number) }
        let nodes = self.store.report(since: 0).nodes ?? [:]
        #expect(nodes.count == 15_001 && nodes["n20000"] != nil && nodes["n4999"] == nil && nodes["n5000"] != nil)
    }
}
