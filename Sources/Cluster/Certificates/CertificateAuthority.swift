import Cryptography
import FoundationEssentials
import Protocol
import Units

/// The validity of node certificates and the tolerated clock difference.
public struct CertificatePolicy: Sendable, Equatable {
    /// The time from issue to expiry, in seconds. A node renews its certificate after half of it.
    public var validity: Int64 = 72 * UnixSeconds.day
    /// How long before its issue a certificate becomes valid, in seconds, so that nodes with a slow clock accept it.
    public var backdating: Int64 = 24 * UnixSeconds.hour
    /// How far outside of its validity a certificate is still accepted, in seconds.
    public var clockSkew: Int64 = UnixSeconds.hour

    public init() {}

    /// The first invalid setting, with its name; nil when all settings are valid.
    public var complaint: String? {
        if self.validity < 30 * UnixSeconds.day { return "validity must be at least 30 days" }
        if self.validity > 3650 * UnixSeconds.day { return "validity must be at most 3650 days" }
        if !(0...7 * UnixSeconds.day).contains(self.backdating) { return "backdating must be between 0 and 7 days" }
        if !(0...UnixSeconds.day).contains(self.clockSkew) { return "clockSkew must be between 0 and 24 hours" }
        return nil
    }
}

/// The cluster's own CA for RPC between servers and agents. Each server derives it from the cluster secret. Key, subject,
/// serial number and validity are the same on all servers, so it does not matter which server issued a certificate. Only the
/// signature on the CA's own certificate differs, because ECDSA uses a random number. Nothing depends on that signature.
///
/// While the secret is being replaced, this value also has the CA of the second secret.
public struct CertificateAuthority: Sendable {
    /// The CA of one secret.
    private struct Issuer {
        let key: PrivateKey
        let certificate: Certificate
        var crossCertificates: [[UInt8]]

        init(_ secret: ClusterSecret) throws(CertificatesError) {
            let key = try secret.authorityKey()
            self.key = key
            self.certificate = try CertificateAuthority.certificate(of: secret, key.publicKey, signer: key)
            self.crossCertificates = secret.history.crossCertificates
        }
    }

    /// A lower-case UUID.
    public let clusterID: String
    /// The self-signed CA certificate.
    public let certificateDER: [UInt8]
    /// The SHA-256 of the CA's SubjectPublicKeyInfo, 32 bytes. It is the same on every server and in every join token.
    public let pin: [UInt8]
    public let policy: CertificatePolicy
    public let secret: ClusterSecret
    private let issuer: Issuer
    private let other: Issuer?

    public init(
        _ secret: ClusterSecret, policy: CertificatePolicy = CertificatePolicy()
    ) throws(CertificatesError) {
        if let complaint = policy.complaint { throw .invalidSetting(complaint) }
        self.clusterID = secret.clusterID
        self.secret = secret
        self.issuer = try Issuer(secret)
        self.policy = policy
        self.certificateDER = self.issuer.certificate.der
        self.pin = publicKeyHash(self.issuer.certificate.publicKey)
        guard let second = secret.other else {
            self.other = nil
            return
        }
        var other = try Issuer(second)
        if secret.step == .issuing { other.crossCertificates = try Self.crossCertificates(of: second, after: secret) }
        self.other = other
    }

    /// The common name of the CA is this and the cluster's id.
    static let namePrefix = "Serai RPC CA "

    static func name(ofCluster id: String) -> DistinguishedName {
        DistinguishedName([.organization("Serai"), .commonName(Self.namePrefix + id)])
    }

    private static let lifetime: Int64 = 100 * 365 * UnixSeconds.day

    /// All CAs of a cluster have the same name, and each may sign its successor. Versions up to 0.3.0 allow no CA below the
    /// first one. One of the same name does not count there (RFC 5280 §4.2.1.9), but Go counts it all the same.
    ///
    /// It is valid from 1970 on, because the clock may have been ahead when the secret was made.
    private static func certificate(
        of secret: ClusterSecret, _ key: PublicKey, signer: PrivateKey
    ) throws(CertificatesError) -> Certificate {
        let name: DistinguishedName = Self.name(ofCluster: secret.clusterID)
        let isRoot = signer.publicKey == key
        let number = Array(bigEndianBytes(Int64(secret.number)).drop { $0 == 0 })
        return try rethrowing({ .malformedCertificate($0) }) {
            try Certificate(
                subject: name, publicKey: key, serialNumber: isRoot ? number : nil,
                notBefore: 0,
                notAfter: secret.createdAt.adding(seconds: Self.lifetime).rawValue,
                extensions: [
                    .authority(pathLength: nil),
                    .usage([.certificateSigning, .revocationListSigning]),
                    .subjectKey(key.identifier),
                ] + (secret.number == 1 ? [] : [.authorityKey(signer.publicKey.identifier)]),
                issuer: name, issuerKey: signer)
        }
    }

    /// The CA of `new` signed by that of `old`, and then those of `old`. They give the old CA no power over those who trust
    /// only the new one.
    static func crossCertificates(
        of new: ClusterSecret, after old: ClusterSecret
    ) throws(CertificatesError) -> [[UInt8]] {
        let signed = try self.certificate(of: new, new.authorityKey().publicKey, signer: old.authorityKey())
        return Array(([signed.der] + old.history.crossCertificates).prefix(KeyHistory.crossCertificatesMax))
    }

    /// The `NodeCredentials.trustStep` that a client agent gets by a renewal.
    public var trustStep: UInt64 {
        let (number, last) = (self.secret.number, self.secret.finalNumber)
        return NodeCredentials.trustStep(
            issuer: self.secret.step == .issuing ? last : number,
            trusted: [self.secret.step == .switching ? number - 1 : number, last])
    }

    /// The pins of the trusted CAs in hexadecimal, sorted. There are two while the cluster's key is being replaced.
    public var trustedPins: [String] {
        [self.issuer, self.other].compactMap { $0.map { Hex.encode(publicKeyHash($0.certificate.publicKey)) } }.sorted()
    }

    /// The trusted CAs beside this one.
    private func authorities(beside issuer: Issuer) -> [[UInt8]] {
        [self.issuer, self.other].compactMap { $0?.certificate }.filter { $0 != issuer.certificate }.map(\.der)
    }

    /// Encrypts the cluster's secrets.
    public var sealer: Sealer { Sealer(self.secret) }

    /// Verifies certificates of this cluster.
    public var verifier: CertificateVerifier {
        get throws(CertificatesError) {
            try CertificateVerifier(
                clusterID: self.clusterID, authorities: [self.certificateDER] + self.authorities(beside: self.issuer),
                clockSkew: self.policy.clockSkew)
        }
    }

    // MARK: Issuing

    /// Issues a certificate for a key in this process. Servers get their certificates this way, because they have the
    /// secret. The certificate contains `names` in addition to the identity's URI.
    public func issue(
        _ identity: NodeIdentity, key nodeKey: NodeKey, names: ServedNames = .none, now: UnixSeconds = .now()
    ) throws(CertificatesError) -> NodeCredentials {
        let der = try self.sign(nodeKey.key.publicKey, identity, names, by: self.issuer, now: now)
        return try NodeCredentials(
            certificateDER: der, key: nodeKey, caDER: self.certificateDER,
            otherCAsDER: self.authorities(beside: self.issuer), crossCertificatesDER: self.issuer.crossCertificates)
    }

    /// Signs a PKCS #10 request for `identity`. The request proves that the sender has the private key. The caller must
    /// have verified that the sender has this identity. The request's common name must equal the identity's name.
    /// - Parameter granting: returns the names for the certificate. It gets those that the request asks for.
    public func sign(
        csrDER: [UInt8], as identity: NodeIdentity, granting: (ServedNames) -> ServedNames = { _ in .none },
        now: UnixSeconds = .now()
    ) throws(CertificatesError) -> [UInt8] {
        try self.sign(csrDER: csrDER, as: identity, granting: granting, by: self.issuer, now: now)
    }

    private func sign(
        csrDER: [UInt8], as identity: NodeIdentity, granting: (ServedNames) -> ServedNames, by issuer: Issuer,
        now: UnixSeconds
    ) throws(CertificatesError) -> [UInt8] {
        guard csrDER.count <= Self.requestBytesMax else { throw .signingRefused("csr_der: too large") }
        guard let request = try? CertificateRequest(der: csrDER) else {
            throw .signingRefused("csr_der: not a certificate signing request")
        }
        guard request.publicKey.kind == .elliptic(.p256) else {
            throw .signingRefused("csr_der: the key must be P-256")
        }
        guard request.isSigned else { throw .signingRefused("csr_der: the signature does not match the key") }
        guard request.subject == NodeKey.subject(name: identity.name) else {
            throw .signingRefused("csr_der: the common name is not '\(identity.name)'")
        }
        let wishes = try Self.wishes(in: request)
        return try self.sign(request.publicKey, identity, granting(wishes), by: issuer, now: now)
    }

    private static let requestBytesMax = 16 * 1024

    private static func wishes(in request: CertificateRequest) throws(CertificatesError) -> ServedNames {
        guard let names = try? request.extensions().alternativeNames() ?? [] else {
            throw .signingRefused("csr_der: malformed extensions")
        }
        let (wishes, most) = (ServedNames(names), ServedNames.wishesMax)
        guard wishes.addresses.count <= most else { throw .signingRefused("csr_der: more than \(most) addresses") }
        guard wishes.dns.count <= most else { throw .signingRefused("csr_der: more than \(most) names") }
        return wishes
    }

    private func sign(
        _ publicKey: PublicKey, _ identity: NodeIdentity, _ names: ServedNames, by issuer: Issuer, now: UnixSeconds
    ) throws(CertificatesError) -> [UInt8] {
        guard identity.clusterID == self.clusterID else {
            throw .foreignCluster(expected: self.clusterID, found: identity.clusterID)
        }
        guard publicKey != issuer.key.publicKey else {
            throw .signingRefused("the key of the CA can't be used for a node")
        }
        let certificate = try rethrowing({ .malformedCertificate($0) }) {
            try Certificate(
                subject: NodeKey.subject(name: identity.name), publicKey: publicKey,
                notBefore: now.adding(seconds: -self.policy.backdating).rawValue,
                notAfter: now.adding(seconds: self.policy.validity).rawValue,
                extensions: [
                    .leaf,
                    .usage(.digitalSignature),
                    .extendedUsage([.clientAuthentication, .serverAuthentication]),
                    .names([.uri(identity.uri)] + names.alternativeNames),
                    .subjectKey(publicKey.identifier),
                    .authorityKey(issuer.key.publicKey.identifier),
                ],
                issuer: issuer.certificate.subject, issuerKey: issuer.key)
        }
        return certificate.der
    }

    /// True if this CA has once signed the certificate for this id and key. Its dates don't matter.
    public func hasIssued(_ der: [UInt8], for id: NodeID, key: KeyHash) -> Bool {
        guard der.count <= Self.requestBytesMax, let certificate = try? CertificateVerifier.parse(der),
            [self.issuer, self.other].contains(where: { $0.map { certificate.isSigned(by: $0.key.publicKey) } ?? false }
            ),
            let identity = try? CertificateVerifier.identity(of: certificate)
        else { return false }
        return identity.role == .agent && identity.nodeID == id && KeyHash(certificate.publicKey) == key
    }

    // MARK: Answering requests

    /// A server's answer to `SignCertificate`. There are two kinds of requesters:
    /// - A node without a certificate (`requester` is nil, bootstrap connection). It needs a valid agent token and can
    ///   only get an agent's certificate. Servers issue their own certificates with the secret in their token.
    /// - A node whose identity is proven (`requester` comes from its old certificate, or from a checked JWT). It can only
    ///   request this identity.
    ///
    /// The caller must have refused revoked nodes before, and must fill in `server_addresses`.
    /// - Parameter granting: returns the names for the certificate of this node. It gets those that the node asks for.
    public func answer(
        _ request: PeerSignCertificate, from requester: NodeIdentity?,
        granting: (NodeIdentity, ServedNames) -> ServedNames = { _, _ in .none }, now: UnixSeconds = .now()
    ) throws(CertificatesError) -> PeerSignedCertificate {
        guard let role = NodeRole(rawValue: request.role) else { throw .signingRefused("role: unknown") }
        let identity = try NodeIdentity(
            clusterID: self.clusterID, role: role, name: request.name, nodeID: NodeID(request.nodeID))
        if let requester {
            guard requester == identity else {
                throw .signingRefused("\(requester) may not request a certificate for \(identity)")
            }
        } else {
            guard role == .agent else {
                throw .signingRefused("role: only client agents can use a join token for this")
            }
            let token = try JoinToken.parse(request.token, expecting: .agent, now: now)
            try token.verify(with: self.secret, expecting: .agent, now: now)
        }
        // A joining agent expects the CA that this server shows.
        let getsNewCA = self.secret.step == .issuing && requester != nil
        let issuer = getsNewCA ? self.other ?? self.issuer : self.issuer
        var answer = PeerSignedCertificate()
        let certificate = try self.sign(
            csrDER: Array(request.csrDer), as: identity, granting: { granting(identity, $0) }, by: issuer, now: now)
        answer.certificateDer = Data(certificate)
        answer.caDer = Data(issuer.certificate.der)
        answer.otherCaDer = self.authorities(beside: issuer).map { Data($0) }
        answer.crossDer = issuer.crossCertificates.map { Data($0) }
        answer.clusterID = self.clusterID
        return answer
    }
}

/// The SHA-256 of the SubjectPublicKeyInfo in DER.
func publicKeyHash(_ key: PublicKey) -> [UInt8] { SHA256.hash(key.der).bytes }
