import AccessPolicy
import TestSupport
import Testing
import Units

struct CatalogRightsTests {
    private func caller(
        _ rules: [AccessRules.Rule], _ policy: AccessRights.DefaultPolicy = .deny, _ kind: Caller.Kind = .token
    ) -> Caller {
        Caller(kind, rights: AccessRights([.init(AccessSource(name: "p"), AccessRules(rules))], defaultPolicy: policy))
    }

    @Test func otherResourcesAndTheOrderOfRulesDoNotMatter() {
        let rules = ["web", "db", "api"].map { AccessRules.Rule(.service, .exactly(ByteKey($0)), .read) }
        let key = AccessRules.Rule(.key, .beginning(ByteKey("a")), .write)
        #expect(self.caller(rules).catalogRights == self.caller(rules.reversed() + [key]).catalogRights)
        #expect(self.caller(rules).catalogRights != self.caller(rules, .deny, .anonymous).catalogRights)
    }

    @Test func callersWithTheSameBytesSeeTheSameRows() {
        var random = SeededGenerator(seed: 1)
        let names = ["", "a", "A", "ab", "b"].map { ByteKey($0) }
        var seen: [[UInt8]: [Bool]] = [:]
        for _ in 0..<20_000 {
            let rules = (0..<random.below(4)).map { _ in
                let name = random.pick(names)
                return AccessRules.Rule(
                    random.pick([.node, .service]), random.chance(50) ? .exactly(name) : .beginning(name),
                    random.pick([.deny, .read, .write]))
            }
            let caller = self.caller(rules, random.pick([.allow, .deny]))
            let sight = [AccessResource.node, .service].flatMap { resource in
                (names + [ByteKey("abc"), ByteKey("c")]).map { caller.permits(.init(.read, resource, .named($0))) }
            }
            #expect(seen.updateValue(sight, forKey: caller.catalogRights) ?? sight == sight)
        }
        #expect(seen.count > 1000 && seen.count < 15_000)
    }
}
