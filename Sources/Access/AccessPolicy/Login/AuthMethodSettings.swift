import Units

/// Where an auth method gets its knowledge of people and programs from (see Consul's API documentation, "ACL Auth
/// Methods"). The secrets are in clear text here; whoever stores the settings seals them first.
public struct AuthMethodSettings: Sendable, Equatable, Codable {
    public enum Kind: String, Sendable, Codable, CaseIterable { case jwt, oidc, kubernetes }

    public var kind = Kind.jwt

    // MARK: - JWT and OIDC

    /// Exactly one of these three is set for `jwt`, and `discoveryURL` for `oidc`.
    public var keysURL = ""
    public var discoveryURL = ""
    /// Public keys in PEM.
    public var publicKeys: [String] = []
    /// Certificates in PEM that the server at the URL is checked with. "" for the system's.
    public var authorities = ""
    /// The accepted signatures, such as `RS256`. Empty for RS256 alone.
    public var algorithms: [String] = []
    public var issuer = ""
    /// The credential must have one of these audiences. If the list is empty: with discovery any audience is accepted,
    /// otherwise only a credential without.
    public var audiences: [String] = []
    /// The leeway in seconds; 0 for the default, negative for none.
    public var expirationLeeway = 0
    public var notBeforeLeeway = 0
    public var clockSkewLeeway = 0
    /// Maps a claim, or a JSON pointer into the claims, to its name in binding rules.
    public var claims: [String: String] = [:]
    /// Like `claims`, for claims that are lists.
    public var listClaims: [String: String] = [:]

    // MARK: - OIDC

    public var clientID = ""
    @EncodedSecret public var clientSecret: Secret = ""
    public var redirectURLs: [String] = []
    public var scopes: [String] = []
    /// Requested classes of authentication (`acr_values`).
    public var classes: [String] = []

    // MARK: - Kubernetes

    /// The URL of its API.
    public var host = ""
    /// The service account that may review tokens.
    @EncodedSecret public var reviewerToken: Secret = ""

    public init() {}
}

/// The identity that an auth method has verified for a login. Binding rules turn it into rights.
public struct ProvenIdentity: Sendable, Equatable {
    /// The values of the claims, by the names that binding rules call `value.<name>`, or for Kubernetes
    /// `serviceaccount.<name>`. Claims that the credential does not have are missing.
    public var values: [String: String]
    /// `list.<name>`
    public var lists: [String: [String]]
    /// The `meta` of the first half of a login in a browser. It belongs into the description of the new token.
    public var meta: String

    public init(values: [String: String] = [:], lists: [String: [String]] = [:], meta: String = "") {
        self.values = values
        self.lists = lists
        self.meta = meta
    }
}

/// Why a login was refused. The texts are Consul's, because clients compare them.
public struct LoginFailure: Error, Sendable, Equatable {
    public var kind: FailureKind
    public var text: String

    public init(_ kind: FailureKind, _ text: String) {
        self.kind = kind
        self.text = text
    }
}

/// Checks the credentials of logins. A server has one.
public protocol IdentityProviders: Sendable {
    /// Throws if a key, a certificate or an address in the settings can't be read. For methods that are being written.
    func check(_ settings: AuthMethodSettings) throws(LoginFailure)

    /// Checks a JWT, or a Kubernetes service account's token.
    /// - Parameter method: the auth method's name. Keys and connections are kept for it.
    func identity(
        of credential: String, by settings: AuthMethodSettings, method: String
    ) async throws(LoginFailure) -> ProvenIdentity

    /// The first half of a login in a browser: the URL that the browser opens.
    /// - Parameters:
    ///   - redirectURL: where the provider sends the browser afterwards.
    ///   - clientNonce: a secret of the client that began the login. It must end it with the same one.
    ///   - meta: comes back with the second half.
    func authorizationURL(
        for settings: AuthMethodSettings, method: String, redirectURL: String, clientNonce: String,
        meta: String
    ) async throws(LoginFailure) -> String

    /// The second half: exchanges the code that the provider gave to the browser.
    func identity(
        code: String, state: String, clientNonce: String, by settings: AuthMethodSettings, method: String
    ) async throws(LoginFailure) -> ProvenIdentity
}
