import AccessPolicy
import TestSupport
import Testing
import Units

/// Reads the rules as Consul's documentation describes them, one name at a time.
private struct Reading {
    var rules: [AccessRules.Rule]
    var defaultPolicy: AccessRights.DefaultPolicy

    func level(_ resource: AccessResource, _ name: String?) -> AccessLevel {
        guard let name else {
            if let own = self.level(resource, .single) { return own }
            let isPartOfOperator = resource == .mesh || resource == .peering
            return isPartOfOperator
                ? self.level(.operator, .single) ?? self.fallback(resource) : self.fallback(resource)
        }
        let prefixes = (0...name.utf8.count).reversed().map {
            AccessRules.Match.beginning(ByteKey(String(name.prefix($0))))
        }
        for match in [.exactly(ByteKey(name))] + prefixes {
            if let level = self.level(resource, match) { return level }
            if resource == .intention, let level = self.level(.service, match) { return level == .deny ? .deny : .read }
        }
        return self.fallback(resource)
    }

    private func fallback(_ resource: AccessResource) -> AccessLevel {
        self.defaultPolicy == .allow && resource != .acl ? .write : .deny
    }

    private func level(_ resource: AccessResource, _ match: AccessRules.Match) -> AccessLevel? {
        let levels = self.rules.filter { $0.resource == resource && $0.match == match }.map(\.level)
        return levels.contains(.deny) ? .deny : levels.max { $0.rawValue < $1.rawValue }
    }
}

@Suite struct PropertyTests {
    /// All texts of up to three of two letters. `z` stands for names that no rule mentions.
    private static let names = [
        "", "a", "b", "aa", "ab", "ba", "bb", "aaa", "aab", "aba", "abb", "baa", "bab", "bba", "bbb",
    ]

    private static func rules(_ random: inout SeededGenerator) -> AccessRules {
        var rules: [AccessRules.Rule] = []
        for _ in 0..<random.below(6) {
            let resource = random.pick([AccessResource.key, .service, .service, .operator, .mesh, .acl])
            let levels = resource == .key ? AccessLevel.allCases : [.deny, .read, .write]
            if resource.isSingle {
                if !rules.contains(where: { $0.resource == resource }) {
                    rules.append(.init(resource, .single, random.pick(levels)))
                }
                continue
            }
            let name = ByteKey(random.pick(Self.names))
            let match = random.chance(50) ? AccessRules.Match.exactly(name) : .beginning(name)
            rules.append(.init(resource, match, random.pick(levels)))
            if resource == .service, random.chance(40) { rules.append(.init(.intention, match, random.pick(levels))) }
        }
        return AccessRules(rules)
    }

    @Test("Every decision equals a plain reading of the rules", arguments: scaled(seeds: 1...20 as ClosedRange<UInt64>))
    func decisions(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        for _ in 0..<5 {
            let policies = (0..<random.below(4)).map { _ in Self.rules(&random) }
            let defaultPolicy: AccessRights.DefaultPolicy = random.chance(30) ? .allow : .deny
            let parts = policies.enumerated().map {
                AccessRights.Part(AccessSource(name: "p\($0.offset)"), $0.element)
            }
            let rights = AccessRights(parts, defaultPolicy: defaultPolicy)
            let reading = Reading(rules: policies.flatMap(\.rules), defaultPolicy: defaultPolicy)
            for policy in policies { #expect(try AccessRules(parsing: policy.text) == policy) }
            for action in AccessAction.allCases {
                self.compare(rights, reading, action, &random)
            }
        }
    }

    private func compare(
        _ rights: AccessRights, _ reading: Reading, _ action: AccessAction, _ random: inout SeededGenerator
    ) {
        let isEnough = { (level: AccessLevel) in level.rawValue >= action.rawValue }
        func check(_ resource: AccessResource, _ scope: AccessQuestion.Scope, _ expected: Bool) {
            let question = AccessQuestion(action, resource, scope)
            #expect(rights.permits(question) == expected, "\(question), \(rights.parts.map(\.rules.text))")
            // An explanation takes much longer than a decision.
            if random.chance(20) { self.checkExplanation(rights, question) }
        }
        for resource in [AccessResource.operator, .mesh, .peering, .acl, .keyring] {
            check(resource, .single, isEnough(reading.level(resource, nil)))
        }
        for resource in [AccessResource.key, .service, .intention] {
            let all = Self.names + Self.names.map { $0 + "z" }
            let levels = Dictionary(uniqueKeysWithValues: all.map { ($0, isEnough(reading.level(resource, $0))) })
            for name in Self.names {
                check(resource, .named(ByteKey(name)), levels[name] ?? false)
                let beneath = levels.filter { $0.key.hasPrefix(name) || name.isEmpty }
                check(resource, .beneath(ByteKey(name)), beneath.allSatisfy(\.value))
            }
            check(resource, .all, levels.allSatisfy(\.value))
            check(resource, .any, levels.contains(where: \.value))
        }
    }

    /// The proposed rule must turn the answer around.
    private func checkExplanation(_ rights: AccessRights, _ question: AccessQuestion) {
        let found = rights.explain(question)
        #expect(found.isPermitted == rights.permits(question))
        guard case .add(let text) = found.remedy else {
            #expect(!found.deciding.isEmpty || question.scope == .any, "\(question)")
            return
        }
        guard let rules = try? AccessRules(parsing: text) else {
            Issue.record("the proposed text is invalid: \(text)")
            return
        }
        let changed = AccessRights(
            rights.parts + [.init(AccessSource(name: "new"), rules)], defaultPolicy: rights.defaultPolicy)
        #expect(changed.permits(question) != found.isPermitted, "\(question) \(text)")
    }
}
