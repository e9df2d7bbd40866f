import AccessPolicy
import Cryptography
import Units
import WebClient

extension AuthMethodSettings {
    /// Reads the keys, certificates and addresses as a login does. It asks no provider. The texts begin like Consul's.
    public func checkReadable() throws(IdentityError) {
        for (place, text) in self.publicKeys.enumerated() {
            do throws(CryptographyError) { _ = try KeySet.keys(pem: text) } catch {
                let reason = Self.reason(error, reading: text, wanted: "its public key")
                throw .settings("error parsing public key \(place + 1) of JWTValidationPubKeys: \(reason)")
            }
        }
        if !self.publicKeys.isEmpty { _ = try KeySet(pem: self.publicKeys) }
        let (field, url, failure) =
            if self.kind == .kubernetes {
                ("Config.Host", self.kubernetesURL, "error parsing kubernetes ca cert")
            } else if self.keysURL.isEmpty {
                ("OIDCDiscoveryURL", self.discoveryURL, "error checking OIDCDiscoveryCACert")
            } else {
                ("JWKSURL", self.keysURL, "error checking JWKSCACert")
            }
        if !url.isEmpty {
            do throws(WebError) { _ = try WebURL(url) } catch { throw .settings("\(field): \(error)") }
        }
        if !self.authorities.isEmpty {
            do throws(CryptographyError) { _ = try TrustAnchors(pem: self.authorities) } catch {
                throw .settings(
                    "\(failure): \(Self.reason(error, reading: self.authorities, wanted: "the certificate"))")
            }
        }
        if self.kind == .kubernetes, self.reviewer.split(separator: ".").count != 3 {
            throw .settings("Config.ServiceAccountJWT is not a valid JWT: it does not have three parts")
        }
    }

    private static func reason(_ error: CryptographyError, reading text: String, wanted: String) -> String {
        text.contains("PRIVATE KEY-----") ? "it contains a private key: give only \(wanted)" : "\(error)"
    }

    /// The host as a URL, without a slash at the end. `10.0.0.1:6443` means https.
    var kubernetesURL: String {
        let host = self.host
        return (host.contains("://") ? "" : "https://") + (host.hasSuffix("/") ? String(host.dropLast()) : host)
    }

    /// `reviewerToken` without the line break that it has when it comes from a file.
    var reviewer: String { self.reviewerToken.exposed.filter { !$0.isWhitespace } }
}
