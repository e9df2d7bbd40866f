import Units

/// A policy as the cluster stores it: rules that many tokens and roles share.
public struct StoredAccessPolicy: AccessRecord {
    public static let kind = "acl-policy"

    public var id = ""
    public var name = ""
    public var description = ""
    /// The rules, in HCL or JSON, as the client has written them, unless there are `writtenRules`.
    public var rules = ""
    /// The client's text, if it has `partition` or `namespace` blocks. Older servers can't read these. So `rules` has the
    /// same rights without blocks, and all versions decide alike.
    public var writtenRules: String?
    /// Where the policy has an effect. Empty for everywhere.
    public var datacenters: [String] = []
    public var contentHash = ""
    public var createIndex: UInt64 = 0
    public var modifyIndex: UInt64 = 0

    private enum CodingKeys: String, CodingKey { case name, description, rules, writtenRules, datacenters, contentHash }

    public init() {}

    /// Names are unique without regard to case.
    public var alias: String { self.name.lowercased() }

    /// If this version can't read the rules, they deny everything. Only a newer version can have written them.
    public var parsedRules: AccessRules {
        switch self.id {
        case ReservedID.globalManagement: .everything(.write)
        case ReservedID.globalReadOnly: .everything(.read)
        default: (try? AccessRules(parsing: self.rules)) ?? .everything(.deny)
        }
    }
}

extension StoredAccessPolicy {
    static let globalManagement = builtin(
        ReservedID.globalManagement, "global-management", "Every right in the cluster", .write)
    static let globalReadOnly = builtin(
        ReservedID.globalReadOnly, "builtin/global-read-only", "Reads everything in the cluster", .read)
    static let builtins = [globalManagement, globalReadOnly]

    private static func builtin(
        _ id: String, _ name: String, _ description: String, _ level: AccessLevel
    ) -> StoredAccessPolicy {
        var policy = StoredAccessPolicy()
        policy.id = id
        policy.name = name
        policy.description = description
        policy.rules = AccessRules.everything(level).text
        return policy
    }

    /// Throws if the policy can't replace `existing`, or can't be created if that is nil.
    public func check(replacing existing: StoredAccessPolicy?) throws(AccessRecordError) {
        if self.name.isEmpty { throw AccessRecordError("Invalid Policy: no Name is set") }
        if existing?.id == ReservedID.globalReadOnly {
            throw AccessRecordError("Changing the builtin builtin/global-read-only policy is not permitted")
        }
        guard isRecordName(self.name, longest: 128, mayHaveSlash: true), !self.alias.hasPrefix("builtin/") else {
            throw AccessRecordError(
                "Invalid Policy: invalid Name. Only alphanumeric characters, '-' and '_' are allowed")
        }
        let rules = try Self.read(self.rules).rules
        guard existing?.id == ReservedID.globalManagement else { return }
        if Set(rules.rules) != Set(AccessRules.everything(.write).rules) { throw .fixed("Rules") }
        if !self.datacenters.isEmpty { throw .fixed("Datacenters") }
    }

    /// The policy of a client as it is stored. Throws like `check`.
    public func prepared(replacing existing: StoredAccessPolicy?) throws(AccessRecordError) -> StoredAccessPolicy {
        try self.check(replacing: existing)
        let written = try Self.read(self.rules)
        guard written.hasBlocks else { return self }
        var policy = self
        (policy.rules, policy.writtenRules) = (written.rules.text, self.rules)
        guard policy.rules.utf8.count <= AccessRules.longestText else {
            throw AccessRecordError(
                "Failed to parse ACL rules: without their namespace and partition blocks they have more than "
                    + "\(AccessRules.longestText) bytes: divide them among several policies")
        }
        return policy
    }

    /// Names the blocks whose rules have no effect.
    public var warnings: [String] {
        guard let written = try? WrittenRules(self.writtenRules ?? self.rules) else { return [] }
        return distinct(written.blocksElsewhere).map { "the rules in \($0) have no effect: only \"default\" exists" }
            + distinct(written.rules.rules.compactMap(Self.doubt(about:)))
    }

    /// For a name that is written like a pattern or a path. A deny for it protects nothing.
    private static func doubt(about rule: AccessRules.Rule) -> String? {
        let (word, name): (String, String)
        switch rule.match {
        case .single: return nil
        case .exactly(let written): (word, name) = (rule.resource.name, written.description)
        case .beginning(let written): (word, name) = (rule.resource.name + "_prefix", written.description)
        }
        // `*` is the name of the intentions for all services, and a service's rule also makes one for its intentions.
        if rule.resource == .intention || rule.resource == .service && name == "*" { return nil }
        let subject: String = "\(word) \"\(name.prefix(64))\""
        if name.hasSuffix("*") {
            return
                "in \(subject), * is no wildcard: write \(rule.resource.name)_prefix \"\(name.dropLast().prefix(64))\""
        }
        guard rule.resource == .key, name.hasPrefix("/") else { return nil }
        return "\(subject) covers only keys that begin with a slash, not \"\(name.dropFirst().prefix(64))\""
    }

    private static func read(_ text: String) throws(AccessRecordError) -> WrittenRules {
        do throws(AccessRulesError) { return try WrittenRules(text) } catch { throw AccessRecordError(error.text) }
    }
}

extension AccessRecordError {
    fileprivate static func fixed(_ field: String) -> AccessRecordError {
        AccessRecordError("Changing the \(field) for the builtin global-management policy is not permitted")
    }
}

/// True for letters, digits, `-` and `_`, and one slash inside if allowed.
func isRecordName(_ name: String, longest: Int, mayHaveSlash: Bool) -> Bool {
    let bytes = name.utf8
    let slashes = bytes.count { $0 == UInt8(ascii: "/") }
    if slashes > (mayHaveSlash ? 1 : 0) || bytes.first == UInt8(ascii: "/") || bytes.last == UInt8(ascii: "/") {
        return false
    }
    return !bytes.isEmpty && bytes.count <= longest
        && bytes.allSatisfy { byte in
            switch byte {
            case UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"), UInt8(ascii: "_"), UInt8(ascii: "/"): true
            default: (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(byte | 0x20)
            }
        }
}
