import Cryptography

/// A CA certificate with its private key.
struct MeshSigningPair: Sendable {
    let certificate: MeshCertificate
    let key: PrivateKey

    /// Throws `.malformedKey` when key and certificate do not belong together.
    init(_ certificate: MeshCertificate, _ key: PrivateKey) throws(CertificatesError) {
        guard certificate.certificate.publicKey == key.publicKey else {
            throw .malformedKey("it does not belong to the certificate")
        }
        self.certificate = certificate
        self.key = key
    }

    /// Signs a certificate that refers to this one as its issuer.
    /// - Parameter identifier: of `publicKey`, if other certificates name it already.
    private func issue(
        _ publicKey: PublicKey, identifier: [UInt8]? = nil, subject: DistinguishedName, from notBefore: UnixSeconds,
        until notAfter: UnixSeconds, _ extensions: [CertificateExtension]
    ) throws(CertificatesError) -> MeshCertificate {
        let made = try rethrowing({ .malformedCertificate($0) }) {
            try Certificate(
                subject: subject, publicKey: publicKey, notBefore: notBefore.rawValue,
                notAfter: min(notAfter, self.certificate.notAfter).rawValue,
                extensions: extensions + [
                    .subjectKey(identifier ?? publicKey.identifier), .authorityKey(self.certificate.keyIdentifier),
                ],
                issuer: self.certificate.certificate.subject, issuerKey: self.key)
        }
        return MeshCertificate(made)
    }

    // MARK: - Authorities

    /// Creates a new self-signed root.
    static func root(
        _ key: PrivateKey, trustDomain: String, life: Int64, now: UnixSeconds
    ) throws(CertificatesError) -> MeshSigningPair {
        let name = Self.name("Serai mesh root", key.publicKey)
        let made = try rethrowing({ .malformedCertificate($0) }) {
            try Certificate(
                subject: name, publicKey: key.publicKey,
                notBefore: now.adding(seconds: -MeshAuthoritySettings.backdating).rawValue,
                notAfter: now.adding(seconds: life).rawValue,
                extensions: Self.authority(trustDomain, pathLength: nil) + [.subjectKey(key.publicKey.identifier)],
                issuer: name, issuerKey: key)
        }
        return try MeshSigningPair(MeshCertificate(made), key)
    }

    /// Creates an intermediate CA with its own key, which may only sign leaves.
    func intermediate(
        trustDomain: String, life: Int64, now: UnixSeconds
    ) throws(CertificatesError) -> MeshSigningPair {
        let key = PrivateKey.generate()
        return try MeshSigningPair(
            self.intermediate(for: key.publicKey, pathLength: 0, trustDomain: trustDomain, life: life, now: now), key)
    }

    func intermediate(
        for key: PublicKey, pathLength: Int?, trustDomain: String, life: Int64, now: UnixSeconds
    ) throws(CertificatesError) -> MeshCertificate {
        let extensions = try rethrowing({ .malformedCertificate($0) }) {
            try Self.authority(trustDomain, pathLength: pathLength)
        }
        return try self.issue(
            key, subject: Self.name("Serai mesh intermediate", key),
            from: now.adding(seconds: -MeshAuthoritySettings.backdating), until: now.adding(seconds: life), extensions)
    }

    /// Signs another root's name and key. Peers that trust only this root can then verify leaves under the other one.
    func crossSign(_ other: MeshCertificate, trustDomain: String) throws(CertificatesError) -> MeshCertificate {
        let extensions = try rethrowing({ .malformedCertificate($0) }) {
            try Self.authority(trustDomain, pathLength: nil)
        }
        return try self.issue(
            other.certificate.publicKey, identifier: other.keyIdentifier, subject: other.certificate.subject,
            from: other.notBefore, until: other.notAfter, extensions)
    }

    /// Different keys have different names, so nobody tries a certificate with the wrong key.
    static func name(_ what: String, _ key: PublicKey) -> DistinguishedName {
        DistinguishedName([.commonName("\(what) \(Hex.encode(key.identifier.prefix(4)))")])
    }

    private static func authority(_ trustDomain: String, pathLength: Int?) throws -> [CertificateExtension] {
        [
            .authority(pathLength: pathLength),
            .usage([.digitalSignature, .certificateSigning, .revocationListSigning]),
            // SPIFFE X.509-SVID §4.1: a signing certificate may contain the trust domain.
            try .names([.uri("spiffe://\(trustDomain)")]),
        ]
    }

    // MARK: - Leaves

    /// A certificate for the HTTPS and gRPC ports of an agent. No sidecar accepts it from a client.
    func listener(
        _ publicKey: PublicKey, uri: String, names: ServedNames, life: Int64, now: UnixSeconds
    ) throws(CertificatesError) -> MeshCertificate {
        let all: CertificateExtension = try rethrowing({ .malformedCertificate($0) }) {
            try CertificateExtension.names([.uri(uri)] + names.alternativeNames)
        }
        return try self.issue(
            publicKey, subject: Self.name("Serai agent", publicKey),
            from: now.adding(seconds: -MeshAuthoritySettings.backdating), until: now.adding(seconds: life),
            [.leaf, .usage(.digitalSignature), .extendedUsage([.serverAuthentication]), all])
    }

    /// - Parameter uri: the service's identity; peers check only this name.
    func leaf(
        _ publicKey: PublicKey, uri: String, service: String, dnsNames: [String], life: Int64,
        now: UnixSeconds
    ) throws(CertificatesError) -> MeshCertificate {
        // X.520 limits a common name to 64 characters. Without a subject, the alternative names must be critical (RFC
        // 5280 §4.2.1.6).
        let hasSubject = (1...64).contains(service.unicodeScalars.count)
        let names = try rethrowing({ .malformedCertificate($0) }) {
            try CertificateExtension.names([.uri(uri)] + dnsNames.map { .dns($0) }, isCritical: !hasSubject)
        }
        return try self.issue(
            publicKey, subject: DistinguishedName(hasSubject ? [.commonName(service)] : []),
            from: now.adding(seconds: -MeshAuthoritySettings.backdating),
            until: now.adding(seconds: life),
            [
                .leaf, .usage(.digitalSignature), .extendedUsage([.clientAuthentication, .serverAuthentication]), names,
            ])
    }
}
