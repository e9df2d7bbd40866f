import Cryptography
import Protocol
import Units

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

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
public struct CertificateAuthority: Sendable {
    /// A lower-case UUID.
    public let clusterID: String
    /// The self-signed CA certificate.
    public let certificateDER: [UInt8]
    /// The SHA-256 of the CA's SubjectPublicKeyInfo, 32 bytes. It is the same on every server and in every join token.
    public let pin: [UInt8]
    public let policy: CertificatePolicy
    private let secret: ClusterSecret
    private let key: PrivateKey
    private let certificate: Certificate

    public init(
        _ secret: ClusterSecret, policy: CertificatePolicy = CertificatePolicy()
    ) throws(CertificatesError) {
        if let complaint = policy.complaint { throw .invalidSetting(complaint) }
        let key = try secret.authorityKey()
        let certificate = try rethrowing({ .malformedCertificate($0) }) {
            try Self.selfSigned(secret, key)
        }
        self.clusterID = secret.clusterID
        self.secret = secret
        self.key = key
        self.certificate = certificate
        self.policy = policy
        self.certificateDER = certificate.der
        self.pin = publicKeyHash(certificate.publicKey)
    }

    /// The common name of the CA is this and the cluster's id.
    static let namePrefix = "Serai RPC CA "
    private static let lifetime: Int64 = 100 * 365 * UnixSeconds.day

    private static func selfSigned(_ secret: ClusterSecret, _ key: PrivateKey) throws -> Certificate {
        let name = DistinguishedName([
            .organization("Serai"), .commonName(Self.namePrefix + secret.clusterID),
        ])
        return try Certificate(
            subject: name, publicKey: key.publicKey, serialNumber: [1],
            notBefore: secret.createdAt.adding(seconds: -UnixSeconds.day).rawValue,
            notAfter: secret.createdAt.adding(seconds: Self.lifetime).rawValue,
            extensions: [
                .authority(pathLength: 0),
                .usage([.certificateSigning, .revocationListSigning]),
                .subjectKey(key.publicKey.identifier),
            ],
            issuer: name, issuerKey: key)
    }

    /// Encrypts the cluster's secrets.
    public var sealer: Sealer { Sealer(self.secret) }

    /// Verifies certificates of this cluster.
    public var verifier: CertificateVerifier {
        get throws(CertificatesError) {
            try CertificateVerifier(
                clusterID: self.clusterID, caDER: self.certificateDER, clockSkew: self.policy.clockSkew)
        }
    }

    // MARK: Issuing

    /// Issues a certificate for a key in this process. Servers get their certificates this way, because they have the
    /// secret. The certificate contains `names` in addition to the identity's URI.
    public func issue(
        _ identity: NodeIdentity, key nodeKey: NodeKey, names: ServedNames = .none, now: UnixSeconds = .now()
    ) throws(CertificatesError) -> NodeCredentials {
        let der = try self.sign(nodeKey.key.publicKey, identity, names, now: now)
        return try NodeCredentials(certificateDER: der, key: nodeKey, caDER: self.certificateDER)
    }

    /// Signs a PKCS #10 request for `identity`. The request proves that the sender has the private key. The caller must
    /// have verified that the sender has this identity. The request's common name must equal the identity's name.
    /// - Parameter granting: returns the names for the certificate. It gets those that the request asks for.
    public func sign(
        csrDER: [UInt8], as identity: NodeIdentity, granting: (ServedNames) -> ServedNames = { _ in .none },
        now: UnixSeconds = .now()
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
        return try self.sign(request.publicKey, identity, granting(wishes), now: now)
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
        _ publicKey: PublicKey, _ identity: NodeIdentity, _ names: ServedNames, now: UnixSeconds
    ) throws(CertificatesError) -> [UInt8] {
        guard identity.clusterID == self.clusterID else {
            throw .foreignCluster(expected: self.clusterID, found: identity.clusterID)
        }
        guard publicKey != self.key.publicKey else {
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
                    .authorityKey(self.key.publicKey.identifier),
                ],
                issuer: self.certificate.subject, issuerKey: self.key)
        }
        return certificate.der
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
        var answer = PeerSignedCertificate()
        let certificate = try self.sign(
            csrDER: Array(request.csrDer), as: identity, granting: { granting(identity, $0) }, now: now)
        answer.certificateDer = Data(certificate)
        answer.caDer = Data(self.certificateDER)
        answer.clusterID = self.clusterID
        return answer
    }
}

/// The SHA-256 of the SubjectPublicKeyInfo in DER.
func publicKeyHash(_ key: PublicKey) -> [UInt8] { SHA256.hash(key.der).bytes }
