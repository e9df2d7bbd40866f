import Protocol
import Registry
import Testing
import Units

struct LeaseTests {
    private func register(
        _ world: inout World, service: LogService? = Make.service("web"), node: String = "n1", session: String = "s1",
        seconds: UInt64? = 15
    ) throws -> LogResult {
        var register = Make.register(node: node, service: service)
        if let seconds {
            register.lease.id = session
            register.lease.ttlNs = seconds * 1_000_000_000
        }
        return try world.run(.register(register))
    }

    private func hasService(_ world: World) -> Bool { !world.registry.instances(ofService: "web").value.isEmpty }

    @Test func aServiceGoesWithItsLease() throws {
        var world = World()
        #expect(try self.register(&world).sessionID == "s1")
        #expect(world.registry.sessionTTL("s1") == .seconds(15))
        try world.destroy("s1")
        #expect(!self.hasService(world) && world.registry.node(named: "n1").value != nil)
        #expect(world.touched.contains { $0.table == .services })
    }

    @Test func aNodeGoesWithItsLeaseAndAllThatIsOnIt() throws {
        var world = World()
        _ = try self.register(&world, service: nil)
        try world.register(service: Make.service("db"))
        try world.destroy("s1")
        #expect(world.registry.node(named: "n1").value == nil && world.registry.allServices().value.isEmpty)
    }

    @Test func registeringAgainKeepsTheSession() throws {
        var world = World()
        _ = try self.register(&world)
        let index = world.registry.health(ofService: "web").index
        #expect(try self.register(&world, session: "s2").sessionID == "s1")
        #expect(world.touched.isEmpty && !world.hasSession("s2"))
        #expect(world.registry.health(ofService: "web").index == index)
        // A different TTL needs a new session.
        #expect(try self.register(&world, session: "s3", seconds: 30).sessionID == "s3")
        #expect(!world.hasSession("s1") && self.hasService(world))
    }

    @Test func registeringWithoutALeaseIsForGood() throws {
        var world = World()
        _ = try self.register(&world)
        #expect(try self.register(&world, seconds: nil).kind == .ok(true))
        #expect(!world.hasSession("s1") && self.hasService(world))
    }

    @Test func aServiceThatIsDeregisteredLeavesNoSession() throws {
        var world = World()
        _ = try self.register(&world)
        try world.deregister(node: "n1", service: "web")
        #expect(world.registry.allSessions().value.isEmpty && world.registry.documents("lease").value.isEmpty)
    }

    @Test func aNodeThatIsDeregisteredLeavesNothing() throws {
        var world = World()
        _ = try self.register(&world)
        _ = try self.register(&world, service: nil, session: "s2")
        try world.deregister(node: "n1")
        #expect(world.registry.allSessions().value.isEmpty && world.registry.documents("lease").value.isEmpty)
        #expect(world.registry.allNodes().value.isEmpty)
    }

    /// The leader's reports about a node's health are not registrations of the node.
    @Test func checksAloneLeaveTheNodesLease() throws {
        var world = World()
        _ = try self.register(&world, service: nil)
        try world.register(checks: [Make.check("serfHealth")], skipNodeUpdate: true)
        #expect(world.hasSession("s1"))
    }

    @Test func aNameWithASlashIsRefusedWhole() throws {
        var world = World()
        _ = try self.register(&world, node: "a/b")
        #expect(world.failure == "a registration with a TTL needs a node name without a slash")
        #expect(world.registry.allNodes().value.isEmpty)
    }

    @Test func aLeaseSurvivesASnapshot() throws {
        var world = World()
        _ = try self.register(&world)
        world.registry = try Registry(encodedRows: world.registry.encodedRows())
        try world.destroy("s1")
        #expect(!self.hasService(world))
    }
}
