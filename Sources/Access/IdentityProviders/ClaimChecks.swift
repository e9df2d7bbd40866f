import AccessPolicy
import Cryptography
import JSON

extension AuthMethodSettings {
    /// RS256 alone when the method names none. Names that we don't know are left out.
    var signatures: [TokenSignature] {
        self.algorithms.isEmpty ? [.rs256] : self.algorithms.compactMap(TokenSignature.init)
    }

    /// Checks what every token says about itself: times, issuer and audience. The rules and the order are Consul's.
    /// - Parameters:
    ///   - now: seconds since 1970.
    ///   - issuer: "" for any.
    public func check(_ claims: [String: JSONValue], now: Double, issuer: String) throws(IdentityError) {
        if !issuer.isEmpty, !claims["iss"].isSame(as: issuer) {
            // Google's tokens have one of two issuers, and its documentation names both.
            guard issuer == "https://accounts.google.com", claims["iss"].isSame(as: "accounts.google.com") else {
                throw .refusedClaim("invalid issuer claim (iss)")
            }
        }
        try self.checkTimes(claims, now: now)
        try self.checkAudience(claims.texts("aud"))
    }

    private func checkTimes(_ claims: [String: JSONValue], now: Double) throws(IdentityError) {
        let issued = try claims.time("iat")
        let start = try claims.time("nbf")
        let end = try claims.time("exp")
        guard issued != nil || start != nil || end != nil else {
            throw .refusedClaim("no issue time, notbefore, or expiration time encoded in token")
        }
        // Tokens of OpenID Connect always have an end.
        if end == nil, !self.discoveryURL.isEmpty { throw .refusedClaim("the token has no expiry time (exp)") }
        // A token without an end, or without a beginning, is valid for a short time only.
        let latest = end ?? max(issued ?? 0, start ?? 0) + Self.leeway(self.expirationLeeway, default: 150)
        let earliest = start ?? issued ?? (latest - Self.leeway(self.notBeforeLeeway, default: 150))
        let skew = Self.leeway(self.clockSkewLeeway, default: 60)
        // A provider that is found by discovery speaks OpenID Connect, whose tokens always have an end.
        if start != nil || issued != nil || self.discoveryURL.isEmpty, now + skew < earliest {
            throw .refusedClaim("token not valid yet (nbf)")
        }
        if now - skew > latest { throw .refusedClaim("token is expired (exp)") }
        if let issued, now + skew < issued { throw .refusedClaim("token issued in the future (iat)") }
    }

    private static func leeway(_ seconds: Int, default standard: Double) -> Double {
        seconds == 0 ? standard : Double(max(0, seconds))
    }

    /// Without bound audiences, a token for a certain audience is meant for somebody else. Providers that are found by
    /// discovery always name one, so there any is accepted.
    private func checkAudience(_ audiences: [String]) throws(IdentityError) {
        if self.audiences.isEmpty {
            if self.discoveryURL.isEmpty, !audiences.isEmpty {
                throw .refusedClaim("audience claim found in JWT but no audiences are bound")
            }
        } else if !self.audiences.contains(where: { bound in
            audiences.contains { $0.utf8.elementsEqual(bound.utf8) }
        }) {
            throw .refusedClaim("aud claim does not match any bound audience")
        }
    }
}

extension JSONValue? {
    /// Compares bytes, as RFC 7519 §2 demands. `==` says that some different spellings in Unicode are equal.
    func isSame(as text: String) -> Bool { self?.text.map { $0.utf8.elementsEqual(text.utf8) } ?? false }
}

extension [String: JSONValue] {
    /// Seconds since 1970 (RFC 7519 §2). Nil for 0, too, as in Consul.
    fileprivate func time(_ name: String) throws(IdentityError) -> Double? {
        guard let value = self[name], !value.isNull else { return nil }
        guard case .number(let text) = value, let seconds = Double(text), seconds.isFinite, seconds >= 0 else {
            throw .refusedClaim("\(name) is not a time in seconds")
        }
        return seconds == 0 ? nil : seconds
    }

    /// Returns the texts of a member that is one text or a list of texts.
    func texts(_ name: String) -> [String] {
        guard let value = self[name] else { return [] }
        return value.text.map { [$0] } ?? value.elements.compactMap(\.text)
    }
}
