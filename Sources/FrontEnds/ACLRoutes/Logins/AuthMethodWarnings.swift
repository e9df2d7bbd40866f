import AccessPolicy
import HTTPAPI
import Logging

import enum WebClient.Redaction

extension AuthMethodSettings {
    /// The settings without the names, passwords and tokens in their URLs.
    var withRedactedURLs: AuthMethodSettings {
        var settings = self
        settings.keysURL = Redaction.of(self.keysURL)
        settings.discoveryURL = Redaction.of(self.discoveryURL)
        // `10.0.0.1:6443` means https.
        let scheme = self.host.contains("://") ? "" : "https://"
        settings.host = String(Redaction.of(scheme + self.host).dropFirst(scheme.count))
        return settings
    }

    /// Names the secrets that are stored as they are. They can't be sealed: servers of 0.6.0 use these fields, too.
    var warnings: [String] {
        let redacted = self.withRedactedURLs
        let fields: [(name: String, hasSecret: Bool)] = [
            ("JWKSURL", redacted.keysURL != self.keysURL),
            ("OIDCDiscoveryURL", redacted.discoveryURL != self.discoveryURL), ("Host", redacted.host != self.host),
            ("the text with the CA", self.authorities.contains("PRIVATE KEY-----")),
        ]
        return fields.filter(\.hasSecret).map {
            "\($0.name) contains a credential, which is not encrypted in Raft's log and in backups"
        }
    }
}

extension BindingRule {
    func warnings(for method: AuthMethod) -> [String] {
        self.unmappedClaims(in: method.settings).map { claim in
            let field = claim.hasPrefix("list.") ? "ListClaimMappings" : "ClaimMappings"
            return "the selector of binding rule \(self.id) uses \(claim.prefix(64)), which no login has: "
                + "it is not in the \(field) of the auth method"
        }
    }
}

extension HTTPAPI {
    func warning(_ warnings: [String], about method: AuthMethod, _ response: APIResponse) -> APIResponse {
        self.warning(warnings, "an auth method has a doubtful setting", ("method", method.name), response)
    }
}
