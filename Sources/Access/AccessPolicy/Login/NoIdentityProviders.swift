import Units

/// Refuses all logins, for processes that can't check credentials.
public struct NoIdentityProviders: IdentityProviders {
    private static let refusal = LoginFailure(
        .unsupported, "this server can't check credentials: use a server that can")

    public init() {}

    public func check(_ settings: AuthMethodSettings) {}

    public func identity(
        of credential: String, by settings: AuthMethodSettings, method: String
    ) async throws(LoginFailure) -> ProvenIdentity { throw Self.refusal }

    public func authorizationURL(
        for settings: AuthMethodSettings, method: String, redirectURL: String, clientNonce: String,
        meta: String
    ) async throws(LoginFailure) -> String { throw Self.refusal }

    public func identity(
        code: String, state: String, clientNonce: String, by settings: AuthMethodSettings, method: String
    ) async throws(LoginFailure) -> ProvenIdentity { throw Self.refusal }
}
