import Cryptography
import Units

/// A node's P-256 key. It is created once for each data directory and stays the same when the certificate is renewed. A
/// renewal thus replaces a single file, and a crash can't leave a certificate without its key.
public struct NodeKey: Sendable {
    let key: PrivateKey
    /// In PKCS #8. Secret.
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
/// these are `node.pem`, `node-key.pem` (mode 0600) and `ca.pem`.
public struct NodeCredentials: Sendable {
    public let identity: NodeIdentity
    /// Empty in certificates that versions up to 0.2.0 have signed for client agents.
    public let names: ServedNames
    public let certificateDER: [UInt8]
    public let key: NodeKey
    public let caDER: [UInt8]
    public let notBefore: UnixSeconds
    /// When other nodes stop accepting this certificate, apart from the tolerated clock difference.
    public let expiry: UnixSeconds
    /// The middle of the validity. Request a new certificate from then on.
    public let renewAt: UnixSeconds

    public static let certificateFileName = "node.pem"
    public static let authorityFileName = "ca.pem"

    /// Throws `.malformedKey` when the certificate belongs to another key. Does not check the expiry, because an
    /// expired certificate still names the node.
    public init(certificateDER: [UInt8], key: NodeKey, caDER: [UInt8]) throws(CertificatesError) {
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
        _ = try self.verifier().verify(chainDER: [certificateDER], now: self.notBefore)
    }

    /// Checks the certificates of other nodes.
    public func verifier(
        clockSkew: Int64 = CertificatePolicy().clockSkew
    ) throws(CertificatesError) -> CertificateVerifier {
        try CertificateVerifier(clusterID: self.identity.clusterID, caDER: self.caDER, clockSkew: clockSkew)
    }

    /// Creates the directory and writes the three files, `node.pem` last. Each is durable when this returns. Blocks.
    public func save(in directory: String) throws(CertificatesError) {
        try SecretFile.makeDirectory(directory)
        try SecretFile.write(Array(self.key.pem.utf8), to: "\(directory)/\(NodeKey.fileName)")
        try SecretFile.write(Array(self.authorityPEM.utf8), to: "\(directory)/\(Self.authorityFileName)", mode: 0o644)
        let certificate = Self.pem(self.certificateDER)
        try SecretFile.write(Array(certificate.utf8), to: "\(directory)/\(Self.certificateFileName)", mode: 0o644)
    }

    /// Nil when there is no `node.pem`, because this node has not joined yet. Blocks.
    public static func load(from directory: String) throws(CertificatesError) -> NodeCredentials? {
        let certificate: [UInt8]
        do {
            certificate = try Self.readPEM("\(directory)/\(Self.certificateFileName)")
        } catch .fileMissing {
            return nil
        }
        let keyText = try SecretFile.text("\(directory)/\(NodeKey.fileName)", secret: true)
        return try NodeCredentials(
            certificateDER: certificate, key: try NodeKey(pem: keyText),
            caDER: try Self.readPEM("\(directory)/\(Self.authorityFileName)"))
    }

    /// The CA's certificate, which is no secret.
    public var authorityPEM: String { Self.pem(self.caDER) }

    static func pem(_ der: [UInt8]) -> String {
        PEM(label: Certificate.pemLabel, bytes: der).text + "\n"
    }

    private static func readPEM(_ path: String) throws(CertificatesError) -> [UInt8] {
        let text = try SecretFile.text(path, secret: false)
        do {
            return try PEM(text).bytes
        } catch {
            throw .fileDamaged(path: path, reason: "not a certificate in PEM")
        }
    }
}

extension NodeCredentials: CustomStringConvertible {
    public var description: String { "\(self.identity), valid until \(self.expiry)" }
}
