import Units

/// Whether one service may talk to another (see Consul's documentation, "Service intentions").
public struct Intention: Sendable, Equatable {
    public enum Action: String, Sendable, CaseIterable {
        case allow, deny
    }

    public enum Rule: Sendable, Equatable {
        case action(Action)
        /// Depends on the content of a request. The first matching permission decides, and the fallback applies when
        /// none matches. A connection whose requests are not read is denied.
        case permissions([Permission])
    }

    /// A service's name, or `*` for all services.
    public var source: String
    /// The peer whose service the source is. Nil for a service of this mesh.
    public var peer: String?
    /// A service's name, or `*` for all services.
    public var destination: String
    public var rule: Rule
    public var description: String
    public var meta: [String: String]
    /// A UUID when the deprecated API created the intention, because that API uses it for lookups; else "".
    public var legacyID: String
    /// In RFC 3339 format; "" when unknown.
    public var createdAt: String
    public var updatedAt: String
    /// The indexes of the entry that contains this intention.
    public var createIndex: UInt64
    public var modifyIndex: UInt64

    public init(
        source: String, destination: String, rule: Rule, description: String = "", meta: [String: String] = [:],
        legacyID: String = "", createdAt: String = "", updatedAt: String = "", createIndex: UInt64 = 0,
        modifyIndex: UInt64 = 0, peer: String? = nil
    ) {
        self.source = source
        self.peer = peer
        self.destination = destination
        self.rule = rule
        self.description = description
        self.meta = meta
        self.legacyID = legacyID
        self.createdAt = createdAt
        self.updatedAt = updatedAt
        self.createIndex = createIndex
        self.modifyIndex = modifyIndex
    }

    public static let anyone = "*"

    public var sourceText: String { IntentionSource(name: self.source, peer: self.peer).text }

    /// The higher precedence wins. A name is more specific than `*`, and the destination counts more than the source.
    /// The numbers are Consul's.
    public var precedence: Int {
        switch (self.destination == Self.anyone, self.source == Self.anyone) {
        case (false, false): 9
        case (false, true): 8
        case (true, false): 6
        case (true, true): 5
        }
    }
}

/// A source as parameters and commands write it: `web`, or `peer:west/web`.
public struct IntentionSource: Sendable, Equatable {
    public var name: String
    public var peer: String?

    public init(name: String, peer: String?) {
        self.name = name
        self.peer = peer
    }

    /// Checks neither name. `peer:west` has an empty `name`.
    public init(_ text: String) {
        self.name = text
        guard text.hasPrefix("peer:") else { return }
        let rest: Substring = text.dropFirst("peer:".count)
        let peer: Substring = rest.prefix { $0 != "/" }
        self.peer = String(peer)
        self.name = String(rest[peer.endIndex...].dropFirst())
    }

    public var text: String { self.peer.map { "peer:\($0)/\(self.name)" } ?? self.name }
}

/// An action and the conditions for it. A request must meet all conditions.
public struct Permission: Sendable, Equatable {
    public var action: Intention.Action
    public var http: HTTPMatch
    /// The token that a request must carry. Only for `allow`. A matching request without it is denied.
    public var token: TokenRequirement?

    public init(action: Intention.Action, http: HTTPMatch, token: TokenRequirement? = nil) {
        self.action = action
        self.http = http
        self.token = token
    }
}

public struct HTTPMatch: Sendable, Equatable {
    public var path: PathMatch
    public var headers: [HeaderMatch]
    /// In upper case; empty for all methods.
    public var methods: [String]

    public init(path: PathMatch = .any, headers: [HeaderMatch] = [], methods: [String] = []) {
        self.path = path
        self.headers = headers
        self.methods = methods
    }
}

/// A condition for the normalised path, without the query.
public enum PathMatch: Sendable, Equatable, Codable {
    case any
    case exact(String)
    /// Compares text, not segments: `/v1` also matches `/v10`.
    case prefix(String)
    /// A regular expression in RE2 syntax that must match the whole path.
    case regex(String)
}

public struct HeaderMatch: Sendable, Equatable {
    public enum Value: Sendable, Equatable {
        /// The header exists, with any value.
        case present
        case exact(String)
        case prefix(String)
        case suffix(String)
        case contains(String)
        /// A regular expression in RE2 syntax that must match the whole value.
        case regex(String)
    }

    /// In lower case.
    public var name: String
    public var value: Value
    /// Has no effect on `present` and `regex`.
    public var ignoresCase: Bool
    /// True inverts the match. As in Consul, an `allow` that tests a value still needs the header. For a `deny`, a missing
    /// header counts as empty, so "deny unless `x-role` is `admin`" also applies to clients that send no role.
    public var isInverted: Bool

    public init(name: String, value: Value, ignoresCase: Bool = false, isInverted: Bool = false) {
        self.name = name.asciiLowercased
        self.value = value
        self.ignoresCase = ignoresCase
        self.isInverted = isInverted
    }
}
