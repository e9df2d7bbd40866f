import Units

/// Rules that allow what was used and nothing else, except where `notes` says so.
public struct AccessPlan: Sendable, Equatable {
    public var rules = AccessRules()
    /// Where a rule allows more than was used, and why.
    public var notes: [String] = []

    private struct Key: Hashable {
        var resource: AccessResource
        var match: AccessRules.Match
    }

    /// - Parameter mostKeys: more keys or folders than that in one folder become one rule for the folder.
    public init(_ uses: [AccessUse], mostKeys: Int = 10) {
        var levels: [Key: AccessLevel] = [:]
        var keys: [AccessAction: [ByteKey]] = [:]
        for use in uses {
            // Of two rules that differ only in case, the smaller right would win.
            let question = use.question.folded
            if question.resource == .key, case .named(let name) = question.scope {
                keys[question.action, default: []].append(name)
                continue
            }
            let match = Self.match(question)
            if use.isJoined, case .beginning(let folder) = match {
                self.notes.append("\(folder): many keys were used here, so the rule is for all keys with this prefix.")
            }
            let level = AccessLevel(question.action)
            if question.resource == .intention {
                // A rule for intentions stands in the block of a rule for services, and reading the service shows them.
                Self.raise(&levels, Key(resource: .service, match: match), to: .read)
                if level == .read { continue }
            }
            Self.raise(&levels, Key(resource: question.resource, match: match), to: level)
        }
        for action in AccessAction.allCases {
            for item in KeyOrFolder.joined(keys[action] ?? [], most: mostKeys) {
                let match: AccessRules.Match = item.keys == nil ? .exactly(item.name) : .beginning(item.name)
                Self.raise(&levels, Key(resource: .key, match: match), to: AccessLevel(action))
                guard let count = item.keys else { continue }
                self.notes.append("\(item.name): \(count) keys were used here, so the rule is for the whole prefix.")
            }
        }
        self.rules = AccessRules(Self.ordered(Self.settled(levels)))
        self.notes = Set(self.notes).sorted { ByteKey($0) < ByteKey($1) }
    }

    private static func match(_ question: AccessQuestion) -> AccessRules.Match {
        switch question.scope {
        case .single: .single
        case .named(let name) where question.resource == .intention && name == ByteKey("*"): .beginning(ByteKey([]))
        case .named(let name): .exactly(name)
        case .beneath(let prefix): .beginning(prefix)
        case .any, .all: .beginning(ByteKey([]))
        }
    }

    private static func raise(_ levels: inout [Key: AccessLevel], _ key: Key, to level: AccessLevel) {
        levels[key] = max(levels[key] ?? level, level)
    }

    /// The most exact rule decides alone. So it must allow what the wider ones do, and is left out if it adds nothing.
    private static func settled(_ levels: [Key: AccessLevel]) -> [Key: AccessLevel] {
        var settled: [Key: AccessLevel] = [:]
        var prefixes: [AccessResource: [(prefix: ByteKey, level: AccessLevel)]] = [:]
        for (key, level) in levels {
            if case .beginning(let prefix) = key.match { prefixes[key.resource, default: []].append((prefix, level)) }
        }
        for (key, level) in levels {
            let name: ByteKey
            switch key.match {
            case .single:
                settled[key] = level
                continue
            case .exactly(let exact): name = exact
            case .beginning(let prefix): name = prefix
            }
            let wider = (prefixes[key.resource] ?? [])
                .filter { name.hasPrefix($0.prefix) && key.match != .beginning($0.prefix) }.map(\.level).max()
            if let wider, wider >= level { continue }
            settled[key] = level
        }
        // A rule for a service also decides about its intentions.
        for (key, _) in settled where key.resource == .service {
            let intention = Key(resource: .intention, match: key.match)
            guard settled[intention] == nil else { continue }
            settled[intention] = self.level(of: key.match, among: prefixes[.intention] ?? [])
        }
        // A rule for intentions needs the one for its service before it.
        for (key, _) in settled where key.resource == .intention {
            let service = Key(resource: .service, match: key.match)
            if settled[service] == nil {
                settled[service] = self.level(of: key.match, among: prefixes[.service] ?? []) ?? .read
            }
        }
        return settled
    }

    private static func level(
        of match: AccessRules.Match, among prefixes: [(prefix: ByteKey, level: AccessLevel)]
    ) -> AccessLevel? {
        switch match {
        case .single: nil
        case .exactly(let name), .beginning(let name):
            prefixes.filter { name.hasPrefix($0.prefix) }.map(\.level).max()
        }
    }

    private static func ordered(_ levels: [Key: AccessLevel]) -> [AccessRules.Rule] {
        // Intentions follow the service of the same name.
        func place(_ key: Key) -> (Int, ByteKey, Int, Int) {
            let resource = key.resource == .intention ? AccessResource.service : key.resource
            let own = key.resource == .intention ? 1 : 0
            return switch key.match {
            case .single: (resource.rawValue, ByteKey([]), 0, own)
            case .beginning(let name): (resource.rawValue, name, 0, own)
            case .exactly(let name): (resource.rawValue, name, 1, own)
            }
        }
        return levels.sorted { place($0.key) < place($1.key) }
            .map { AccessRules.Rule($0.key.resource, $0.key.match, $0.value) }
    }
}

extension AccessLevel {
    fileprivate init(_ action: AccessAction) {
        switch action {
        case .read: self = .read
        case .list: self = .list
        case .write: self = .write
        }
    }
}
