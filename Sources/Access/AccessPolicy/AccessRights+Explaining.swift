import Units

/// Why a question is answered with yes or no.
public struct AccessExplanation: Sendable, Equatable {
    /// A rule and the policy that contains it. For intentions, meshes and peerings, it may be a rule for the service or
    /// the operator, which also holds for them.
    public struct Finding: Sendable, Equatable {
        public var source: AccessSource
        public var rule: AccessRules.Rule
    }

    public enum Remedy: Sendable, Equatable {
        /// This text turns the answer around in any policy of the token.
        case add(String)
        /// No further rule helps: the deciding rules must change.
        case changeDeciding
    }

    public var isPermitted: Bool
    /// The rules that decide. Empty if the default policy does.
    public var deciding: [Finding]
    /// Rules that also match, but are less specific or were overruled by the deciding ones.
    public var others: [Finding]
    public var remedy: Remedy
}

extension AccessRights {
    /// Takes the time that the token's rules need to be read once. Not for every request.
    public func explain(_ question: AccessQuestion) -> AccessExplanation {
        let question = question.spelledOut
        let isPermitted = self.permits(question)
        let matching = self.matching(question)
        let deciding = self.deciding(question.folded, isPermitted, among: matching)
        let others = matching.filter { finding in !deciding.contains(finding) }
        return AccessExplanation(
            isPermitted: isPermitted, deciding: deciding.map(\.finding), others: others.map(\.finding),
            remedy: self.remedy(for: question, isPermitted))
    }

    private struct Match: Equatable {
        var finding: AccessExplanation.Finding
        /// What the rule means for the resource of the question.
        var level: AccessLevel
        /// The match as the rule spells the name.
        var spelled: AccessRules.Match { self.finding.rule.match }
        var match: AccessRules.Match { self.spelled.folded(for: self.finding.rule.resource) }
    }

    /// All rules that have to do with the question, the most specific first.
    private func matching(_ question: AccessQuestion) -> [Match] {
        let scope = question.folded.scope
        let found = self.matches(for: question.resource).filter { scope.concerns($0.match) }
        return found.enumerated()
            .sorted { ($1.element.match.precision, $0.offset) < ($0.element.match.precision, $1.offset) }
            .map(\.element)
    }

    /// The rules for a resource, and those that stand in for missing ones.
    private func matches(for resource: AccessResource) -> [Match] {
        let rules = self.parts.flatMap { part in
            part.rules.rules.map { AccessExplanation.Finding(source: part.source, rule: $0) }
        }
        let own = rules.filter { $0.rule.resource == resource }.map { Match(finding: $0, level: $0.rule.level) }
        let substitute: AccessResource
        switch resource {
        case .intention: substitute = .service
        case .mesh, .peering: substitute = .operator
        case .acl, .agent, .event, .key, .keyring, .node, .operator, .query, .service, .session: return own
        }
        let ruled = Set(own.map(\.spelled))
        return own
            + rules.filter { $0.rule.resource == substitute && !ruled.contains($0.rule.match) }
            .map { Match(finding: $0, level: resource == .intention ? min($0.rule.level, .read) : $0.rule.level) }
    }

    private func deciding(_ question: AccessQuestion, _ isPermitted: Bool, among matching: [Match]) -> [Match] {
        let groups = Dictionary(grouping: matching, by: \.match)
        /// The rules for one name that prevail over the others for it.
        func prevailing(_ match: AccessRules.Match) -> [Match] {
            let group = groups[match] ?? []
            let levels = Dictionary(group.map { ($0.spelled, $0.level) }) { $0.joined(with: $1) }
            let level = levels.values.min()
            return group.filter { $0.level == level && levels[$0.spelled] == level }
        }
        guard let first = matching.first else { return [] }
        switch question.scope {
        case .single, .named: return prevailing(first.match)
        case .beneath, .all, .any:
            // Many names, so many rules. Of those that also hold above the names, only the longest prefix counts.
            var seen: Set<AccessRules.Match> = []
            let matches = matching.map(\.match).filter { seen.insert($0).inserted }
            let above = matches.filter { question.scope.isBelow($0) }
            return matches.filter { !above.dropFirst().contains($0) }.flatMap(prevailing)
                .filter { $0.level.permits(question.action) == isPermitted }
        }
    }

    private func remedy(for question: AccessQuestion, _ isPermitted: Bool) -> AccessExplanation.Remedy {
        let rules = self.candidate(for: question, isPermitted)
        let changed = AccessRights(
            self.parts + [Part(AccessSource(name: ""), rules)], defaultPolicy: self.defaultPolicy)
        return changed.permits(question) == isPermitted ? .changeDeciding : .add(rules.text)
    }

    /// A rule that should turn the answer around and changes nothing else.
    private func candidate(for question: AccessQuestion, _ isPermitted: Bool) -> AccessRules {
        let wanted: AccessLevel =
            if isPermitted { .deny } else {
                switch question.action {
                case .read: .read
                case .list: question.resource == .key ? .list : .write
                case .write: .write
                }
            }
        let match: AccessRules.Match =
            switch question.scope {
            case .single: .single
            case .named(let name): .exactly(name)
            case .beneath(let prefix): .beginning(prefix)
            case .any, .all: .beginning(ByteKey([]))
            }
        guard question.resource == .service || question.resource == .intention else {
            return AccessRules([.init(question.resource, match, wanted)])
        }
        // A block for a service rules its intentions as well. So it repeats what the caller may do with the other.
        let (service, intention) = (self.level(of: .service, match), self.level(of: .intention, match))
        if question.resource == .intention {
            return AccessRules([.init(.service, match, service), .init(.intention, match, wanted)])
        }
        let implied = min(wanted, .read)
        return AccessRules(
            [.init(.service, match, wanted)]
                + (intention > implied && !isPermitted ? [.init(.intention, match, intention)] : []))
    }

    /// What the caller may do with the name or prefix itself.
    private func level(of resource: AccessResource, _ match: AccessRules.Match) -> AccessLevel {
        let scope: AccessQuestion.Scope =
            switch match {
            case .single: .single
            case .exactly(let name), .beginning(let name): .named(name)
            }
        return AccessAction.allCases.reversed().first { self.permits(.init($0, resource, scope)) }
            .map { $0 == .write ? .write : .read } ?? .deny
    }
}

extension AccessQuestion {
    /// An intention for `*` is for every service, see `AccessRights.permits`.
    fileprivate var spelledOut: AccessQuestion {
        guard self.resource == .intention, self.scope == .named(ByteKey("*")) else { return self }
        return AccessQuestion(self.action, .intention, self.action == .write ? .all : .any)
    }
}

extension AccessQuestion.Scope {
    /// True if a rule with this name or prefix may have to do with the answer.
    fileprivate func concerns(_ match: AccessRules.Match) -> Bool {
        switch (self, match) {
        case (.single, .single), (.any, _), (.all, _): true
        case (.named(let name), .exactly(let other)): name == other
        case (.named(let name), .beginning(let prefix)): name.hasPrefix(prefix)
        case (.beneath(let prefix), .exactly(let name)): name.hasPrefix(prefix)
        case (.beneath(let prefix), .beginning(let other)): prefix.hasPrefix(other) || other.hasPrefix(prefix)
        case (.single, _), (.named, .single), (.beneath, .single): false
        }
    }

    /// True for a question about everything beneath a name, if the rule holds for that name, too.
    fileprivate func isBelow(_ match: AccessRules.Match) -> Bool {
        guard case .beneath(let prefix) = self, case .beginning(let other) = match else { return false }
        return prefix.hasPrefix(other)
    }
}

extension AccessRules.Match {
    /// An exact name is more specific than every prefix, and a long prefix more than a short one.
    fileprivate var precision: Int {
        switch self {
        case .single, .exactly: .max
        case .beginning(let name): name.count
        }
    }
}
