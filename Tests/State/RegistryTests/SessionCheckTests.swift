import FoundationEssentials
import Protocol
import Registry
import SwiftProtobuf
import TestSupport
import Testing
import Units

struct SessionCheckTests {
    private func world(level: UInt32 = Registry.followingChecksLevel) throws -> World {
        var world = World()
        try world.run(.setFeatureLevel(.with { $0.level = level }))
        try world.register(checks: [self.check("alive", follows: "esm")])
        return world
    }

    private func check(_ id: String, follows name: String) -> LogCheck {
        var check = Make.check(id, "critical")
        check.type = "session"
        check.definitionJson = data(#"{"SessionName":"\#(name)"}"#)
        return check
    }

    private func create(_ id: String, named name: String, on node: String = "n1", checks: [String] = ["alive"])
        -> LogCommand.OneOf_Kind
    {
        .sessionCreate(.with { ($0.id, $0.name, $0.node, $0.nodeChecks) = (id, name, node, checks) })
    }

    private func status(_ world: World, _ id: String = "alive") -> CheckStatus? {
        world.registry.check(id, onNode: "n1")?.status
    }

    @Test func theCheckFollowsOnlyItsOwnSessionAndEndsTheOthers() throws {
        var world = try self.world()
        try world.register(node: "n2")
        try world.run(self.create("far", named: "esm", on: "n2", checks: []))
        try world.run(self.create("leader", named: "ESM"))
        #expect(self.status(world) == .critical && world.hasSession("leader"))
        try world.run(self.create("own", named: "esm", on: "N1"))
        try world.destroy("far")
        #expect(self.status(world) == .passing)
        try world.destroy("own")
        #expect(self.status(world) == .critical && !world.hasSession("leader"))
    }

    @Test func anOlderLogAppliesAsBefore() throws {
        var world = try self.world(level: Registry.copiesLevel)
        try world.run(self.create("own", named: "esm"))
        #expect(world.failure == "Check 'alive' is in critical state")
        try world.run(self.create("own", named: "esm", checks: []))
        #expect(self.status(world) == .critical)
    }

    @Test func aFailedTransactionLeavesTheCheck() throws {
        var world = try self.world()
        try world.run(self.create("own", named: "esm"))
        try world.txn(Make.sessionOperation(deleting: "own"), Make.kv(.kvGet, "missing"))
        #expect(self.status(world) == .passing && world.hasSession("own"))
        try world.txn(Make.sessionOperation(deleting: "own"))
        #expect(self.status(world) == .critical)
    }

    @Test func aLongChainEndsInOneEntry() throws {
        var world = try self.world()
        try world.run(self.create("first", named: "esm"))
        for link in 0..<20_000 {
            try world.register(checks: [self.check("c\(link)", follows: "s\(link)")])
            try world.run(self.create("s\(link)", named: "s\(link)", checks: [link == 0 ? "alive" : "c\(link - 1)"]))
        }
        #expect(self.status(world, "c19999") == .passing)
        try world.destroy("first")
        #expect(self.status(world, "c19999") == .critical && world.registry.allSessions().value.isEmpty)
    }

    /// The second world forgets its secondary indexes before each step, like a server that starts from a snapshot.
    @Test(arguments: scaled(seeds: UInt64(1)...20)) func noCheckPassesWithoutItsSession(seed: UInt64) throws {
        var dice = SplitMix64(seed: seed)
        var (world, restarted) = (try self.world(), try self.world())
        for _ in 0..<300 {
            let (id, name, check) = ("s\(dice.next() % 4)", "n\(dice.next() % 2)", "c\(dice.next() % 3)")
            let step: LogCommand.OneOf_Kind =
                switch dice.next() % 12 {
                case 0...2: .register(Make.register(node: "n1", checks: [self.check(check, follows: name)]))
                case 3: .register(Make.register(node: "n1", checks: [Make.check(check, "warning")]))
                case 4...7: self.create(id, named: name, checks: [check])
                case 8, 9: .sessionDestroy(.with { $0.ids = [id] })
                case 10: .deregister(.with { ($0.node, $0.checkID) = ("n1", check) })
                default: .deregister(.with { $0.node = "n1" })
                }
            restarted.registry = try Registry(encodedRows: restarted.registry.encodedRows())
            try world.run(step)
            try restarted.run(step)
            #expect(world.registry.hashes == restarted.registry.hashes)
            let alive = world.registry.allSessions().value.map {
                Array(self.check("", follows: $0.name).definitionJson)
            }
            for row in world.registry.checks(onNode: "n1").value where row.status == .passing {
                #expect(alive.contains(row.definitionJSON))
            }
        }
    }

    @Test(arguments: [Registry.copiesLevel, Registry.followingChecksLevel])
    func anotherPortGivesTheChecksANewIndex(level: UInt32) throws {
        var world = try self.world(level: level)
        try world.register(service: Make.service("web"), checks: [Make.check("up", service: "web")])
        try world.register(service: Make.service("web", port: 81))
        let isNew = world.registry.check("up", onNode: "n1")?.modifyIndex == world.index
        #expect(isNew == (level == Registry.followingChecksLevel))
    }
}
