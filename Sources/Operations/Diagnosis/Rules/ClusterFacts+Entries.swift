import AccessPolicy
import MeshPolicy
import Units

// The rules of gateways, the routes of routers, and permissions.
extension ClusterFacts {
    var unusedRules: Finding? {
        let rules: [RuleRemark] = (self.catalog?.rules ?? []).filter { $0.topic == .unused }
        guard let first = rules.first else { return nil }
        return Finding(
            "rule-unused", .warning, subjects: Set(rules.map(\.name)).sorted(),
            summary: "\(rules.count == 1 ? "A rule never applies" : "\(rules.count) rules never apply"): "
                + "\(Words.examples(rules.map(\.line))).",
            remedy: "Correct the rule, put it before the wider one, or remove it. Then write the entry again.",
            command: Shell.line("serai config read -kind \(value: first.kind) -name \(value: first.name)"))
    }

    /// These rules may be as their authors want them.
    var ruleNotes: [String] {
        (self.catalog?.rules ?? []).compactMap { (rule: RuleRemark) -> String? in
            switch rule.topic {
            case .unused, .changed: nil
            case .overlapped: "\(rule.line)."
            }
        }
    }
}

extension RuleRemark {
    fileprivate var line: String { "\(self.kind) \(self.name): \(self.text)" }
}

extension CatalogFacts {
    mutating func hideRules(from caller: Caller) {
        self.rules.removeAll { rule in
            guard let need = ConfigEntry.Kind(rawValue: rule.kind)?.needToRead(rule.name) else { return true }
            return !caller.permits(need)
        }
    }
}
