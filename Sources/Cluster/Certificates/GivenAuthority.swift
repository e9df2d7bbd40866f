import Cryptography

/// The checked material that an operator provides for the mesh's CA. Errors name the API's field.
struct GivenAuthority {
    enum Kind {
        /// No certificates: the CA creates its own root, with this key if there is one.
        case nothing(PrivateKey?)
        case root(MeshSigningPair)
        /// The certificate that signs leaves, the certificates between it and the root, and the root.
        case intermediate(MeshSigningPair, between: [MeshCertificate], root: MeshCertificate)
    }

    var kind: Kind
    /// Identifies the material later, to detect changes.
    var mark: MeshAuthorityState.Given
    /// The time of renewal. It is only set for an intermediate that Vault has signed.
    var renewAt: UnixSeconds?

    init(kind: Kind, mark: MeshAuthorityState.Given) {
        self.kind = kind
        self.mark = mark
    }

    init(_ material: MeshAuthorityMaterial, trustDomain: String, now: UnixSeconds) throws(CertificatesError) {
        let key = try Self.key(material.privateKey, isOfRoot: material.intermediateCertificate.isEmpty)
        self.mark = MeshAuthorityState.Given(
            keyHash: key.map { Hex.encode(publicKeyHash($0.publicKey)) } ?? "",
            rootCertificate: material.rootCertificate, intermediateCertificate: material.intermediateCertificate)
        guard !material.rootCertificate.isEmpty else {
            guard material.intermediateCertificate.isEmpty else {
                throw .invalidSetting("IntermediateCert: it needs RootCert")
            }
            self.kind = .nothing(key)
            return
        }
        guard let key else { throw .invalidSetting("PrivateKey: missing; RootCert and IntermediateCert need it") }
        let root = try Self.root(material.rootCertificate, trustDomain: trustDomain)
        try Self.checkTime(root, "RootCert", now)
        if material.intermediateCertificate.isEmpty {
            guard (root.depth ?? 0) >= 1 else {
                throw .invalidSetting("RootCert: it may not sign an intermediate (path length)")
            }
            self.kind = .root(try Self.pair(root, key, "RootCert"))
        } else {
            let chain = try Self.chain(material.intermediateCertificate, to: root)
            for certificate in chain { try Self.checkTime(certificate, "IntermediateCert", now) }
            self.kind = .intermediate(
                try Self.pair(chain[0], key, "IntermediateCert"), between: Array(chain.dropFirst()), root: root)
        }
    }

    private static func pair(
        _ certificate: MeshCertificate, _ key: PrivateKey, _ field: String
    ) throws(CertificatesError) -> MeshSigningPair {
        do throws(CertificatesError) {
            return try MeshSigningPair(certificate, key)
        } catch {
            throw .invalidSetting("PrivateKey: it does not belong to \(field)")
        }
    }

    /// The private key in a PEM text. Tools may add other blocks, such as `EC PARAMETERS`.
    /// - Parameter isOfRoot: false for the key that signs leaves. Servers of all versions must be able to use that one.
    private static func key(_ pem: String, isOfRoot: Bool) throws(CertificatesError) -> PrivateKey? {
        if pem.isEmpty { return nil }
        if pem == MeshAuthorityMaterial.hiddenKey {
            throw .invalidSetting("PrivateKey: '\(pem)' means the key that was given before, but none was given")
        }
        let documents = pem.utf8.count <= 64 * 1024 ? try? PEM.all(in: pem) : nil
        guard let document = documents?.first(where: { $0.label.hasSuffix("PRIVATE KEY") }),
            let key = try? PrivateKey(document), isOfRoot || key.curve == .p256
        else {
            throw .invalidSetting(
                "PrivateKey: not an unencrypted P-256 key in PEM" + (isOfRoot ? ", nor one of P-384, P-521 or RSA" : "")
            )
        }
        return key
    }

    private static func root(_ pem: String, trustDomain: String) throws(CertificatesError) -> MeshCertificate {
        let found = try Self.certificates(pem, "RootCert")
        guard found.count == 1 else { throw .invalidSetting("RootCert: must be one certificate, not \(found.count)") }
        let root = found[0]
        guard root.isSelfSigned else {
            throw .invalidSetting(
                "RootCert: it is not self-signed; put intermediate certificates into IntermediateCert")
        }
        guard root.depth != nil else { throw .invalidSetting("RootCert: it is not a CA") }
        for uri in root.uris where uri.hasPrefix("spiffe://") && uri != "spiffe://\(trustDomain)" {
            throw .invalidSetting("RootCert: it is for \(uri), this cluster is spiffe://\(trustDomain)")
        }
        return root
    }

    static func chain(_ pem: String, to root: MeshCertificate) throws(CertificatesError) -> [MeshCertificate] {
        let chain = try Self.certificates(pem, "IntermediateCert")
        guard chain.count <= 4 else { throw .invalidSetting("IntermediateCert: more than 4 certificates") }
        for (position, certificate) in chain.enumerated() {
            let issuer = position + 1 < chain.count ? chain[position + 1] : root
            guard certificate.isIssued(by: issuer) else {
                throw .invalidSetting(
                    "IntermediateCert: '\(certificate.name)' was not signed by '\(issuer.name)', which comes next")
            }
            guard let depth = certificate.depth, depth >= position else {
                throw .invalidSetting("IntermediateCert: '\(certificate.name)' may not sign the certificate before it")
            }
        }
        guard (root.depth ?? 0) >= chain.count else {
            throw .invalidSetting("RootCert: its path length does not allow so many intermediates")
        }
        return chain
    }

    static func certificates(_ pem: String, _ field: String) throws(CertificatesError) -> [MeshCertificate] {
        do throws(CertificatesError) {
            let found = try MeshCertificate.all(in: pem)
            if !found.isEmpty { return found }
        } catch {
            if (try? PEM.all(in: pem))?.contains(where: { $0.label == Certificate.pemLabel }) == true {
                throw .invalidSetting("\(field): \(error)")
            }
        }
        throw .invalidSetting("\(field): not a certificate in PEM")
    }

    static func checkTime(
        _ certificate: MeshCertificate, _ field: String, _ now: UnixSeconds
    ) throws(CertificatesError) {
        guard certificate.notBefore <= now, now < certificate.notAfter else {
            throw .invalidSetting("\(field): '\(certificate.name)' is expired or not valid yet")
        }
    }
}
