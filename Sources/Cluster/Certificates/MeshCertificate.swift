import Cryptography

/// A parsed certificate of the mesh, with the ids that Consul uses.
struct MeshCertificate: Sendable {
    let certificate: Certificate

    init(_ certificate: Certificate) { self.certificate = certificate }

    init(der: [UInt8]) throws(CertificatesError) { self.init(try CertificateVerifier.parse(der)) }

    /// Reads the first certificate of the text.
    init(pem: String) throws(CertificatesError) {
        guard let first = try Self.all(in: pem).first else { throw .malformedCertificate("no certificate in PEM") }
        self = first
    }

    /// All certificates in a PEM text, in order. Other content is ignored.
    static func all(in pem: String) throws(CertificatesError) -> [MeshCertificate] {
        guard pem.utf8.count <= 256 * 1024, let documents = try? PEM.all(in: pem) else {
            throw .malformedCertificate("not PEM")
        }
        var certificates: [MeshCertificate] = []
        for document in documents where document.label == Certificate.pemLabel {
            certificates.append(try MeshCertificate(der: document.bytes))
        }
        return certificates
    }

    var pem: String { self.certificate.pem + "\n" }
    /// The SHA-1 of the certificate. It is only a name and has no security function.
    var id: String { Self.colons(SHA1.hash(self.certificate.der)) }
    var serial: String { Self.colons(self.certificate.serialNumber) }
    var shortSerial: UInt64 { self.certificate.serialNumber.suffix(8).reduce(0) { $0 << 8 | UInt64($1) } }
    var keyID: String { Self.colons(self.keyIdentifier) }
    var notBefore: UnixSeconds { UnixSeconds(self.certificate.notBefore) }
    var notAfter: UnixSeconds { UnixSeconds(self.certificate.notAfter) }
    /// The key identifier in the certificate; other certificates refer to it.
    var keyIdentifier: [UInt8] {
        let written = try? self.certificate.extensions.subjectKeyIdentifier()
        return written ?? self.certificate.publicKey.identifier
    }

    var name: String { self.certificate.subject.commonName ?? "\(self.certificate.subject)" }

    var keyType: String {
        switch self.certificate.publicKey.kind {
        case .elliptic: "ec"
        case .rsa: "rsa"
        case .ed25519: "ed25519"
        }
    }
    var keyBits: Int { self.certificate.publicKey.bits }

    /// The URIs among the alternative names.
    var uris: [String] {
        let names = (try? self.certificate.extensions.alternativeNames()) ?? []
        return names.compactMap { if case .uri(let uri) = $0 { uri } else { nil } }
    }

    var isSelfSigned: Bool { self.isIssued(by: self) }

    /// True for the same name and key. What one of the two has signed is then valid under the other, too.
    func isSameAuthority(as other: MeshCertificate) -> Bool {
        self.certificate.subject == other.certificate.subject
            && self.certificate.publicKey == other.certificate.publicKey && self.keyIdentifier == other.keyIdentifier
    }

    func isIssued(by issuer: MeshCertificate) -> Bool {
        self.certificate.issuer == issuer.certificate.subject
            && self.certificate.isSigned(by: issuer.certificate.publicKey)
    }

    /// How many CAs may stand between this certificate and a leaf; nil when it is not a CA.
    var depth: Int? {
        guard case .authority(let limit)? = try? self.certificate.extensions.basicConstraints() else { return nil }
        if let usage = try? self.certificate.extensions.keyUsage(), !usage.contains(.certificateSigning) { return nil }
        return limit ?? .max
    }

    private static func colons(_ bytes: some Sequence<UInt8>) -> String {
        bytes.map { Hex.encode([$0]) }.joined(separator: ":")
    }
}
