import HCL
import Units

/// Why the text of a policy's rules is refused.
public struct AccessRulesError: Error, Sendable, Equatable, CustomStringConvertible {
    /// The text begins as Consul's error does, so that clients recognise it.
    public var text: String
    public init(_ text: String) { self.text = text }
    public var description: String { self.text }
}

extension AccessRules {
    /// The longest text of rules, in bytes.
    public static let longestText = 256 * 1024
    /// How many rules one policy may have.
    public static let mostRules = 8192

    /// Reads rules in HCL or JSON, as Consul's policies have them (see its documentation, "ACL Rules"). An empty text has
    /// no rules. Unlike Consul, this refuses unknown keywords: a misspelt rule would silently grant nothing.
    public init(parsing text: String) throws(AccessRulesError) { self = try WrittenRules(text).rules }
}

/// The rules of a text, and what its `partition` and `namespace` blocks were.
public struct WrittenRules: Sendable {
    public let rules: AccessRules
    /// True if the text has such a block.
    public let hasBlocks: Bool
    /// The outermost blocks that do not include `default`, such as `namespace "team"`. Their rules have no effect.
    public let blocksElsewhere: [String]

    public init(_ text: String) throws(AccessRulesError) {
        var limits = HCLDocument.Limits()
        limits.bytes = AccessRules.longestText
        // In JSON, each of a partition, a namespace and a rule can take two lists and two objects.
        limits.depth = 16
        limits.refusesRepeats = true
        // The label of a stored rule may have one. Anywhere else it makes an unknown key.
        limits.refusesOddSpaces = false
        let document: HCLValue
        do throws(HCLError) {
            document = try HCLDocument.parse(Array(text.utf8), syntax: .hcl, file: "rules", limits: limits)
        } catch {
            throw AccessRulesError(error)
        }
        var reader = RulesReader()
        try reader.read(document, in: nil)
        self.rules = AccessRules(flattening: reader.ordered)
        (self.hasBlocks, self.blocksElsewhere) = (reader.hasBlocks, reader.blocksElsewhere)
    }
}

extension AccessRulesError {
    fileprivate init(_ error: HCLError) {
        if let name = error.repeated {
            self = .repeated(name, at: error.position)
        } else {
            let hint = error.expected.isEmpty ? "" : ", expected \(error.expected)"
            self = .unreadable("\(error.position): \(error.problem)\(hint)")
        }
    }

    fileprivate static func unreadable(_ problem: String) -> AccessRulesError {
        AccessRulesError("Failed to parse ACL rules: \(problem)")
    }

    fileprivate static func repeated(_ name: String, at position: HCLPosition) -> AccessRulesError {
        .unreadable(
            "The argument \"\(shown(name))\" at \(position) was already set. Each argument can only be defined once")
    }

    fileprivate static func unknown(
        _ what: String, _ name: String, at position: HCLPosition, known: [String]
    ) -> AccessRulesError {
        .unreadable("unknown \(what) \"\(shown(name))\" at \(position)\(hint(for: name, among: known))")
    }
}

/// `; did you mean "service"?`, or all valid words if none is similar.
private func hint(for word: String, among known: [String]) -> String {
    let word = word.lowercased()
    let near = known.map { (name: $0, distance: Spelling.distance(word, $0)) }.min { $0.distance < $1.distance }
    if let near, near.distance <= max(1, near.name.utf8.count / 3) { return "; did you mean \"\(near.name)\"?" }
    let last = known.last ?? ""
    return ", expected " + (known.count > 1 ? "\(known.dropLast().joined(separator: ", ")) or \(last)" : last)
}

/// Text from a client, short enough for an error.
private func shown(_ text: String) -> String { text.utf8.count <= 64 ? text : "\(text.prefix(48))…" }

private struct RulesReader {
    private var rules: [(position: HCLPosition, scope: RuleScope, rule: AccessRules.Rule)] = []
    private var scope = RuleScope.plain
    private(set) var hasBlocks = false
    private(set) var blocksElsewhere: [String] = []

    /// Resources whose rules have a name. Rules for intentions are part of those for services.
    private static let named = AccessResource.allCases.filter { !$0.isSingle && $0 != .intention }
    private static let keywords =
        AccessResource.allCases.filter(\.isSingle).map(\.name) + Self.named.flatMap { [$0.name, "\($0.name)_prefix"] }

    /// The rules, in the order of the text. The parser joins blocks with the same keyword.
    var ordered: [(scope: RuleScope, rule: AccessRules.Rule)] {
        self.rules.enumerated()
            .sorted {
                let (left, right) = ($0.element.position, $1.element.position)
                return (left.line, left.column, $0.offset) < (right.line, right.column, $1.offset)
            }
            .map { ($0.element.scope, $0.element.rule) }
    }

    /// Reads the whole text, or the content of a block.
    mutating func read(_ body: HCLValue, in outer: RuleScope.Block?) throws(AccessRulesError) {
        let inner = RuleScope.Block.allCases.filter { outer == nil || (outer == .partition && $0 == .namespace) }
        // Keywords that differ only in case are the same, so the parser does not notice all repetitions.
        var singles: Set<AccessResource> = []
        for field in body.fields ?? [] {
            let keyword = field.name.lowercased()
            let isPrefix = keyword.hasSuffix("_prefix")
            let stem = isPrefix ? String(keyword.dropLast(7)) : keyword
            if let resource = AccessResource(name: stem), Self.keywords.contains(keyword) {
                if resource.isSingle {
                    guard singles.insert(resource).inserted else { throw .repeated(field.name, at: field.position) }
                    try self.readSingle(resource, field)
                    continue
                }
                for (name, block) in try self.blocks(of: field, keyword) {
                    let key = ByteKey(name.name)
                    let match = isPrefix ? AccessRules.Match.beginning(key) : .exactly(key)
                    try self.readBlock(block, at: name.position, keyword, resource, match)
                }
            } else if let block = inner.first(where: { $0.rawValue == stem }) {
                try self.readScopes(field, keyword, block, isPrefix: isPrefix)
            } else if let outer, keyword == "policy" {
                // The right to change the namespace or partition itself. It says nothing about their content.
                if field.value.content == .text("") { continue }
                _ = try self.level(field.value, of: "\(outer.rawValue) policy", mayList: false)
            } else if stem != "identity" {
                // Rules for `identity` belong to an API that Consul has withdrawn, but policies with them are still in use.
                let known = Self.keywords + inner.flatMap { [$0.rawValue, "\($0.rawValue)_prefix"] }
                throw .unknown("keyword", field.name, at: field.position, known: known)
            }
        }
    }

    private mutating func readScopes(
        _ field: HCLField, _ keyword: String, _ block: RuleScope.Block, isPrefix: Bool
    ) throws(AccessRulesError) {
        let outer = self.scope
        self.hasBlocks = true
        for (name, body) in try self.blocks(of: field, keyword) {
            self.scope = outer.entering(block, name.name, isPrefix: isPrefix)
            if self.scope == .elsewhere, outer != .elsewhere {
                self.blocksElsewhere.append("\(keyword) \"\(shown(name.name))\"")
            }
            try self.read(body, in: block)
        }
        self.scope = outer
    }

    /// Each `keyword "name" { … }` of a field.
    private func blocks(
        of field: HCLField, _ keyword: String
    ) throws(AccessRulesError) -> [(name: HCLField, body: HCLValue)] {
        var found: [(name: HCLField, body: HCLValue)] = []
        for names in try self.objects(field.value, of: "\(keyword) \"name\"") {
            for name in names.fields ?? [] {
                guard name.value.kind == "an object" || name.value.kind == "a list" else {
                    throw .unreadable(
                        "\(keyword) at \(name.position) has no name, expected \(keyword) \"name\" { policy = \"read\" }"
                    )
                }
                for body in try self.objects(name.value, of: "\(keyword) \"\(shown(name.name))\"") {
                    found.append((name, body))
                }
            }
        }
        return found
    }

    private mutating func readSingle(_ resource: AccessResource, _ field: HCLField) throws(AccessRulesError) {
        // As in Consul, an empty value is the same as none.
        if case .text("") = field.value.content { return }
        let level = try self.level(field.value, of: "\(resource.name) policy", mayList: false)
        try self.add(.init(resource, .single, level), at: field.position)
    }

    private mutating func readBlock(
        _ block: HCLValue, at position: HCLPosition, _ keyword: String, _ resource: AccessResource,
        _ match: AccessRules.Match
    ) throws(AccessRulesError) {
        var policy: AccessLevel?
        var intentions: AccessLevel?
        for field in block.fields ?? [] {
            switch field.name.lowercased() {
            case "policy":
                if policy != nil { throw .repeated(field.name, at: field.position) }
                policy = try self.level(field.value, of: "\(keyword) policy", mayList: resource == .key)
            case "intentions" where resource == .service:
                if intentions != nil { throw .repeated(field.name, at: field.position) }
                intentions = try self.level(field.value, of: "\(keyword) intentions policy", mayList: false)
            default:
                throw .unknown(
                    "argument", field.name, at: field.position,
                    known: resource == .service ? ["policy", "intentions"] : ["policy"])
            }
        }
        guard let policy else {
            throw AccessRulesError("Invalid \(keyword) policy: the block at \(position) does not set policy")
        }
        try self.add(.init(resource, match, policy), at: position)
        if let intentions { try self.add(.init(.intention, match, intentions), at: position) }
    }

    private mutating func add(_ rule: AccessRules.Rule, at position: HCLPosition) throws(AccessRulesError) {
        if self.rules.count == AccessRules.mostRules {
            throw .unreadable("more than \(AccessRules.mostRules) rules in one policy")
        }
        self.rules.append((position, self.scope, rule))
    }

    /// Returns the objects of a value that is one object or a list of them.
    private func objects(_ value: HCLValue, of what: String) throws(AccessRulesError) -> [HCLValue] {
        if value.fields != nil { return [value] }
        if case .list(let items) = value.content, let wrong = items.first(where: { $0.fields == nil }) {
            throw .unreadable("\(what) at \(wrong.position) is \(wrong.kind), expected an object")
        }
        guard case .list(let items) = value.content else {
            throw .unreadable("\(what) at \(value.position) is \(value.kind), expected a block { policy = \"read\" }")
        }
        return items
    }

    private func level(
        _ value: HCLValue, of what: String, mayList: Bool
    ) throws(AccessRulesError) -> AccessLevel {
        let known = mayList ? ["read", "list", "write", "deny"] : ["read", "write", "deny"]
        guard case .text(let text) = value.content else {
            throw AccessRulesError("Invalid \(what): \(value.kind) at \(value.position)\(hint(for: "", among: known))")
        }
        let word = text.lowercased()
        guard known.contains(word), let level = AccessLevel.allCases.first(where: { $0.name == word }) else {
            throw AccessRulesError(
                "Invalid \(what): \"\(shown(text))\" at \(value.position)\(hint(for: text, among: known))")
        }
        return level
    }
}
