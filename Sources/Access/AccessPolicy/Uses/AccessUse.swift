import Units

/// The user of a right: a token, or for requests without one, the place where they come from.
public struct AccessUser: Sendable, Hashable {
    /// The interface through which the requests arrive. DNS questions, for example, can't carry a token.
    public enum Interface: String, Sendable, CaseIterable {
        case http, dns, proxy
        /// An agent writes its own services into the catalog.
        case registration
    }

    /// The public name of the token. The fields below are empty then.
    public var accessor = ""
    public var interface = Interface.http
    /// The node that the requests arrived at.
    public var node = ""
    /// The client's address. Empty for programs on the node itself.
    public var address = ""

    public init(accessor: String) { self.accessor = accessor }

    public init(_ interface: Interface, node: String, address: String = "") {
        self.interface = interface
        self.node = node
        self.address = address
    }
}

/// A right that somebody has used.
public struct AccessUse: Sendable, Hashable {
    public var user: AccessUser
    public var question: AccessQuestion
    /// True if many names were used. The question then names their common folder.
    public var isJoined: Bool

    /// The most bytes of a name. With it, each limit on the number of uses limits their bytes, too.
    public static let longestName: Int = 256

    /// A longer name than `longestName` becomes the prefix that it begins with.
    public init(_ user: AccessUser, _ question: AccessQuestion, isJoined: Bool = false) {
        self.user = user
        self.question = question
        self.isJoined = isJoined
        guard let name = question.name, name.count > Self.longestName else { return }
        // Reports have names as text, so the cut must not split a character.
        let end: Int? = (Self.longestName - 3...Self.longestName).last { !UTF8.isContinuation(name.bytes[$0]) }
        self.question.scope = .beneath(ByteKey(Array(name.bytes.prefix(end ?? Self.longestName))))
    }
}

extension Caller {
    /// The caller as the record of used rights names it. Without a token, that is its place.
    public func user(_ interface: AccessUser.Interface, node: String, address: String = "") -> AccessUser {
        self.kind == .token && !self.accessor.isEmpty
            ? AccessUser(accessor: self.accessor) : AccessUser(interface, node: node, address: address)
    }
}

/// How often a right was used, as nodes tell it each other and as they store it. Later fields must be optional.
public struct AccessUseRow: Sendable, Codable, Equatable {
    public var accessor: String?
    /// The user's interface. Stored records and reports have this key.
    public var way: String?
    public var node: String?
    public var address: String?
    public var resource: String
    public var access: String
    /// `name`, `prefix`, `any` or `all`. Nil for a resource that exists once.
    public var match: String?
    public var name: String?
    public var isJoined: Bool?
    public var count: UInt64
    /// The time of the last use, in seconds since 1970.
    public var last: UInt64
    /// Only in the file: the parts of `count` in the hour of `last` and in those before it. Nil if all are in the first.
    public var byHour: [UInt64]?

    public init(_ use: AccessUse, count: UInt64, last: UInt64) {
        func some(_ text: String) -> String? { text.isEmpty ? nil : text }
        self.accessor = some(use.user.accessor)
        self.way = use.user.accessor.isEmpty ? use.user.interface.rawValue : nil
        self.node = some(use.user.node)
        self.address = some(use.user.address)
        self.resource = use.question.resource.name
        self.access = use.question.action.name
        switch use.question.scope {
        case .single: break
        case .named(let name): (self.match, self.name) = ("name", name.description)
        case .beneath(let name): (self.match, self.name) = ("prefix", name.description)
        case .any: self.match = "any"
        case .all: self.match = "all"
        }
        self.isJoined = use.isJoined ? true : nil
        self.count = count
        self.last = last
    }

    /// Nil if a newer version has written something that this one does not know, or if no user has such long names.
    public var use: AccessUse? {
        let names: [String?] = [self.accessor, self.node, self.address]
        if names.contains(where: { ($0 ?? "").utf8.count > AccessUse.longestName }) { return nil }
        guard let resource = AccessResource(name: self.resource), let action = AccessAction(name: self.access),
            let interface = AccessUser.Interface(rawValue: self.way ?? "http")
        else { return nil }
        var user = AccessUser(interface, node: self.node ?? "", address: self.address ?? "")
        if let accessor { user = AccessUser(accessor: accessor) }
        let name = ByteKey(self.name ?? "")
        let scope: AccessQuestion.Scope
        switch self.match {
        case nil: scope = .single
        case "name": scope = .named(name)
        case "prefix": scope = .beneath(name)
        case "any": scope = .any
        case "all": scope = .all
        default: return nil
        }
        return AccessUse(user, AccessQuestion(action, resource, scope), isJoined: self.isJoined ?? false)
    }
}
