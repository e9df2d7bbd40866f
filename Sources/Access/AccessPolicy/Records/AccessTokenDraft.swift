import Registry
import Units

/// A policy or role as clients name it: by id or by name.
public struct AccessLink: Sendable, Hashable {
    public var id: String
    public var name: String

    public init(id: String = "", name: String = "") {
        self.id = id
        self.name = name
    }
}

/// A token as a client wants it.
public struct AccessTokenDraft: Sendable, Equatable {
    /// The token's links and times are computed from the other fields here. `id` is "" if the server chooses it.
    public var token = AccessToken()
    public var policies: [AccessLink] = []
    public var roles: [AccessLink] = []
    /// "" to keep the old one, or if the server chooses it.
    public var secret = ""
    /// Instead of `token.expirationTime`.
    public var timeToLive: Nanoseconds?

    public init() {}

    public static let shortestLife = Nanoseconds.seconds(60)
    public static let longestLife = Nanoseconds.seconds(24 * 3600)

    /// The new token, still without what depends on its ids and its secret.
    /// - Parameter hash: of `secret`; "" if there is none.
    public func created(in registry: Registry, secretHash hash: String, at now: UInt64) throws(AccessRecordError)
        -> AccessToken
    {
        if !self.token.id.isEmpty {
            try ReservedID.check(self.token.id, "AccessorID")
            if registry.accessToken(self.token.id).value != nil {
                throw AccessRecordError("Invalid Token: AccessorID is already in use")
            }
        }
        if !self.secret.isEmpty {
            try ReservedID.check(self.secret, "SecretID")
            if registry.accessToken(withSecretHash: hash).value != nil {
                throw AccessRecordError("Invalid Token: SecretID is already in use")
            }
        }
        if !self.token.method.isEmpty { throw AccessRecordError("AuthMethod field is disallowed outside of login") }
        var token = try self.linked(in: registry)
        token.id = token.id.lowercased()
        if self.token.id != token.id { token.writtenID = self.token.id }
        token.createTime = now
        token.expirationTime = try self.expirationTime(at: now)
        return token
    }

    /// The token that replaces `existing`. What is left out is removed, except for the fields that never change.
    public func updated(
        _ existing: AccessToken, in registry: Registry, secretHash hash: String
    ) throws(AccessRecordError) -> AccessToken {
        if !self.secret.isEmpty, hash != existing.secretHash {
            throw AccessRecordError("Changing a token's SecretID is not permitted")
        }
        if self.token.isLocal != existing.isLocal {
            throw AccessRecordError("Cannot toggle local mode of \(existing.id)")
        }
        if !self.token.method.isEmpty, self.token.method != existing.method {
            throw AccessRecordError("Cannot change AuthMethod of \(existing.id)")
        }
        let isOtherTime = self.token.expirationTime.map { $0 != existing.expirationTime } ?? false
        if isOtherTime || self.timeToLive != nil {
            throw AccessRecordError("Cannot change expiration time of \(existing.id)")
        }
        var token = existing
        let links = try self.linked(in: registry)
        (token.name, token.description) = (self.token.name, self.token.description)
        (token.grants, token.roles) = (links.grants, links.roles)
        return token
    }

    private func linked(in registry: Registry) throws(AccessRecordError) -> AccessToken {
        var token = self.token
        token.grants.policies = try registry.accessPolicyIDs(self.policies)
        token.roles = try registry.accessRoleIDs(self.roles)
        try token.grants.check(on: .token, isLocal: token.isLocal)
        return token
    }

    private func expirationTime(at now: UInt64) throws(AccessRecordError) -> UInt64? {
        if self.timeToLive != nil, self.token.expirationTime != nil {
            throw AccessRecordError("Token Expiration TTL and Expiration Time cannot both be set")
        }
        let end =
            self.timeToLive.map { now.addingReportingOverflow($0.rawValue).partialValue } ?? self.token.expirationTime
        guard let end else { return nil }
        if end < now { throw AccessRecordError("ExpirationTime cannot be before CreateTime") }
        let life = Nanoseconds(end - now)
        if life < Self.shortestLife { throw Self.outOfBounds("less", Self.shortestLife, life) }
        if life > Self.longestLife { throw Self.outOfBounds("more", Self.longestLife, life) }
        return end
    }

    private static func outOfBounds(_ word: String, _ bound: Nanoseconds, _ life: Nanoseconds) -> AccessRecordError {
        AccessRecordError(
            "ExpirationTime cannot be \(word) than \(GoDuration.format(bound)) in the future (was \(GoDuration.format(life)))"
        )
    }
}
