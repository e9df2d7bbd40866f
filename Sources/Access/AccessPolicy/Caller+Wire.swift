import FoundationEssentials
import Units

/// A caller as a server describes it to a client agent. New fields must be optional, because servers of 0.6.0 don't send them.
private struct WireCaller: Codable {
    struct Part: Codable {
        var name: String
        var role: String
        var rules: [Rule]
    }

    struct Rule: Codable {
        var resource: String
        /// `single`, `name` or `prefix`.
        var match: String
        var name: String
        var level: String
    }

    var isAnonymous: Bool
    var accessor: String
    var label: String
    var method: String?
    var expiration: UInt64?
    var defaultPolicy: String
    var parts: [Part]
    /// See `Caller.far`.
    var far: [String: [Part]]?
    var rightsIndex: UInt64?
}

extension Caller {
    private var wireParts: [WireCaller.Part] {
        self.rights.parts.map { part in
            WireCaller.Part(
                name: part.source.name, role: part.source.role, rules: part.rules.rules.map { WireCaller.Rule($0) })
        }
    }

    /// The caller with all rules, for client agents.
    public var wire: [UInt8] { self.encoded(rightsIndex: self.rightsIndex == 0 ? nil : self.rightsIndex) }

    /// Equal for the same token with the same rights, on nodes of all versions.
    public var comparedWire: [UInt8] { self.encoded(rightsIndex: nil) }

    private func encoded(rightsIndex: UInt64?) -> [UInt8] {
        let wire = WireCaller(
            isAnonymous: self.kind == .anonymous, accessor: self.accessor, label: self.label,
            method: self.method, expiration: self.expiration, defaultPolicy: self.rights.defaultPolicy.rawValue,
            parts: self.wireParts, far: self.far.isEmpty ? nil : self.far.mapValues(\.wireParts),
            rightsIndex: rightsIndex)
        // Equal callers must give equal bytes, because agents compare them.
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        // Texts, numbers and flags can always be encoded.
        return [UInt8]((try? encoder.encode(wire)) ?? Data())
    }

    /// Nil for bytes that this version can't read. A rule that it does not know could be a denial.
    public convenience init?(wire bytes: [UInt8]) {
        guard let wire = try? JSONDecoder().decode(WireCaller.self, from: Data(bytes)),
            let defaultPolicy = AccessRights.DefaultPolicy(rawValue: wire.defaultPolicy)
        else { return nil }
        func read(_ written: [WireCaller.Part]) -> AccessRights? {
            var parts: [AccessRights.Part] = []
            for part in written {
                let rules = part.rules.compactMap { AccessRules.Rule($0) }
                guard rules.count == part.rules.count else { return nil }
                parts.append(.init(AccessSource(name: part.name, role: part.role), AccessRules(rules)))
            }
            return AccessRights(parts, defaultPolicy: defaultPolicy)
        }
        let far: [String: AccessRights] = wire.far?.compactMapValues(read) ?? [:]
        guard let rights = read(wire.parts), far.count == wire.far?.count ?? 0 else { return nil }
        self.init(
            wire.isAnonymous ? .anonymous : .token, accessor: wire.accessor, label: wire.label,
            method: wire.method ?? "", expiration: wire.expiration,
            rights: rights, farRights: far, rightsIndex: wire.rightsIndex ?? 0)
    }
}

extension WireCaller.Rule {
    fileprivate init(_ rule: AccessRules.Rule) {
        self.resource = rule.resource.name
        self.level = rule.level.name
        switch rule.match {
        case .single: (self.match, self.name) = ("single", "")
        case .exactly(let name): (self.match, self.name) = ("name", name.description)
        case .beginning(let name): (self.match, self.name) = ("prefix", name.description)
        }
    }
}

extension AccessRules.Rule {
    fileprivate init?(_ wire: WireCaller.Rule) {
        guard let resource = AccessResource(name: wire.resource),
            let level = AccessLevel.allCases.first(where: { $0.name == wire.level })
        else { return nil }
        switch wire.match {
        case "single": self.init(resource, .single, level)
        case "name": self.init(resource, .exactly(ByteKey(wire.name)), level)
        case "prefix": self.init(resource, .beginning(ByteKey(wire.name)), level)
        default: return nil
        }
    }
}
