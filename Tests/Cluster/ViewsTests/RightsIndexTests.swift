import AccessPolicy
import ClusterAPI
import Protocol
import Registry
import TestSupport
import Testing
import Units
import Views

@Suite struct RightsIndexTests {
    /// A server looks at only some of its states, and not always in their order.
    @Test(arguments: scaled(seeds: 1...20 as ClosedRange<UInt64>))
    func itCoversEachChangeOfALivingTokenAndNoLogin(seed: UInt64) async throws {
        var (dice, registry, cache) = (SeededGenerator(seed: seed), Registry(), ViewCache())
        func run(_ command: LogCommand) throws {
            var envelope = LogEnvelope()
            (envelope.format, envelope.command) = (1, command)
            _ = try registry.apply(envelope, at: registry.appliedIndex.next, term: Term(1))
        }
        func put(token id: String) throws {
            var token = AccessToken()
            (token.id, token.secretHash) = (id, "\(registry.shownIndex)")
            try run(DocumentStore.putting(token.document))
        }
        var level = LogCommand()
        level.setFeatureLevel.level = Registry.documentsLevel
        try run(level)
        try put(token: "first")
        _ = await cache.version(of: .nodes, in: registry)
        var (tokens, lastChange, earlier) = (["first"], registry.shownIndex, registry)
        for round in 0..<200 {
            if dice.chance(60) {
                try put(token: "login-\(round)")
                if dice.chance(50) {
                    tokens.append("login-\(round)")
                } else {
                    try run(DocumentStore.deleting(AccessToken.kind, "login-\(round)"))
                }
            } else if dice.chance(70) {
                try put(token: dice.pick(tokens + [ReservedID.anonymous]))
                lastChange = registry.shownIndex
            } else {
                var role = AccessRole()
                (role.id, role.name) = ("role", "role-\(round)")
                try run(DocumentStore.putting(role.document))
                lastChange = registry.shownIndex
            }
            guard dice.chance(40) else { continue }
            for state in [registry, earlier] { _ = await cache.version(of: .nodes, in: state) }
            #expect(await cache.rightsIndex == lastChange, "round \(round)")
            earlier = registry
        }
    }
}
