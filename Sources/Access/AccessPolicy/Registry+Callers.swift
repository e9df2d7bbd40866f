import JSON
import Registry
import Units

extension Registry {
    /// The kinds of documents on which the rights of every token depend.
    private static let rightsKinds = [StoredAccessPolicy.kind, AccessRole.kind, AuthMethod.kind]
    private static let accessKinds = [AccessToken.kind] + rightsKinds

    /// The index of the last change of any token, policy, role or auth method.
    public var accessIndex: UInt64 { Self.accessKinds.map { self.documentIndex($0) }.max() ?? 0 }

    /// The index of the last change that may concern every token: of any policy, role or auth method.
    public var sharedAccessIndex: UInt64 { Self.rightsKinds.map { self.documentIndex($0) }.max() ?? 0 }

    /// `accessIndex`, for those who wait for the next change.
    public var accessChanges: Answer<Shown<UInt64>> {
        let index = self.accessIndex
        return Answer(value: Shown(index), index: index, watch: Self.accessWatch)
    }

    /// Like `accessChanges`, for somebody who knows only these tokens. The index stays at `known` while their rights
    /// are unchanged, so the logins and policies of others wake nobody.
    public func accessChanges(ofTokens accessors: [String], after known: UInt64) -> Answer<Shown<UInt64>> {
        guard known > 0, known <= self.accessIndex else { return self.accessChanges }
        var sources: RightsSources = .init(self)
        for accessor in accessors { sources.add(token: accessor) }
        let index: UInt64 = sources.lastChange > known ? self.accessIndex : known
        return Answer(value: Shown(index), index: index, watch: sources.watch)
    }

    /// Nothing that the token's rights come from has changed after this index.
    public func lastAccessChange(ofToken accessor: String) -> UInt64 {
        var sources: RightsSources = .init(self)
        sources.add(token: accessor)
        return sources.lastChange
    }

    /// See `Caller.rightsIndex`. A restore is no change of rights: it begins another history.
    public func rightsIndex(of token: AccessToken) -> UInt64 {
        let last: UInt64 = self.lastAccessChange(ofToken: token.id)
        let first: UInt64 = token.id == ReservedID.anonymous ? 0 : token.createIndex
        return last > max(first, self.restoreIndex) && last <= self.shownIndex ? last : 0
    }

    /// Tokens and roles are shown with the names of their policies and roles, and a token ends with its auth method.
    public var sharedAccessChanges: Answer<Void> {
        Answer(value: (), index: self.sharedAccessIndex, watch: ViewTopic.documents(kinds: Self.rightsKinds).watch)
    }

    /// A token's rights in other datacenters, in the form of `Caller.far`.
    public func accessRights(
        of token: AccessToken, outside home: String, defaultPolicy: AccessRights.DefaultPolicy,
        rules: (StoredAccessPolicy) -> AccessRules = { $0.parsedRules }
    ) -> [String: AccessRights] {
        var named: Set<String> = []
        for grants in [token.grants] + token.roles.compactMap({ self.accessRole($0).value?.grants }) {
            named.formUnion(grants.policies.flatMap { self.accessPolicy($0).value?.datacenters ?? [] })
            named.formUnion(grants.services.flatMap(\.datacenters))
            named.formUnion(grants.templates.flatMap(\.datacenters))
            named.formUnion(grants.nodes.map(\.datacenter))
        }
        if named.isEmpty { return [:] }
        var found: [String: AccessRights] = [:]
        for name in named.union([""]).sorted() where name != home {
            // A policy may list "", too. For all others, only a name that none lists will do.
            let place: String = name.isEmpty ? (named.max() ?? "") + "-" : name
            found[name] = self.accessRights(of: token, in: place, defaultPolicy: defaultPolicy, rules: rules)
        }
        return found
    }

    /// The keys to watch for changes of `accessIndex`.
    public static let accessWatch = ViewTopic.documents(kinds: Registry.accessKinds).watch
}

extension Caller {
    public convenience init(
        _ token: AccessToken, rights: AccessRights, farRights: [String: AccessRights] = [:], rightsIndex: UInt64 = 0
    ) {
        self.init(
            token.id == ReservedID.anonymous ? .anonymous : .token, accessor: token.id, label: token.label,
            method: token.method, expiration: token.expirationTime, rights: rights, farRights: farRights,
            rightsIndex: rightsIndex)
    }

    /// Opens the agent's own routes, and shows the nodes that it knows.
    public static func recovery(ofNode node: String) -> Caller {
        let rules = AccessRules([
            .init(.agent, .exactly(ByteKey(node)), .write), .init(.node, .beginning(ByteKey([])), .read),
        ])
        let part = AccessRights.Part(AccessSource(name: "agent recovery token"), rules)
        return Caller(.recovery, rights: AccessRights([part], defaultPolicy: .deny))
    }
}

extension AccessRefusal {
    /// The token is unknown because there are no tokens yet.
    public static let notBootstrapped = AccessRefusal(
        "ACL system must be bootstrapped before making any requests that require authorization: ACL not found")
    /// The token is unknown, like many others from the same address. The client gets status 429.
    public static let tooManyUnknownTokens = AccessRefusal(
        "too many unknown tokens from this address: ACL not found")
}

/// The records that a token or a role names. Each wait of an agent reads these for all its tokens, and `Codable` is too slow for that.
public struct RecordLinks {
    public private(set) var policies: [String] = []
    public private(set) var roles: [String] = []
    /// Nil unless the token ends with its auth method.
    public private(set) var method: String?

    public init?(_ document: Document) {
        guard case .object(let fields)? = try? JSONValue.parse(document.body) else { return nil }
        for field in fields {
            switch field.name {
            case "grants": self.policies = field.value.fields["policies"]?.elements.compactMap(\.text) ?? []
            case "roles": self.roles = field.value.elements.compactMap(\.text)
            case AccessToken.methodField: self.method = fields.first { $0.name == "method" }?.value.text
            default: break
            }
        }
    }
}

/// The documents that the rights of some tokens come from: the tokens, their auth methods, roles and policies.
private struct RightsSources {
    private let registry: Registry
    private var seen: Set<[String]> = []
    private(set) var lastChange: UInt64
    private(set) var watch: [WatchKey] = []

    init(_ registry: Registry) { (self.registry, self.lastChange) = (registry, registry.restoreIndex) }

    mutating func add(token accessor: String) {
        // The anonymous token has no document until it is changed.
        let document: Document? = self.add(
            AccessToken.kind, accessor, ifMissing: accessor == ReservedID.anonymous ? 0 : .max)
        guard let token = document.flatMap({ RecordLinks($0) }) else { return }
        if let method = token.method { self.add(AuthMethod.kind, AuthMethod.id(of: method)) }
        let roles: [RecordLinks] = token.roles.compactMap {
            self.add(AccessRole.kind, $0.lowercased()).flatMap { RecordLinks($0) }
        }
        for id in token.policies + roles.flatMap(\.policies) {
            let isBuiltin: Bool = StoredAccessPolicy.builtins.contains { $0.id == id }
            self.add(StoredAccessPolicy.kind, id.lowercased(), ifMissing: isBuiltin ? 0 : nil)
        }
    }

    /// - Parameter ifMissing: the index for a document that does not exist. Nil for the last change of its kind, which may
    ///   have been its deletion.
    /// - Returns: the document, unless it was added before.
    @discardableResult
    private mutating func add(_ kind: String, _ name: String, ifMissing: UInt64? = nil) -> Document? {
        guard self.seen.insert([kind, name]).inserted else { return nil }
        let found: Answer<Document?> = self.registry.document(kind, namedExactly: name)
        self.lastChange = max(self.lastChange, found.value?.modifyIndex ?? ifMissing ?? found.index)
        self.watch += found.watch
        return found.value
    }
}
