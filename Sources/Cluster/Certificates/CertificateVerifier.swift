import Cryptography
import Units

/// Names one of the CAs that a cluster has had.
public struct AuthorityID: Sendable, Hashable {
    /// The number of the cluster's key from which it is derived. It is the serial number of its certificate.
    public let number: UInt32
    /// The SHA-256 of its SubjectPublicKeyInfo.
    public let pin: [UInt8]

    init(_ certificate: Certificate) {
        let serial = certificate.serialNumber
        self.number = serial.count > 4 ? 0 : serial.reduce(0) { $0 << 8 | UInt32($1) }
        self.pin = publicKeyHash(certificate.publicKey)
    }
}

/// The facts that the certificate of a node proves.
public struct VerifiedChain: Sendable {
    public let identity: NodeIdentity
    public let key: KeyHash
    public let acceptedUntil: UnixSeconds
    public let authority: AuthorityID
}

/// Decides whether a certificate chain belongs to a node of this cluster, and to which one. A chain has a single step, because
/// the cluster's CA signs node certificates directly. This is the only check between a TCP connection and the cluster.
public struct CertificateVerifier: Sendable {
    private enum Trust: Sendable {
        /// The trusted CAs: one, or two while the cluster's key is being replaced.
        case authorities([Certificate])
        /// The SHA-256 of the CA's SubjectPublicKeyInfo. The peer must send the CA certificate itself.
        case pin([UInt8])
    }

    /// A lower-case UUID.
    public let clusterID: String
    /// How far outside of its validity a certificate is still accepted, in seconds.
    public let clockSkew: Int64
    private let trust: Trust
    /// True if all trusted CAs are known to be self-signed. Otherwise each handshake checks its own CA.
    private let areSelfSigned: Bool

    /// Trusts a known CA certificate. Nodes that have a certificate use this.
    public init(
        clusterID: String, caDER: [UInt8], clockSkew: Int64 = CertificatePolicy().clockSkew
    ) throws(CertificatesError) {
        try self.init(clusterID: clusterID, authorities: [caDER], clockSkew: clockSkew)
    }

    /// Trusts each of these CA certificates.
    public init(
        clusterID: String, authorities: [[UInt8]], clockSkew: Int64 = CertificatePolicy().clockSkew
    ) throws(CertificatesError) {
        self.clusterID = clusterID
        self.clockSkew = clockSkew
        let certificates: [Certificate] = try authorities.map(Self.parse)
        self.trust = .authorities(certificates)
        self.areSelfSigned = certificates.allSatisfy(Self.isSelfSigned)
    }

    /// Trusts a CA by the hash of its public key. Joining nodes use this with their token.
    public init(token: JoinToken, clockSkew: Int64 = CertificatePolicy().clockSkew) {
        self.clusterID = token.clusterID
        self.clockSkew = clockSkew
        self.trust = .pin(token.pin)
        self.areSelfSigned = false
    }

    /// Checks the chain that a peer has presented: the leaf first, all in DER. Throws the reason if it is not accepted.
    public func verify(
        chainDER: [[UInt8]], now: UnixSeconds = .now()
    ) throws(CertificatesError) -> NodeIdentity {
        try self.check(chainDER: chainDER, now: now).identity
    }

    /// Like `verify`, but also returns the time from which the certificate is no longer accepted here, and its CA.
    public func check(
        chainDER: [[UInt8]], now: UnixSeconds = .now()
    ) throws(CertificatesError) -> VerifiedChain {
        guard let leafDER = chainDER.first else { throw .untrustedCertificate("no certificate presented") }
        guard chainDER.count <= Self.chainLengthMax else { throw .untrustedCertificate("the chain is too long") }
        let leaf = try Self.parse(leafDER)
        let authority = try self.authority(of: leaf, in: chainDER)
        try self.checkAuthority(authority, now)
        try Self.checkUse(leaf)
        let identity = try Self.identity(of: leaf)
        // A client agent may have got its certificate while the clocks were ahead. Only a connection brings it another one.
        try self.checkTime(leaf, identity.role == .agent ? max(now, UnixSeconds(leaf.notBefore)) : now)
        guard identity.clusterID == self.clusterID else {
            throw .foreignCluster(expected: self.clusterID, found: identity.clusterID)
        }
        return VerifiedChain(
            identity: identity, key: KeyHash(leaf.publicKey),
            acceptedUntil: UnixSeconds(leaf.notAfter).adding(seconds: self.clockSkew), authority: AuthorityID(authority)
        )
    }

    /// Checks the chain of another cluster's server against the CA in that chain. Anybody can make such a chain. So it
    /// proves only that this CA has signed it, and the caller must compare the CA's pin.
    public static func check(foreign chainDER: [[UInt8]], now: UnixSeconds) throws(CertificatesError) -> VerifiedChain {
        guard chainDER.count >= 2 else { throw .untrustedCertificate("no CA presented") }
        let claimed: NodeIdentity = try Self.identity(of: Self.parse(chainDER[0]))
        guard claimed.role == .server else { throw .untrustedCertificate("not a server's certificate") }
        return try CertificateVerifier(clusterID: claimed.clusterID, caDER: chainDER[1])
            .check(chainDER: chainDER, now: now)
    }

    /// True if the chain is that of a server, and leads over cross certificates to a CA that is trusted here. Then a majority of
    /// the servers has replaced this CA. The chain is public, so this says nothing about who has shown it.
    public func provesReplacement(chainDER: [[UInt8]]) -> Bool {
        guard case .authorities(let trusted) = self.trust, chainDER.count <= Self.chainLengthMax,
            let chain = try? chainDER.map(Self.parse), let leaf = chain.first,
            let identity = try? Self.identity(of: leaf), identity.role == .server, identity.clusterID == self.clusterID
        else { return false }
        var signed: Certificate = leaf
        // The second one is the new CA's own certificate.
        for cross in chain.dropFirst(2) {
            guard case .authority = try? cross.extensions.basicConstraints(), signed.isSigned(by: cross.publicKey),
                !trusted.contains(where: { $0.publicKey == cross.publicKey })
            else { return false }
            if trusted.contains(where: { cross.isSigned(by: $0.publicKey) }) { return true }
            signed = cross
        }
        return false
    }

    /// Released versions refuse longer chains.
    public static let chainLengthMax = 4
    private static let certificateBytesMax = 16 * 1024

    static func parse(_ der: [UInt8]) throws(CertificatesError) -> Certificate {
        guard der.count <= Self.certificateBytesMax else { throw .malformedCertificate("too large") }
        do {
            return try Certificate(der: der)
        } catch {
            throw .malformedCertificate("not an X.509 certificate that Serai can use (\(error))")
        }
    }

    /// The trusted CA that has signed the leaf.
    private func authority(of leaf: Certificate, in chainDER: [[UInt8]]) throws(CertificatesError) -> Certificate {
        let trusted = try self.trusted(in: chainDER)
        let named = trusted.filter { $0.subject == leaf.issuer }
        if named.isEmpty { throw .untrustedCertificate("issued by another CA") }
        if let signer = named.first(where: { leaf.isSigned(by: $0.publicKey) }) { return signer }
        let numbers = trusted.map { AuthorityID($0).number }
        if let claimed = self.claimedNumber(in: chainDER), claimed > 0 {
            if numbers.allSatisfy({ $0 < claimed }) { throw .keyReplaced }
            if numbers.allSatisfy({ $0 > claimed }) { throw .olderKey(claimed) }
        }
        throw .untrustedCertificate("not signed by the cluster's CA")
    }

    /// The number of the CA of this cluster that a chain contains. Nothing proves it, so it may only choose an error.
    private func claimedNumber(in chainDER: [[UInt8]]) -> UInt32? {
        let certificates = chainDER.dropFirst().compactMap { try? Self.parse($0) }
        let name = CertificateAuthority.namePrefix + self.clusterID
        return certificates.first { $0.subject.commonName == name }.map { AuthorityID($0).number }
    }

    private func trusted(in chainDER: [[UInt8]]) throws(CertificatesError) -> [Certificate] {
        switch self.trust {
        case .authorities(let certificates):
            return certificates
        case .pin(let pin):
            for der in chainDER.dropFirst() {
                let certificate = try Self.parse(der)
                guard publicKeyHash(certificate.publicKey) == pin else { continue }
                // A cross certificate has the key of an earlier CA.
                if self.claimedNumber(in: chainDER) ?? 0 <= 1 || AuthorityID(certificate).number > 0 {
                    return [certificate]
                }
            }
            if self.claimedNumber(in: chainDER) ?? 0 > 1 {
                throw .untrustedCertificate(
                    "the join token was made with a key that was replaced; create a new one on a server: serai cluster token "
                        + "-role agent -key DATA/cluster.key")
            }
            throw .untrustedCertificate(
                "the join token belongs to another cluster; create one on a server of this cluster: serai cluster token -role agent "
                    + "-key DATA/cluster.key")
        }
    }

    private static func isSelfSigned(_ authority: Certificate) -> Bool {
        authority.issuer == authority.subject && authority.isSigned(by: authority.publicKey)
    }

    private func checkAuthority(_ authority: Certificate, _ now: UnixSeconds) throws(CertificatesError) {
        guard self.areSelfSigned || Self.isSelfSigned(authority) else {
            throw .untrustedCertificate("the CA certificate is not self-signed")
        }
        guard case .authority = try? authority.extensions.basicConstraints(),
            (try? authority.extensions.keyUsage())?.contains(.certificateSigning) == true
        else { throw .untrustedCertificate("the CA certificate may not sign certificates") }
        try self.checkTime(authority, now)
    }

    private func checkTime(_ certificate: Certificate, _ now: UnixSeconds) throws(CertificatesError) {
        let notBefore = UnixSeconds(certificate.notBefore)
        let notAfter = UnixSeconds(certificate.notAfter)
        if now.adding(seconds: self.clockSkew) < notBefore {
            throw .certificateNotYetValid(notBefore: notBefore, now: now)
        }
        if notAfter < now.adding(seconds: -self.clockSkew) { throw .certificateExpired(notAfter: notAfter, now: now) }
    }

    private static func checkUse(_ leaf: Certificate) throws(CertificatesError) {
        guard leaf.publicKey.kind == .elliptic(.p256) else {
            throw .untrustedCertificate("the node's key is not P-256")
        }
        // RFC 5280 §4.2: a certificate with an unknown critical extension must be rejected.
        for entry in leaf.extensions
        where entry.isCritical && !CertificateExtension.understood.contains(entry.identifier) {
            throw .untrustedCertificate("unknown critical extension \(entry.identifier)")
        }
        guard (try? leaf.extensions.basicConstraints()) == .leaf else {
            throw .untrustedCertificate("not a node's certificate")
        }
        guard (try? leaf.extensions.keyUsage())?.contains(.digitalSignature) == true else {
            throw .untrustedCertificate("not usable for signatures")
        }
        guard let usages = try? leaf.extensions.extendedKeyUsage(), usages.contains(.clientAuthentication),
            usages.contains(.serverAuthentication)
        else { throw .untrustedCertificate("not usable for both clients and servers") }
    }

    /// The single `serai://` URI of a certificate. Use it only for trusted certificates, because it checks nothing else.
    static func identity(of certificate: Certificate) throws(CertificatesError) -> NodeIdentity {
        let names = try rethrowing({ .malformedCertificate($0) }) {
            try certificate.extensions.alternativeNames()
        }
        var found: [String] = []
        for case .uri(let uri) in names ?? [] { found.append(uri) }
        guard found.count == 1, let uri = found.first else {
            throw .malformedIdentity("a node's certificate must have exactly one URI")
        }
        return try NodeIdentity(uri: uri)
    }
}
