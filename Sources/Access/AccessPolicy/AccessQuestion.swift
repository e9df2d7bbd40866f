import Units

/// The kinds of things that access rules protect.
public enum AccessResource: Int, Sendable, CaseIterable {
    case acl, agent, event, intention, key, keyring, mesh, node
    case `operator`, peering, query, service, session

    private static let names = allCases.map { "\($0)" }

    /// Consul's name in refusals and in `/v1/internal/acl/authorize`.
    public var name: String { Self.names[self.rawValue] }

    public init?(name: String) {
        guard let place = Self.names.firstIndex(of: name) else { return nil }
        self = Self.allCases[place]
    }

    /// True when rules for it have no name, because there is only one in the cluster.
    public var isSingle: Bool {
        switch self {
        case .acl, .keyring, .mesh, .operator, .peering: true
        case .agent, .event, .intention, .key, .node, .query, .service, .session: false
        }
    }
}

/// The action that a caller requests. The right to write includes the rights to list and to read.
public enum AccessAction: Int, Sendable, CaseIterable {
    case read = 1
    case list, write

    public var name: String {
        switch self {
        case .read: "read"
        case .list: "list"
        case .write: "write"
        }
    }

    public init?(name: String) {
        guard let found = Self.allCases.first(where: { $0.name == name }) else { return nil }
        self = found
    }
}

/// One question to the rules: may the caller do this?
public struct AccessQuestion: Sendable, Hashable {
    public enum Scope: Sendable, Hashable {
        /// The resource exists once in the cluster.
        case single
        case named(ByteKey)
        /// Everything whose name begins with these bytes.
        case beneath(ByteKey)
        /// At least one name.
        case any
        /// Every name.
        case all
    }

    public var action: AccessAction
    public var resource: AccessResource
    public var scope: Scope

    public init(_ action: AccessAction, _ resource: AccessResource, _ scope: Scope) {
        self.action = action
        self.resource = resource
        self.scope = scope
    }

    public static func read(_ resource: AccessResource) -> AccessQuestion { .init(.read, resource, .single) }
    public static func write(_ resource: AccessResource) -> AccessQuestion { .init(.write, resource, .single) }

    public static func read(_ resource: AccessResource, _ name: String) -> AccessQuestion {
        .init(.read, resource, .named(ByteKey(name)))
    }

    public static func write(_ resource: AccessResource, _ name: String) -> AccessQuestion {
        .init(.write, resource, .named(ByteKey(name)))
    }

    /// The name or the prefix. Nil if the scope has none.
    public var name: ByteKey? {
        switch self.scope {
        case .named(let name), .beneath(let name): name
        case .single, .any, .all: nil
        }
    }

    /// `'service:read' on "web"`, as Consul's refusals say it.
    public var text: String {
        let right = "'\(self.resource.name):\(self.action.name)'"
        return switch self.scope {
        case .single: right
        case .named(let name), .beneath(let name): "\(right) on \"\(name)\""
        case .any: "\(right) on \"any \(self.resource.name)\""
        case .all: "\(right) on \"all \(self.resource.name)s\""
        }
    }
}
