import Registry
import Units

/// Tells what would be refused if no rule meant no: `default_policy = "deny"`.
public struct AccessTrial {
    /// A use that would be refused, or whose answer would lack rows.
    public struct Refusal: Sendable {
        public var use: AccessUse
        /// The name or description of the token; "" without a token.
        public var label: String
        public var count: UInt64
        /// The time of the last refusal, in seconds since 1970.
        public var last: UInt64
    }

    private let registry: Registry
    private let datacenter: String
    /// Nil for tokens that are gone.
    private var callers: [String: Caller?] = [:]

    public init(_ registry: Registry, datacenter: String) {
        self.registry = registry
        self.datacenter = datacenter
    }

    /// Adds up the rows of several servers. Uses by deleted tokens are left out.
    public mutating func refusals(_ rows: [AccessUseRow]) -> [Refusal] {
        var found: [AccessUse: Refusal] = [:]
        for row in rows {
            guard let use = row.use.map({ self.spelled($0) }), let caller = self.caller(use.user),
                !caller.permits(use.question)
            else { continue }
            let none = Refusal(use: use, label: caller.kind == .token ? caller.label : "", count: 0, last: 0)
            found[use, default: none].count += row.count
            found[use, default: none].last = max(found[use]?.last ?? 0, row.last)
        }
        return found.values.sorted { Self.place($0).lexicographicallyPrecedes(Self.place($1)) }
    }

    /// Requests may write the names of nodes and services in capitals. Rules may not.
    private func spelled(_ use: AccessUse) -> AccessUse {
        guard case .named(let name) = use.question.scope else { return use }
        let text = name.description
        let found: String?
        switch use.question.resource {
        case .node: found = self.registry.node(named: text).value?.name
        case .service: found = self.registry.health(ofService: text).value.first?.service.name
        case .acl, .agent, .event, .intention, .key, .keyring, .mesh, .operator, .peering, .query, .session: found = nil
        }
        guard let found, found != text else { return use }
        return AccessUse(use.user, AccessQuestion(use.question.action, use.question.resource, .named(ByteKey(found))))
    }

    private mutating func caller(_ user: AccessUser) -> Caller? {
        let accessor = user.accessor.isEmpty ? ReservedID.anonymous : user.accessor
        if let known = self.callers[accessor] { return known }
        let caller = self.registry.accessToken(accessor).value.map { token in
            Caller(
                token,
                rights: self.registry.accessRights(of: token, in: self.datacenter, defaultPolicy: .deny))
        }
        self.callers[accessor] = .some(caller)
        return caller
    }

    private static func place(_ refusal: Refusal) -> [String] {
        let (user, question) = (refusal.use.user, refusal.use.question)
        return [
            user.accessor, user.interface.rawValue, user.address, user.node, question.resource.name, question.text,
        ]
    }
}
