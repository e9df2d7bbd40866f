import AccessPolicy
import JSON
import Units

/// What a provider publishes about itself: its keys, and with discovery its addresses.
struct ProviderFacts: Sendable, Equatable {
    /// "" without discovery.
    var issuer = ""
    var authorizationURL = ""
    var tokenURL = ""
    var userURL = ""
    /// True when the client's secret must stand in the body, because the provider does not know the usual way.
    var wantsSecretInBody = false
    var keys: KeySet
}

/// Where the facts come from.
struct ProviderAddress: Sendable, Hashable {
    var discoveryURL: String
    var keysURL: String
    var authorities: String

    init(_ settings: AuthMethodSettings) {
        self.discoveryURL = settings.discoveryURL
        self.keysURL = settings.keysURL
        self.authorities = settings.authorities
    }

    func load(_ send: ProviderClient.Send) async throws(IdentityError) -> ProviderFacts {
        guard !self.discoveryURL.isEmpty else {
            return ProviderFacts(keys: try KeySet(json: try await self.get(self.keysURL, send)))
        }
        // OpenID Connect Discovery 1.0 §4.
        let base = self.discoveryURL.hasSuffix("/") ? String(self.discoveryURL.dropLast()) : self.discoveryURL
        let bytes = try await self.get("\(base)/.well-known/openid-configuration", send)
        guard let fields = JSONValue.strictObject(bytes)?.given else {
            throw .provider("its discovery document is not a JSON object")
        }
        // Otherwise one provider could speak for another (§4.3).
        guard let issuer = fields["issuer"]?.text, issuer == self.discoveryURL else {
            throw .provider("the issuer in its discovery document is not the URL in the auth method")
        }
        var facts = ProviderFacts(
            issuer: issuer, keys: try KeySet(json: try await self.get(try self.url(fields, "jwks_uri"), send)))
        // A provider for programs alone has no page to log in.
        if fields["authorization_endpoint"] != nil, fields["token_endpoint"] != nil {
            facts.authorizationURL = try self.url(fields, "authorization_endpoint")
            facts.tokenURL = try self.url(fields, "token_endpoint")
        }
        if fields["userinfo_endpoint"] != nil { facts.userURL = try self.url(fields, "userinfo_endpoint") }
        let ways = fields["token_endpoint_auth_methods_supported"]?.elements.compactMap(\.text) ?? []
        facts.wantsSecretInBody = !ways.isEmpty && !ways.contains("client_secret_basic")
        return facts
    }

    private func get(_ url: String, _ send: ProviderClient.Send) async throws(IdentityError) -> [UInt8] {
        try await Self.get(url, authorities: self.authorities, send)
    }

    static func get(
        _ url: String, authorities: String, _ send: ProviderClient.Send
    ) async throws(IdentityError) -> [UInt8] {
        var request = ProviderRequest(url: url, authorities: authorities, followsRedirects: true)
        await OwnServiceAccount.authorize(&request)
        let reply = try await send(request)
        guard reply.status == 200 else { throw .provider("it responds with the status \(reply.status)") }
        return reply.body
    }

    /// The document was fetched over https, so secrets must not go to http afterwards.
    private func url(_ fields: [String: JSONValue], _ name: String) throws(IdentityError) -> String {
        guard let url = fields[name]?.text else {
            throw .provider("its discovery document has no \(name)")
        }
        let isSecure = self.discoveryURL.asciiLowercased.hasPrefix("https://")
        guard url.asciiLowercased.hasPrefix("https://") || !isSecure && url.asciiLowercased.hasPrefix("http://") else {
            throw .provider("its \(name) is not an https URL")
        }
        return url
    }
}
