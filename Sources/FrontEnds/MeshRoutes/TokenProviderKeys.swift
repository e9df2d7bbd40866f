import Certificates
import Cryptography
import HTTPAPI
import MeshPolicy
import Units

/// The keys and the CA that are written in a `jwt-provider` entry. Files and addresses are read only by the agents.
enum TokenProviderKeys {
    /// The numbers that each kind of key consists of (RFC 7518 §6, RFC 8037 §2).
    private static let members = ["RSA": ["n", "e"], "EC": ["x", "y"], "OKP": ["x"], "oct": ["k"]]

    /// Throws if they can't be read, because every token would be refused then.
    static func check(_ entry: ConfigEntry) throws(APIError) {
        guard entry.kind == .jwtProvider else { return }
        switch TokenProvider(entry)?.keys {
        case .written(let text):
            if TokenProvider.keys(in: text).contains(where: { self.isReadable($0) }) { return }
            throw APIError(
                500, "JSONWebKeySet.Local.JWKS: its list \"keys\" must have a complete key of type RSA, EC, OKP or oct")
        case .published(let publisher) where !publisher.authorities.isEmpty:
            do throws(CryptographyError) { _ = try TrustAnchors(pem: publisher.authorities) } catch {
                throw APIError(
                    500,
                    "JSONWebKeySet.Remote.JWKSCluster.TLSCertificates.TrustedCA: must be certificates in PEM: \(error)")
            }
        case .published, .file, nil: break
        }
    }

    private static func isReadable(_ key: [String: String]) -> Bool {
        guard let names = key["kty"].flatMap({ self.members[$0] }) else { return false }
        // Some providers add the padding of base64.
        return names.allSatisfy { name in
            key[name].flatMap { Base64URL.decode(String($0.prefix { $0 != "=" })) }?.isEmpty == false
        }
    }
}
