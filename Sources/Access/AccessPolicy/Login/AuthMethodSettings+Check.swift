import Units

// The field names and texts are Consul's, because clients compare them.
extension AuthMethodSettings {
    private static let algorithms: Set<String> = [
        "RS256", "RS384", "RS512", "ES256", "ES384", "ES512", "PS256", "PS384", "PS512", "EdDSA",
    ]

    /// Throws if a setting is missing, or does not belong to this type.
    public func check() throws(AccessRecordError) {
        switch self.kind {
        case .jwt: try self.checkJWT()
        case .oidc: try self.checkOIDC()
        case .kubernetes: return try self.checkKubernetes()
        }
        if let unknown = self.algorithms.first(where: { !Self.algorithms.contains($0) }) {
            throw AccessRecordError("Invalid supported algorithm: \(unknown)")
        }
        for (field, names) in [("ClaimMappings", self.claims.values), ("ListClaimMappings", self.listClaims.values)] {
            var seen: Set<String> = []
            if let double = names.sorted().first(where: { !seen.insert($0).inserted }) {
                throw AccessRecordError("\(field) contains multiple mappings for key \"\(double)\"")
            }
        }
    }

    private func checkJWT() throws(AccessRecordError) {
        try self.refuse([
            ("OIDCClientID", !self.clientID.isEmpty), ("OIDCClientSecret", !self.clientSecret.isEmpty),
            ("OIDCScopes", !self.scopes.isEmpty), ("OIDCACRValues", !self.classes.isEmpty),
            ("AllowedRedirectURIs", !self.redirectURLs.isEmpty),
        ])
        let sources = [!self.publicKeys.isEmpty, !self.keysURL.isEmpty, !self.discoveryURL.isEmpty]
        if sources.count(where: { $0 }) != 1 {
            throw AccessRecordError(
                "exactly one of 'JWTValidationPubKeys', 'JWKSURL', or 'OIDCDiscoveryURL' must be set for type \"jwt\"")
        }
        try self.checkURL("JWKSURL", self.keysURL)
        try self.checkURL("OIDCDiscoveryURL", self.discoveryURL)
    }

    private func checkOIDC() throws(AccessRecordError) {
        try self.demand([
            ("OIDCDiscoveryURL", !self.discoveryURL.isEmpty), ("OIDCClientID", !self.clientID.isEmpty),
            ("OIDCClientSecret", !self.clientSecret.isEmpty), ("AllowedRedirectURIs", !self.redirectURLs.isEmpty),
        ])
        try self.refuse([
            ("JWKSURL", !self.keysURL.isEmpty), ("JWTValidationPubKeys", !self.publicKeys.isEmpty),
            ("BoundIssuer", !self.issuer.isEmpty), ("ExpirationLeeway", self.expirationLeeway != 0),
            ("NotBeforeLeeway", self.notBeforeLeeway != 0), ("ClockSkewLeeway", self.clockSkewLeeway != 0),
        ])
        try self.checkURL("OIDCDiscoveryURL", self.discoveryURL)
        for address in self.redirectURLs { try self.checkURL("AllowedRedirectURIs", address) }
    }

    private func checkKubernetes() throws(AccessRecordError) {
        for (field, value) in [
            ("Host", self.host), ("CACert", self.authorities), ("ServiceAccountJWT", self.reviewerToken.exposed),
        ] where value.isEmpty {
            throw AccessRecordError("Config.\(field) is required")
        }
        // `10.0.0.1:6443` means https.
        if self.host.contains("://") { try self.checkURL("Config.Host", self.host) }
    }

    private func demand(_ fields: [(name: String, isSet: Bool)]) throws(AccessRecordError) {
        guard let missing = fields.first(where: { !$0.isSet }) else { return }
        throw AccessRecordError("'\(missing.name)' must be set for type \"\(self.kind.rawValue)\"")
    }

    private func refuse(_ fields: [(name: String, isSet: Bool)]) throws(AccessRecordError) {
        guard let wrong = fields.first(where: \.isSet) else { return }
        throw AccessRecordError("'\(wrong.name)' must not be set for type \"\(self.kind.rawValue)\"")
    }

    /// Accepts "", because other checks say which fields are needed.
    private func checkURL(_ field: String, _ address: String) throws(AccessRecordError) {
        let isWeb = ["http://", "https://"].contains { address.hasPrefix($0) && address.utf8.count > $0.utf8.count }
        if address.isEmpty || isWeb { return }
        throw AccessRecordError("\(field): \"\(address)\" is not a URL that begins with https:// or http://")
    }
}
