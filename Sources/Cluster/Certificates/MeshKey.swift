import Cryptography

/// The private key of a service's leaf. The service's own machine creates a new key for each certificate.
public struct MeshKey: Sendable {
    private let key: PrivateKey

    public init() { self.key = .generate() }

    /// The private key in PKCS #8. It is secret.
    public var pem: String { self.key.pem + "\n" }

    /// A PKCS #10 request in DER.
    /// - Parameter uri: the requested name. It may be nil, because the signer knows the name anyway.
    public func request(uri: String? = nil) throws(CertificatesError) -> [UInt8] {
        try rethrowing({ .signingRefused($0) }) {
            let names = try uri.map { try CertificateExtension.names([.uri($0)]) }
            return try CertificateRequest(
                subject: DistinguishedName([]), key: self.key, extensions: names.map { [$0] } ?? []
            ).der
        }
    }

    /// True when the first certificate of a PEM chain belongs to this key and has `uri` as its only URI.
    public func fits(certificateChain: String, uri: String) -> Bool {
        guard let leaf = try? MeshCertificate(pem: certificateChain) else { return false }
        return leaf.certificate.publicKey == self.key.publicKey && leaf.uris == [uri]
    }
}
