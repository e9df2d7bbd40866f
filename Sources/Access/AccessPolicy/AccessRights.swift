import Units

/// Where rules come from, for people who ask why something was decided.
public struct AccessSource: Sendable, Equatable {
    /// The policy's name, or `service identity "web"`.
    public var name: String
    /// The role through which the token has the policy; "" if it has it directly.
    public var role: String

    public init(name: String, role: String = "") {
        self.name = name
        self.role = role
    }
}

/// Everything that the holder of one token may do: the rules of all its policies, and the default policy.
///
/// The rule for the exact name decides. Without one, the rule with the longest matching prefix decides, and then the
/// default policy. If several policies have a rule for the same name or prefix, a denial wins, then the larger right.
///
/// Letter case counts only where it does for the rows (`NameCase`). If rules differ only in case, the smaller right wins.
public struct AccessRights: Sendable {
    public struct Part: Sendable {
        public var source: AccessSource
        public var rules: AccessRules

        public init(_ source: AccessSource, _ rules: AccessRules) {
            self.source = source
            self.rules = rules
        }
    }

    struct Prefix: Sendable {
        var name: ByteKey
        var level: AccessLevel
        /// The position of the longest other prefix that this one begins with; -1 for none.
        var parent = -1
    }

    /// The rules for one resource.
    struct Names: Sendable {
        var single: AccessLevel?
        var exact: [ByteKey: AccessLevel] = [:]
        /// The prefixes, in bytewise order.
        var prefixes: [Prefix] = []
        /// `exact` if no rule has a name, because then no spelling can change a decision.
        var nameCase = NameCase.exact
    }

    /// The parts are kept for explanations.
    public let parts: [Part]
    /// What applies where no rule does.
    public let defaultPolicy: DefaultPolicy
    /// The names of each resource, by the raw values of `AccessResource`.
    private let names: [Names]

    public enum DefaultPolicy: String, Sendable { case allow, deny }

    public init(_ parts: [Part], defaultPolicy: DefaultPolicy) {
        self.parts = parts
        self.defaultPolicy = defaultPolicy
        self.names = Self.joined(parts)
    }

    public func permits(_ question: AccessQuestion) -> Bool {
        let names = self.names[question.resource.rawValue]
        let action = question.action
        let fallback = self.fallback(for: question.resource)
        switch question.scope {
        case .single: return (names.single ?? fallback).permits(action)
        case .named(let name):
            // An intention for every service needs the right for every service. To see it, one is enough.
            if question.resource == .intention, name.bytes == [UInt8(ascii: "*")] {
                return self.permits(.init(action, .intention, action == .write ? .all : .any))
            }
            return (names.level(of: names.nameCase.folded(name)) ?? fallback).permits(action)
        case .beneath(let spelled):
            let prefix = names.nameCase.folded(spelled)
            return (names.longestPrefix(of: prefix)?.level ?? fallback).permits(action)
                && names.all(beneath: prefix) { $0.permits(action) }
        case .all:
            return (names.longestPrefix(of: ByteKey([]))?.level ?? fallback).permits(action)
                && names.all(beneath: ByteKey([])) { $0.permits(action) }
        case .any:
            return (names.longestPrefix(of: ByteKey([]))?.level ?? fallback).permits(action)
                || !names.all(beneath: ByteKey([])) { !$0.permits(action) }
        }
    }

    /// The encoding of everything that decides the questions about one resource. No result begins with another one.
    func encoded(_ resource: AccessResource) -> [UInt8] {
        let names: Names = self.names[resource.rawValue]
        var bytes: [UInt8] = [
            UInt8(self.fallback(for: resource).rawValue), UInt8(names.single.map { $0.rawValue + 1 } ?? 0),
        ]
        func add(_ tag: UInt8, _ name: ByteKey, _ level: AccessLevel) {
            bytes += [tag, UInt8(level.rawValue)]
            withUnsafeBytes(of: UInt32(clamping: name.count)) { bytes += $0 }
            bytes += name.bytes
        }
        for (name, level) in names.exact.sorted(by: { $0.key < $1.key }) { add(1, name, level) }
        for prefix in names.prefixes { add(2, prefix.name, prefix.level) }
        return bytes + [0, names.nameCase == .exact ? 0 : 1]
    }

    /// The default policy `allow` does not include the access lists themselves.
    func fallback(for resource: AccessResource) -> AccessLevel {
        self.defaultPolicy == .allow && resource != .acl ? .write : .deny
    }
}

extension AccessRights.Names {
    func level(of name: ByteKey) -> AccessLevel? { self.exact[name] ?? self.longestPrefix(of: name)?.level }

    func longestPrefix(of name: ByteKey) -> AccessRights.Prefix? {
        // The last prefix that does not sort after the name. If it is no prefix of the name, then all prefixes of the
        // name are also prefixes of it.
        var (low, high) = (0, self.prefixes.count)
        while low < high {
            let middle = (low + high) / 2
            if name < self.prefixes[middle].name { high = middle } else { low = middle + 1 }
        }
        var position = low - 1
        while position >= 0 {
            let prefix = self.prefixes[position]
            if name.hasPrefix(prefix.name) { return prefix }
            position = prefix.parent
        }
        return nil
    }

    func all(beneath prefix: ByteKey, _ condition: (AccessLevel) -> Bool) -> Bool {
        self.prefixes.allSatisfy { !$0.name.hasPrefix(prefix) || condition($0.level) }
            && self.exact.allSatisfy { !$0.key.hasPrefix(prefix) || condition($0.value) }
    }
}

// MARK: - Joining the policies

extension AccessRights {
    private struct Key: Hashable {
        var resource: AccessResource
        var match: AccessRules.Match
    }

    private static func joined(_ parts: [Part]) -> [Names] {
        var levels: [Key: AccessLevel] = [:]
        for rule in parts.lazy.flatMap(\.rules.rules) {
            let key = Key(resource: rule.resource, match: rule.match)
            levels[key] = levels[key]?.joined(with: rule.level) ?? rule.level
        }
        self.addImplied(to: &levels)
        var names = Array(repeating: Names(), count: AccessResource.allCases.count)
        for (key, level) in self.folded(levels) {
            if key.match != .beginning(ByteKey([])) { names[key.resource.rawValue].nameCase = key.resource.nameCase }
            switch key.match {
            case .single: names[key.resource.rawValue].single = level
            case .exactly(let name): names[key.resource.rawValue].exact[name] = level
            case .beginning(let name): names[key.resource.rawValue].prefixes.append(Prefix(name: name, level: level))
            }
        }
        for position in names.indices { names[position].order() }
        return names
    }

    /// Rules whose names differ only in case are for the same rows. Whoever wrote the stricter one wanted to protect these.
    private static func folded(_ levels: [Key: AccessLevel]) -> [Key: AccessLevel] {
        Dictionary(
            levels.map { (Key(resource: $0.key.resource, match: $0.key.match.folded(for: $0.key.resource)), $0.value) },
            uniquingKeysWith: { min($0, $1) })
    }

    /// Rules that others imply. Who may read or write a service may see its intentions, but not change them. Rules for
    /// the operator also hold for the mesh and for peerings.
    private static func addImplied(to levels: inout [Key: AccessLevel]) {
        for (key, level) in levels where key.resource == .service {
            let intention = Key(resource: .intention, match: key.match)
            if levels[intention] == nil { levels[intention] = min(level, .read) }
        }
        guard let level = levels[Key(resource: .operator, match: .single)] else { return }
        for resource in [AccessResource.mesh, .peering] {
            let key = Key(resource: resource, match: .single)
            if levels[key] == nil { levels[key] = level }
        }
    }
}

extension AccessRights.Names {
    fileprivate mutating func order() {
        self.prefixes.sort { $0.name < $1.name }
        // The prefixes that the current one begins with, the longest last.
        var open: [Int] = []
        for position in self.prefixes.indices {
            let name = self.prefixes[position].name
            while let last = open.last, !name.hasPrefix(self.prefixes[last].name) { open.removeLast() }
            self.prefixes[position].parent = open.last ?? -1
            open.append(position)
        }
    }
}
