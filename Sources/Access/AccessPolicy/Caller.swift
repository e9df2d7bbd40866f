import Registry
import Units

/// The sender of a request, with its rights. Every interface (HTTP, DNS, xDS, other nodes) identifies the caller once and
/// passes it on.
public final class Caller: Sendable {
    public enum Kind: Sendable, Equatable {
        /// Access control is off.
        case everybody
        /// The request has no token.
        case anonymous
        case token
        /// The agent's own recovery token, which no server knows.
        case recovery
    }

    public let kind: Kind
    /// The public name of the token; "" if it has none.
    public let accessor: String
    /// The token's name or description, for logs and explanations.
    public let label: String
    /// The auth method through which the token's holder logged in; "" for none.
    public let method: String
    /// When the token expires, in nanoseconds since 1970; nil for never.
    public let expiration: UInt64?
    public let rights: AccessRights
    /// True when nothing is ever refused to this caller.
    public let isUnlimited: Bool
    /// Callers with the same bytes get the same nodes and services, and the same notice of hidden ones. So they can share
    /// kept answers. Empty for those that see all.
    public let catalogRights: [UInt8]
    /// The same caller in other datacenters, by their names; "" stands for all others. Empty if its rights are the same everywhere.
    public let far: [String: Caller]
    /// The index of the last change of the token's rights in this datacenter; 0 if they are still its first ones.
    public let rightsIndex: UInt64

    public init(
        _ kind: Kind, accessor: String = "", label: String = "", method: String = "", expiration: UInt64? = nil,
        rights: AccessRights, farRights: [String: AccessRights] = [:], rightsIndex: UInt64 = 0
    ) {
        self.rightsIndex = rightsIndex
        self.far =
            farRights.isEmpty
            ? [:]
            : farRights.mapValues {
                Caller(kind, accessor: accessor, label: label, method: method, expiration: expiration, rights: $0)
            }
        self.kind = kind
        self.accessor = accessor
        self.label = label
        self.method = method
        self.expiration = expiration
        self.rights = rights
        self.isUnlimited = kind == .everybody
        let resources: [AccessResource] = [.node, .service]
        let seesAll: Bool = kind == .everybody || resources.allSatisfy { rights.permits(.init(.read, $0, .all)) }
        self.catalogRights = seesAll ? [] : [kind == .token ? 1 : 0] + resources.flatMap(rights.encoded)
    }

    /// The caller of every request while access control is off.
    public static let everybody = Caller(.everybody, rights: AccessRights([], defaultPolicy: .allow))

    /// Somebody who is not identified yet.
    public static let nobody = Caller(.anonymous, rights: AccessRights([], defaultPolicy: .deny))

    /// The caller with its rights at a `Place`. Nil and "" stand for this datacenter.
    ///
    /// Rules name only our own nodes and services. So a caller sees all rows of a peer, or none.
    public func at(_ place: String?) -> Caller {
        guard let place, !place.isEmpty else { return self }
        guard Place.peer(of: place) != nil else { return self.far[place] ?? self.far[""] ?? self }
        if self.seesCatalog { return self }
        return Caller(
            self.kind, accessor: self.accessor, label: self.label, method: self.method, expiration: self.expiration,
            rights: self.permits(Self.importNeed) ? Self.catalogReader : Self.nobody.rights)
    }

    /// Shows the rows of peers to a caller that does not see the whole catalog.
    public static let importNeed: AccessQuestion = .init(.write, .service, .any)

    /// What the record of used rights notes for a read of a peer's rows. It must not suggest a permission to write.
    public var importUses: [AccessQuestion] {
        let isService: Bool = self.rights.parts.contains { part in
            part.rules.rules.contains { $0.resource == .service && $0.level == .write }
        }
        if isService || !self.seesCatalog { return [] }
        return [AccessQuestion(.read, .node, .all), AccessQuestion(.read, .service, .all)]
    }

    private static let catalogReader: AccessRights = {
        let all: AccessRules.Match = .beginning(ByteKey([]))
        let rules = AccessRules([.init(.node, all, .read), .init(.service, all, .read)])
        return AccessRights([AccessRights.Part(AccessSource(name: "imported services"), rules)], defaultPolicy: .deny)
    }()

    /// - Parameter now: nanoseconds since 1970.
    public func isExpired(at now: UInt64) -> Bool { self.expiration.map { $0 <= now } ?? false }

    public func permits(_ question: AccessQuestion) -> Bool {
        self.isUnlimited || self.rights.permits(question)
    }

    /// True if the caller may see every node and every service.
    public var seesCatalog: Bool { self.catalogRights.isEmpty }

    public func require(_ question: AccessQuestion) throws(AccessRefusal) {
        if !self.permits(question) { throw self.refusal(of: question) }
    }

    public func refusal(of question: AccessQuestion) -> AccessRefusal {
        let text =
            switch self.kind {
            case .anonymous:
                "anonymous token lacks permission \(question.text). "
                    + "The anonymous token is used implicitly when a request does not specify a token."
            case .token where !self.accessor.isEmpty:
                "token with AccessorID '\(self.accessor)' lacks permission \(question.text)"
            case .token, .recovery, .everybody: "provided token lacks permission \(question.text)"
            }
        return AccessRefusal("Permission denied: \(text)")
    }
}

/// Access was denied. The client gets the text with status 403.
public struct AccessRefusal: Error, Sendable, Equatable {
    public var text: String
    public init(_ text: String) { self.text = text }

    /// The token is unknown, expired or deleted. Clients search for this text.
    public static let unknownToken = AccessRefusal("ACL not found")
}
