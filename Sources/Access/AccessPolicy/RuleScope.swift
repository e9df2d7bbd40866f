import Units

/// The `partition` and `namespace` blocks around a rule. Everything here is in the partition and the namespace `default`.
enum RuleScope: Hashable {
    /// The rule is in no block.
    case plain
    /// The rule is in blocks that include `default`. The closeness is the length of a prefix. A missing block counts as
    /// an exact name.
    case included(partition: Int, namespace: Int)
    /// The rule is in a block for other partitions or namespaces. It has no effect.
    case elsewhere

    enum Block: String, CaseIterable { case partition, namespace }

    private static let only = "default"
    private static let exact = Int.max

    /// The scope inside of one more block.
    func entering(_ block: Block, _ name: String, isPrefix: Bool) -> RuleScope {
        let name = NameCase.ascii.folded(ByteKey(name))
        guard isPrefix ? ByteKey(Self.only).hasPrefix(name) : ByteKey(Self.only) == name else { return .elsewhere }
        let closeness = isPrefix ? name.count : Self.exact
        return switch (self, block) {
        case (.elsewhere, _): .elsewhere
        case (_, .partition): .included(partition: closeness, namespace: Self.exact)
        case (.plain, .namespace): .included(partition: Self.exact, namespace: closeness)
        case (.included(let partition, _), .namespace): .included(partition: partition, namespace: closeness)
        }
    }
}

extension AccessRules {
    /// The rules of a text with blocks, as a text without blocks would have them. The order stays.
    ///
    /// The closest block with a rule for a name decides, also by a prefix. But a wider block's denial gives way only to a rule
    /// for the very same name or prefix, so that no general grant opens what a policy protects everywhere.
    init(flattening scoped: [(scope: RuleScope, rule: Rule)]) {
        let overruled = Self.overruled(scoped)
        var rules: [Rule] = []
        var singles: [AccessResource: Int] = [:]
        for (place, (scope, rule)) in scoped.enumerated() where scope != .elsewhere && !overruled.contains(place) {
            // A rule for intentions follows the one for its service, and goes with it.
            if rule.resource == .intention, overruled.contains(place - 1) { continue }
            // A text may set a word such as `acl` only once.
            if let first = singles[rule.resource] {
                rules[first].level = rules[first].level.joined(with: rule.level)
                continue
            }
            if rule.match == .single { singles[rule.resource] = rules.count }
            rules.append(rule)
        }
        self.init(rules)
    }

    /// The places of the rules that give way to a closer block.
    private static func overruled(_ scoped: [(scope: RuleScope, rule: Rule)]) -> Set<Int> {
        var groups: [[Int]: [Int]] = [:]
        for (place, entry) in scoped.enumerated() {
            guard case .included(let partition, let namespace) = entry.scope else { continue }
            groups[[partition, namespace], default: []].append(place)
        }
        /// The subject is the same for all rules about one name.
        func subject(_ rule: Rule) -> Rule { Rule(rule.resource, rule.match.folded(for: rule.resource), .deny) }
        var overruled: Set<Int> = []
        var closer: Set<Rule> = []
        // The prefixes of the closer blocks, as denials: these rights then refuse exactly the names that they cover.
        var prefixes: [Rule] = []
        for (_, places) in groups.sorted(by: { $1.key.lexicographicallyPrecedes($0.key) }) {
            let rest = AccessRights([.init(AccessSource(name: ""), AccessRules(prefixes))], defaultPolicy: .allow)
            for place in places {
                let rule = scoped[place].rule
                let isCovered =
                    switch rule.match {
                    case .single: false
                    case .exactly(let name), .beginning(let name):
                        rule.level != .deny && !rest.permits(.init(.read, rule.resource, .named(name)))
                    }
                if isCovered || closer.contains(subject(rule)) { overruled.insert(place) }
            }
            for rule in places.filter({ !overruled.contains($0) }).map({ scoped[$0].rule }) {
                closer.insert(subject(rule))
                if case .beginning = rule.match { prefixes.append(subject(rule)) }
            }
        }
        return overruled
    }
}
