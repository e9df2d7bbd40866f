import AccessPolicy
import Units

/// Why a login was refused. No text contains a part of a credential or a secret.
public enum IdentityError: Error, Sendable, Equatable {
    /// The credential is no signed token, or is signed in a way that the method does not accept.
    case malformed(String)
    /// No key of the provider has made the signature. `renewal` says why its newest keys are not known, if so.
    case unknownKey(renewal: String?)
    /// The times, the issuer or the audience of a token.
    case refusedClaim(String)
    /// A claim has a type that the method can't map.
    case unusableClaim(String)
    /// The auth method itself is wrong.
    case settings(String)
    /// The provider does not answer, or not as it should.
    case provider(String)
    /// The provider does not accept the code or the token.
    case refusedByProvider(String)
    /// The second half of a login in a browser does not belong to its first half, or is late.
    case unknownLogin(String)
    /// The first half of a login in a browser can't be begun like this.
    case request(String)
    case busy
}

extension IdentityError {
    /// The reason alone, for texts that already say that the provider has failed.
    public var reason: String { if case .provider(let what) = self { what } else { self.failure.text } }

    /// The texts are Consul's where it has one, because clients compare them.
    var failure: LoginFailure {
        switch self {
        case .malformed(let what): LoginFailure(.failed, "error parsing token: \(what)")
        case .unknownKey(let renewal):
            LoginFailure(
                .failed,
                "no known key successfully validated the token signature"
                    + (renewal.map { "; the provider's newest keys are not known: \($0)" } ?? ""))
        case .refusedClaim(let what): LoginFailure(.failed, "error validating claims: \(what)")
        case .unusableClaim(let what), .settings(let what): LoginFailure(.failed, what)
        case .provider(let what): LoginFailure(.failed, "the identity provider can't be used: \(what)")
        case .refusedByProvider(let what): LoginFailure(.failed, "lookup failed: \(what)")
        case .unknownLogin(let what): LoginFailure(.denied, "Provider login failed: \(what)")
        case .request(let what): LoginFailure(.invalid, what)
        case .busy: LoginFailure(.unavailable, "too many logins are waiting for identity providers; try again later")
        }
    }
}
