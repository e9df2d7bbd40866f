import Units

/// What the holder of a secret may do. The cluster stores the secret sealed, and finds the token by a keyed hash of it.
public struct AccessToken: AccessRecord {
    public static let kind = "acl-token"

    /// The public name (AccessorID).
    public var id = ""
    /// The name with the letter case that its creator chose; nil if that is the one above.
    public var writtenID: String?
    /// The keyed hash of the secret.
    public var secretHash = ""
    /// The secret under the cluster's key. "" for the anonymous token, whose secret everybody knows.
    public var sealedSecret = ""
    public var name = ""
    public var description = ""
    public var grants = AccessGrants()
    /// The ids of roles. Those that no longer exist have no effect.
    public var roles: [String] = []
    public var isLocal = false
    /// The time of creation, in nanoseconds since 1970, as all times here.
    public var createTime: UInt64 = 0
    /// Nil for never.
    public var expirationTime: UInt64?
    /// The expiration time as its creator wrote it, if it was in another zone than UTC.
    public var writtenExpiration: String?
    /// The auth method through which its holder logged in; "" for none.
    public var method = ""
    /// The create index of that method. Without the method, the token is invalid.
    public var methodIndex: UInt64?
    public var contentHash = ""
    public var createIndex: UInt64 = 0
    public var modifyIndex: UInt64 = 0

    private enum CodingKeys: String, CodingKey {
        case sealedSecret, writtenID, name, description, grants, roles, isLocal, createTime, expirationTime, method
        case methodIndex, contentHash, writtenExpiration
    }

    /// These fields stand in the document's body only if they have a value.
    public static let expirationField = CodingKeys.expirationTime.rawValue
    public static let methodField = CodingKeys.methodIndex.rawValue

    public init() {}

    public var alias: String { self.secretHash }
    public mutating func adopt(alias: String) { self.secretHash = alias }

    /// Tokens with the same rights have the same hash.
    public var hashedContent: AccessToken {
        var content = self
        (content.sealedSecret, content.writtenID, content.writtenExpiration) = ("", nil, nil)
        (content.createTime, content.expirationTime, content.methodIndex) = (0, nil, nil)
        return content
    }

    /// The token's name or description, for logs and explanations.
    public var label: String { self.name.isEmpty ? self.description : self.name }

    public func isExpired(at now: UInt64) -> Bool { self.expirationTime.map { $0 <= now } ?? false }

    /// The secret of the anonymous token.
    public static let anonymousSecret = "anonymous"

    /// The token that requests without a token use, until somebody changes it.
    static let anonymous: AccessToken = {
        var token = AccessToken()
        token.id = ReservedID.anonymous
        token.description = "Anonymous Token"
        return token
    }()
}
