import Protocol
import Registry
import TestSupport
import Testing

struct MemberTests {
    @Test(arguments: scaled(seeds: [UInt64(1), 2, 3]))
    func theMembersAreTheNodesWithAnAgentsCheck(seed: UInt64) throws {
        var (generator, world, seen) = (CommandGenerator(seed: seed), World(), Set<Bool>())
        for _ in 0..<1500 {
            try world.apply(generator.envelope(world))
            if generator.random.chance(5) {
                let node = generator.nodeName()
                let check = Make.check(Registry.gossipCheckID, generator.status(), node: node)
                _ = try world.run(.register(Make.register(node: node, checks: [check])))
            }
            let registry =
                generator.random.chance(5) ? try Registry(encodedRows: world.registry.encodedRows()) : world.registry
            let expected = registry.allNodes().value.compactMap { node -> String? in
                let own = registry.check(Registry.agentCheckID, onNode: node.name)
                guard let check = own ?? registry.check(Registry.gossipCheckID, onNode: node.name) else { return nil }
                seen.insert(own == nil)
                return "\(node.name) \(check.status != .critical) \(own == nil)"
            }
            #expect(registry.members().map { "\($0.node.name) \($0.isAlive) \($0.runsConsul)" } == expected)
        }
        #expect(seen == [true, false])
    }
}
