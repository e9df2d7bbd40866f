import AccessPolicy
import ClusterAPI
import HTTPAPI
import Synchronization
import Units

/// Knows everybody whose credential is a JSON object. Its texts are values, and its lists are lists.
public final class TrustingProviders: IdentityProviders {
    /// The fields of an auth method of the type `jwt`.
    public static let jwt =
        #""Type":"jwt","Config":{"JWKSURL":"http://127.0.0.1/keys","ClaimMappings":{"a":"service","b":"user"}}"#

    private let count = Mutex(0)
    /// How often somebody has proven who they are.
    public var proofs: Int { self.count.withLock { $0 } }

    public func check(_ settings: AuthMethodSettings) throws(LoginFailure) {
        if settings.authorities == "cut off" { throw LoginFailure(.failed, "no CA") }
    }

    private func identity(_ credential: String) throws(LoginFailure) -> ProvenIdentity {
        self.count.withLock { $0 += 1 }
        guard let json = try? JSONValue.parse(credential) else {
            throw LoginFailure(
                .failed, "error parsing token: go-jose/go-jose: compact JWS format must have three parts")
        }
        return ProvenIdentity(
            values: json.fields.compactMapValues(\.text),
            lists: json.fields.filter { $0.value.text == nil }.mapValues { $0.elements.compactMap(\.text) })
    }

    public func identity(
        of credential: String, by settings: AuthMethodSettings, method: String
    ) async throws(LoginFailure) -> ProvenIdentity { try self.identity(credential) }

    public func authorizationURL(
        for settings: AuthMethodSettings, method: String, redirectURL: String, clientNonce: String,
        meta: String
    ) async throws(LoginFailure) -> String {
        "\(settings.discoveryURL)/authorize?client=\(settings.clientID)&to=\(redirectURL)&nonce=\(clientNonce)\(meta)"
    }

    public func identity(
        code: String, state: String, clientNonce: String, by settings: AuthMethodSettings, method: String
    ) async throws(LoginFailure) -> ProvenIdentity {
        guard settings.clientSecret == "sssh", state == clientNonce else { throw LoginFailure(.denied, "wrong state") }
        var identity = try self.identity(code)
        identity.meta = #"{"pod":"x"}"#
        return identity
    }
}
