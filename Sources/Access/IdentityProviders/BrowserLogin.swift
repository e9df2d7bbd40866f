import AccessPolicy
import Certificates
import JSON
import Units
import WebClient

/// The authorization code flow with PKCE (OpenID Connect Core 1.0 §3.1, RFC 7636).
struct BrowserLogin {
    let settings: AuthMethodSettings
    let method: String
    let sealer: Sealer

    // MARK: - First half

    func authorizationURL(
        _ facts: ProviderFacts, redirectURL: String, clientNonce: String, meta: String, now: Double
    ) throws(IdentityError) -> String {
        let login = PendingLogin(
            method: self.method, redirectURL: redirectURL, clientNonce: clientNonce, meta: meta, now: Int64(now))
        let state = try login.sealed(self.sealer)
        // Proxies and browsers cut long addresses.
        guard state.utf8.count <= PendingLogin.longest else {
            throw .request("RedirectURI and Meta are too long for an address")
        }
        var fields = [
            ("response_type", "code"), ("client_id", self.settings.clientID), ("redirect_uri", redirectURL),
            ("scope", (["openid"] + self.settings.scopes.filter { $0 != "openid" }).joined(separator: " ")),
            ("state", state), ("nonce", login.nonce),
            ("code_challenge", login.challenge), ("code_challenge_method", "S256"),
        ]
        if !self.settings.classes.isEmpty {
            fields.append(("acr_values", self.settings.classes.joined(separator: " ")))
        }
        return facts.authorizationURL + (facts.authorizationURL.contains("?") ? "&" : "?") + Self.form(fields)
    }

    /// The port of an address of the browser's own machine is free, because programs take any that they can get
    /// (RFC 8252 §7.3).
    func checkRedirect(_ url: String) throws(IdentityError) {
        if self.settings.redirectURLs.contains(url) { return }
        guard let wanted = Self.withoutLocalPort(url),
            self.settings.redirectURLs.contains(where: { Self.withoutLocalPort($0) == wanted })
        else { throw .request("unauthorized redirect_uri: \(url)") }
    }

    /// Nil when the URL leads to another machine.
    private static func withoutLocalPort(_ text: String) -> WebURL? {
        guard !text.contains("#"), var url = try? WebURL(text), url.user == nil, case .host(let host, _) = url.place,
            ["localhost", "127.0.0.1", "::1"].contains(host)
        else { return nil }
        url.place = .host(host, port: nil)
        return url
    }

    // MARK: - Second half

    /// Finds the first half again. Whoever has seen the browser's address bar still lacks the client's nonce.
    func pending(_ state: String, clientNonce: String, now: Double) throws(IdentityError) -> PendingLogin {
        guard let login = PendingLogin(state, self.sealer), login.method == self.method, Double(login.end) > now else {
            throw .unknownLogin("Expired or missing OAuth state.")
        }
        guard login.isBegun(by: clientNonce) else {
            throw .unknownLogin("the nonce differs from the one that the login began with")
        }
        return login
    }

    struct Tokens {
        var identity: String
        /// The access token, for the provider's information about the user. "" when there is none.
        var access: String
    }

    func exchange(
        _ code: String, _ login: PendingLogin, _ facts: ProviderFacts, _ send: ProviderClient.Send
    ) async throws(IdentityError) -> Tokens {
        var fields = [
            ("grant_type", "authorization_code"), ("code", code), ("redirect_uri", login.redirectURL),
            ("code_verifier", login.verifier),
        ]
        var request = ProviderRequest(
            method: "POST", url: facts.tokenURL, headers: ["Content-Type": "application/x-www-form-urlencoded"],
            authorities: self.settings.authorities)
        let secret = self.settings.clientSecret
        if secret.isEmpty || facts.wantsSecretInBody {
            fields.append(("client_id", self.settings.clientID))
            if !secret.isEmpty { fields.append(("client_secret", secret.exposed)) }
        } else {
            // Both are encoded first (RFC 6749 §2.3.1).
            let pair = "\(PercentEncoding.of(self.settings.clientID)):\(PercentEncoding.of(secret.exposed))"
            request.headers["Authorization"] = "Basic " + Base64.encode(pair.utf8)
        }
        request.body = Array(Self.form(fields).utf8)
        let reply = try await send(request)
        let answer = JSONValue.strictObject(reply.body) ?? [:]
        guard reply.status == 200 else {
            let sent: [Secret] = [
                secret, Secret(request.headers["Authorization"]?.replacing("Basic ", with: "") ?? ""),
            ]
            let said: String? = Self.shown(answer["error"]?.text).map { Redaction.repeating($0, hiding: sent) }
            throw .unknownLogin("the provider does not accept the code: \(said ?? "status \(reply.status)")")
        }
        guard let token = answer["id_token"]?.text else { throw .provider("its response has no id_token") }
        return Tokens(identity: token, access: answer["access_token"]?.text ?? "")
    }

    /// The rules for id tokens beyond those for every token (OpenID Connect Core 1.0 §3.1.3.7).
    func check(_ claims: [String: JSONValue], _ login: PendingLogin) throws(IdentityError) {
        let audiences = claims.texts("aud")
        let own = self.settings.clientID
        guard audiences.contains(where: { $0.utf8.elementsEqual(own.utf8) }),
            claims.given["azp"] == nil ? audiences.count == 1 : claims["azp"].isSame(as: own)
        else { throw .refusedClaim("the token was made for another client id") }
        guard claims["nonce"].isSame(as: login.nonce) else { throw .refusedClaim("Invalid ID token nonce.") }
        // People can change the address that asks for a class. Some providers don't say which class a login has.
        let (classes, given) = (self.settings.classes, claims.value(at: "acr"))
        if !classes.isEmpty, given != nil, !classes.contains(where: { given.isSame(as: $0) }) {
            throw .refusedClaim("the provider's login is of a class (acr) that OIDCACRValues does not name")
        }
    }

    /// Many providers tell a user's groups only here. What the signed token says counts.
    func completed(
        _ claims: [String: JSONValue], _ tokens: Tokens, _ facts: ProviderFacts, _ send: ProviderClient.Send
    ) async -> [String: JSONValue] {
        guard self.settings.misses(claims), !facts.userURL.isEmpty, !tokens.access.isEmpty else { return claims }
        let request = ProviderRequest(
            url: facts.userURL, headers: ["Authorization": "Bearer \(tokens.access)"],
            authorities: self.settings.authorities)
        // Without the answer the login goes on with what is known, and has fewer rights.
        guard let reply = try? await send(request), reply.status == 200,
            let more = JSONValue.strictObject(reply.body), let subject = claims["sub"]?.text,
            more["sub"].isSame(as: subject)
        else { return claims }
        return claims.merging(more) { signed, told in signed.isNull ? told : signed }
    }

    /// An error's code consists of a few ASCII characters (RFC 6749 §5.2). Anything else is not shown.
    private static func shown(_ code: String?) -> String? {
        code.flatMap { $0.utf8.count <= 64 && $0.utf8.allSatisfy { (0x20...0x7E).contains($0) } ? $0 : nil }
    }

    private static func form(_ fields: [(String, String)]) -> String {
        fields.map { "\($0)=\(PercentEncoding.of($1))" }.joined(separator: "&")
    }
}
