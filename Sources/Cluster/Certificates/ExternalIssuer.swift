import Cryptography

/// The CA in Vault that signs the mesh's intermediates: a root, or itself an intermediate of a company's CA.
public struct ExternalIssuer: Sendable, Equatable {
    /// This CA, then each one above it. The last one is self-signed, and becomes the root of the mesh.
    let chain: [MeshCertificate]

    public static func == (left: Self, right: Self) -> Bool {
        left.chain.map(\.certificate) == right.chain.map(\.certificate)
    }

    init(chain: [MeshCertificate]) { self.chain = chain }

    /// Throws `.invalidSetting` unless this CA can sign an intermediate now.
    /// - Parameter others: in PEM and in any order. It must contain the certificates above `certificate`.
    public init(certificate: String, others: String, now: UnixSeconds) throws(CertificatesError) {
        let field = "RootPKIPath"
        var last = try GivenAuthority.certificates(certificate, field)[0]
        var chain = [last]
        let known = (try? MeshCertificate.all(in: others)) ?? []
        while !last.isSelfSigned {
            let issuers = known.filter { last.isIssued(by: $0) && now < $0.notAfter }
            guard chain.count < 4, let next = issuers.first(where: \.isSelfSigned) ?? issuers.first else {
                throw .invalidSetting(
                    "\(field): the chain of its CA does not reach a valid root within 4 certificates: "
                        + "import the issuer of '\(last.name)' into the mount")
            }
            chain.append(next)
            last = next
        }
        for (position, certificate) in chain.enumerated() {
            try GivenAuthority.checkTime(certificate, field, now)
            guard (certificate.depth ?? 0) > position else {
                throw .invalidSetting("\(field): '\(certificate.name)' allows no further intermediate (path length)")
            }
        }
        self.chain = chain
    }

    /// No certificate below this CA is of use after this time.
    public var end: UnixSeconds { self.chain.map(\.notAfter).min() ?? UnixSeconds(0) }

    /// The certificates between one that this CA has signed and the root, in PEM.
    public var path: String { self.chain.dropLast().map(\.pem).joined() }

    /// True if the first certificate of the PEM text has the name and the key of this CA.
    public func isShown(by pem: String) -> Bool {
        (try? MeshCertificate(pem: pem))?.isSameAuthority(as: self.chain[0]) ?? false
    }
}

/// A new key for the mesh's intermediate, until Vault or the primary datacenter has signed it.
public struct IntermediateRequest: Sendable {
    let key: PrivateKey
    public let name: String
    /// A PKCS #10 request.
    public let pem: String

    public init() throws(CertificatesError) {
        let key = PrivateKey.generate()
        let subject = MeshSigningPair.name("Serai mesh intermediate", key.publicKey)
        let der = try rethrowing({ .signingRefused($0) }) { try CertificateRequest(subject: subject, key: key).der }
        self.key = key
        self.name = subject.commonName ?? ""
        self.pem = PEM(label: "CERTIFICATE REQUEST", bytes: der).text
    }

    /// Checks Vault's answer. The intermediate is due after half of the life that it really has.
    public func signed(
        _ pem: String, by issuer: ExternalIssuer, now: UnixSeconds
    ) throws(CertificatesError) -> ExternalIntermediate {
        let certificate = try MeshCertificate(pem: pem)
        guard certificate.isIssued(by: issuer.chain[0]), certificate.depth != nil,
            let pair = try? MeshSigningPair(certificate, self.key)
        else { throw .invalidSetting("RootPKIPath: the response is not an intermediate for this request under its CA") }
        try GivenAuthority.checkTime(certificate, "RootPKIPath", now)
        let life = min(certificate.notAfter, issuer.end).rawValue - now.rawValue
        var given = GivenAuthority(
            kind: .intermediate(pair, between: issuer.chain.dropLast(), root: issuer.chain[issuer.chain.count - 1]),
            mark: MeshAuthorityState.Given())
        given.renewAt = now.adding(seconds: life / 2)
        return ExternalIntermediate(given: given, life: life)
    }
}

/// An intermediate that Vault has signed, with its key.
public struct ExternalIntermediate: Sendable {
    let given: GivenAuthority
    /// The life of the intermediate, in seconds from its issue on. Vault may have cut it short.
    public let life: Int64
}
