import Cryptography
import Protocol
import Units

/// A node's P-256 key. It is created once for each data directory and stays the same when the certificate is renewed. A
/// renewal thus replaces a single file, and a crash can't leave a certificate without its key. Only a server, which signs
/// its own certificate, makes another one when the cluster's key is replaced.
public struct NodeKey: Sendable {
    let key: PrivateKey
    /// The private key in PKCS #8. It is secret.
    public let pem: String

    public static let fileName = "node-key.pem"

    public static func generate() -> NodeKey { NodeKey(PrivateKey.generate()) }

    private init(_ key: PrivateKey) {
        self.key = key
        self.pem = key.pem
    }

    /// Throws `.malformedKey`, whose text does not reveal the key.
    public init(pem: String) throws(CertificatesError) {
        guard let key = try? PrivateKey(pem: pem), key.curve == .p256 else {
            throw .malformedKey("not a P-256 key in PEM")
        }
        self.init(key)
    }

    /// Loads the key in `directory`, or creates one and stores it with mode 0600 before this returns. Blocks.
    public static func loadOrCreate(in directory: String) throws(CertificatesError) -> NodeKey {
        let path = "\(directory)/\(Self.fileName)"
        do {
            return try NodeKey(pem: try SecretFile.text(path, secret: true))
        } catch .fileMissing {
            let key = NodeKey.generate()
            try SecretFile.makeDirectory(directory)
            try SecretFile.write(Array(key.pem.utf8), to: path)
            return key
        }
    }

    /// Sets the file in `directory` aside if it holds no usable key, so that `loadOrCreate` makes another one. Blocks.
    /// - Returns: what was wrong with it.
    public static func setAsideIfDamaged(in directory: String) throws(CertificatesError) -> CertificatesError? {
        let path: String = "\(directory)/\(Self.fileName)"
        do throws(CertificatesError) {
            // The file has both halves of the key. Only a signature shows that they belong together.
            let request: [UInt8] = try NodeKey(pem: try SecretFile.text(path, secret: true)).certificateRequest(
                name: "test")
            if (try? CertificateRequest(der: request))?.isSigned == true { return nil }
        } catch {
            switch error {
            case .fileMissing: return nil
            case .file, .filePermissions: throw error
            default: break
            }
        }
        try SecretFile.setAside(path)
        return .fileDamaged(path: path, reason: "it holds no usable key")
    }

    /// A PKCS #10 request whose common name is `name`.
    /// - Parameter wishes: where clients reach the node's HTTP API. The signer decides which of them it grants.
    public func certificateRequest(name: String, wishes: ServedNames = .none) throws(CertificatesError) -> [UInt8] {
        try rethrowing({ .signingRefused($0) }) {
            let names = wishes.alternativeNames
            return try CertificateRequest(
                subject: Self.subject(name: name), key: self.key, extensions: names.isEmpty ? [] : [.names(names)]
            ).der
        }
    }

    static func subject(name: String) -> DistinguishedName { DistinguishedName([.commonName(name)]) }
}

/// A node's credentials: its certificate, its key, and the CA certificate for checking others. In the data directory,
/// these are `node.pem`, `node-key.pem` (mode 0600) and `ca.pem`. A replacement of the cluster's key adds `cross-signed.pem`.
public struct NodeCredentials: Sendable {
    public let identity: NodeIdentity
    /// Empty in certificates that versions up to 0.2.0 have signed for client agents.
    public let names: ServedNames
    public let certificateDER: [UInt8]
    public let key: NodeKey
    /// The CA that has signed the certificate.
    public let caDER: [UInt8]
    /// These CAs are trusted, too, while the cluster's key is being replaced.
    public let otherCAsDER: [[UInt8]]
    /// The CA of `caDER`, then those of `otherCAsDER`.
    public let authorities: [AuthorityID]
    /// These certificates lead from `caDER` to the CAs before it, for clients of HTTPS that still have one of those.
    public let crossCertificatesDER: [[UInt8]]
    public let notBefore: UnixSeconds
    /// When other nodes stop accepting this certificate, apart from the tolerated clock difference.
    public let expiry: UnixSeconds
    /// The middle of the validity. Request a new certificate from then on.
    public let renewAt: UnixSeconds

    public static let certificateFileName = "node.pem"
    public static let authorityFileName = "ca.pem"
    public static let crossFileName: String = "cross-signed.pem"

    /// Throws `.malformedKey` when the certificate belongs to another key. Does not check the expiry, because an
    /// expired certificate still names the node.
    public init(
        certificateDER: [UInt8], key: NodeKey, caDER: [UInt8], otherCAsDER: [[UInt8]] = [],
        crossCertificatesDER: [[UInt8]] = []
    ) throws(CertificatesError) {
        let certificate = try CertificateVerifier.parse(certificateDER)
        guard certificate.publicKey == key.key.publicKey else {
            throw .malformedKey("the certificate belongs to another key; join again")
        }
        self.identity = try CertificateVerifier.identity(of: certificate)
        self.names = ServedNames((try? certificate.extensions.alternativeNames()) ?? [])
        self.notBefore = UnixSeconds(certificate.notBefore)
        self.expiry = UnixSeconds(certificate.notAfter)
        let half = (self.expiry.rawValue - self.notBefore.rawValue) / 2
        self.renewAt = self.notBefore.adding(seconds: half)
        self.certificateDER = certificateDER
        self.key = key
        self.caDER = caDER
        // Detect a wrong CA certificate now rather than at the first connection.
        _ = try CertificateVerifier(clusterID: self.identity.clusterID, caDER: caDER)
            .verify(chainDER: [certificateDER], now: self.notBefore)
        let issuer = try CertificateVerifier.parse(caDER)
        let others = try otherCAsDER.map(CertificateVerifier.parse).filter { $0.subject == issuer.subject }
        self.otherCAsDER = others.map(\.der)
        self.authorities = ([issuer] + others).map(AuthorityID.init)
        self.crossCertificatesDER = try crossCertificatesDER.map(CertificateVerifier.parse)
            .drop { $0.publicKey != issuer.publicKey }.map(\.der)
    }

    /// Reads the answer of a server.
    public init(_ answer: PeerSignedCertificate, key: NodeKey) throws(CertificatesError) {
        try self.init(
            certificateDER: Array(answer.certificateDer), key: key, caDER: Array(answer.caDer),
            otherCAsDER: answer.otherCaDer.prefix(1).map { Array($0) },
            crossCertificatesDER: answer.crossDer.prefix(KeyHistory.crossCertificatesMax).map { Array($0) })
    }

    /// Throws if the certificate is not valid by this clock. The clock of its issuer, or this one, is then wrong.
    public func checkDates(at now: UnixSeconds) throws(CertificatesError) {
        if now < self.notBefore { throw .certificateNotYetValid(notBefore: self.notBefore, now: now) }
        if now > self.expiry { throw .certificateExpired(notAfter: self.expiry, now: now) }
    }

    /// True if nodes with this time refuse the certificate for its age.
    public func hasEnded(at now: UnixSeconds) -> Bool {
        self.expiry.adding(seconds: CertificatePolicy().clockSkew) <= now
    }

    /// The number of the cluster's key whose CA has signed the certificate.
    public var keyNumber: UInt32 { self.authorities[0].number }

    /// True if `secret` is a key of this cluster that was replaced before the CAs in `directory` were stored. Reads only `ca.pem`,
    /// so the node's own certificate and key may be damaged. Blocks.
    public static func areNewer(in directory: String, than secret: ClusterSecret) -> Bool {
        let authorities: [Certificate] = (try? Self.readPEM("\(directory)/\(Self.authorityFileName)")) ?? []
        // The first one has signed the node's certificate.
        guard let issuer = authorities.first, issuer.subject == CertificateAuthority.name(ofCluster: secret.clusterID)
        else { return false }
        return AuthorityID(issuer).number > secret.finalNumber
    }

    /// The step grows when a node trusts a new CA, when it gets a certificate of it, and when it forgets the old one.
    public var trustStep: UInt64 { Self.trustStep(issuer: self.keyNumber, trusted: self.authorities.map(\.number)) }

    static func trustStep(issuer: UInt32, trusted: [UInt32]) -> UInt64 {
        UInt64(issuer) + UInt64(trusted.min() ?? issuer) + UInt64(trusted.max() ?? issuer)
    }

    /// False if `other` comes from this CA, or from one that it has replaced. Whoever has a leaked key can write any number
    /// into its CA, so the number alone does not tell.
    public func isSucceeded(by other: NodeCredentials) -> Bool {
        guard other.keyNumber > self.keyNumber, other.authorities[0].pin != self.authorities[0].pin,
            let key = try? CertificateVerifier.parse(other.caDER).publicKey
        else { return false }
        return !self.crossCertificatesDER.contains { (try? CertificateVerifier.parse($0))?.isSigned(by: key) == true }
    }

    /// Checks the certificates of other nodes.
    public func verifier(
        clockSkew: Int64 = CertificatePolicy().clockSkew
    ) throws(CertificatesError) -> CertificateVerifier {
        try CertificateVerifier(
            clusterID: self.identity.clusterID, authorities: [self.caDER] + self.otherCAsDER, clockSkew: clockSkew)
    }

    /// Creates the directory and writes the files. Each is durable when this returns. After a crash in between, `ca.pem`
    /// has the CA of `node.pem`, whether that is the old or the new one. Blocks.
    public func save(in directory: String) throws(CertificatesError) {
        func write(_ certificates: [[UInt8]], _ name: String) throws(CertificatesError) {
            try SecretFile.write(
                Array(certificates.map(Self.pem).joined().utf8), to: "\(directory)/\(name)", mode: 0o644)
        }
        try SecretFile.makeDirectory(directory)
        try SecretFile.write(Array(self.key.pem.utf8), to: "\(directory)/\(NodeKey.fileName)")
        let trusted = [self.caDER] + self.otherCAsDER
        let leaving = ((try? Self.readPEM("\(directory)/\(Self.authorityFileName)")) ?? [])
            .filter { !self.authorities.contains(AuthorityID($0)) }
        try write(trusted + leaving.map(\.der), Self.authorityFileName)
        if !self.crossCertificatesDER.isEmpty { try write(self.crossCertificatesDER, Self.crossFileName) }
        try write([self.certificateDER], Self.certificateFileName)
        if !leaving.isEmpty { try write(trusted, Self.authorityFileName) }
    }

    /// Nil when there is no `node.pem`, because this node has not joined yet. Blocks.
    public static func load(from directory: String) throws(CertificatesError) -> NodeCredentials? {
        let certificate: Certificate
        do {
            certificate = try Self.readPEM("\(directory)/\(Self.certificateFileName)")[0]
        } catch .fileMissing {
            return nil
        }
        let keyText = try SecretFile.text("\(directory)/\(NodeKey.fileName)", secret: true)
        var trusted = try Self.readPEM("\(directory)/\(Self.authorityFileName)")
        let issuer = trusted.remove(at: trusted.firstIndex { certificate.isSigned(by: $0.publicKey) } ?? 0)
        var cross: [Certificate] = []
        if AuthorityID(issuer).number > 1 { cross = (try? Self.readPEM("\(directory)/\(Self.crossFileName)")) ?? [] }
        return try NodeCredentials(
            certificateDER: certificate.der, key: try NodeKey(pem: keyText), caDER: issuer.der,
            otherCAsDER: trusted.map(\.der), crossCertificatesDER: cross.map(\.der))
    }

    /// Like `load`, for a node that can get another certificate. Damage is no error then. Blocks.
    /// - Returns: the credentials, or why there are none. Neither for a node that has never had any.
    public static func loadUnlessDamaged(
        from directory: String
    ) throws(CertificatesError) -> (credentials: NodeCredentials?, damage: String?) {
        let files: String =
            "\(Self.certificateFileName), \(NodeKey.fileName) or \(Self.authorityFileName) in \(directory)"
        do throws(CertificatesError) {
            if let credentials = try Self.load(from: directory) { return (credentials, nil) }
        } catch {
            switch error {
            case .file, .filePermissions: throw error
            default: return (nil, "\(files) is damaged (\(error))")
            }
        }
        do throws(CertificatesError) {
            _ = try SecretFile.read("\(directory)/\(Self.authorityFileName)", secret: false)
        } catch {
            if case .fileMissing = error { return (nil, nil) }
        }
        return (nil, "\(directory)/\(Self.certificateFileName) is missing")
    }

    /// The certificates of the trusted CAs, which are no secret.
    public var authorityPEM: String { ([self.caDER] + self.otherCAsDER).map(Self.pem).joined() }

    static func pem(_ der: [UInt8]) -> String {
        PEM(label: Certificate.pemLabel, bytes: der).text + "\n"
    }

    /// Returns at least one certificate.
    private static func readPEM(_ path: String) throws(CertificatesError) -> [Certificate] {
        let text = try SecretFile.text(path, secret: false)
        guard let blocks = try? PEM.all(in: text), !blocks.isEmpty else {
            throw .fileDamaged(path: path, reason: "not a certificate in PEM")
        }
        return try blocks.map(\.bytes).map(CertificateVerifier.parse)
    }
}

extension NodeCredentials: CustomStringConvertible {
    public var description: String { "\(self.identity), valid until \(self.expiry)" }
}
