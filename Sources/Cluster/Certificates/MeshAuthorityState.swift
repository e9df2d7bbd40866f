import FoundationEssentials
import Units

/// The mesh's CA as the cluster stores it: one document that is always replaced as a whole. The cluster's key encrypts
/// the private keys in it, so logs, snapshots and backups contain only ciphertext.
public struct MeshAuthorityState: Sendable, Equatable, Codable {
    public static let kind = "connect-ca"
    public static let name = "state"
    /// At a secondary datacenter, the document with the `sharedPart` of the primary's state.
    public static let primaryName: String = "primary"

    /// `<cluster uuid>.consul`
    public var trustDomain: String
    public var settings: MeshAuthoritySettings
    /// The operator's keys and certificates. All fields are "" when the CA created everything itself.
    var given = Given()
    /// The roots, newest first. New leaves are signed under the first root.
    var roots: [Root]
    var signer: Signer
    /// The API's `Config` as the operator has written it, in JSON. It is sealed, because it may contain secrets. Nil until
    /// somebody sets it, and after a server of an older version has changed the document.
    var sealedConfig: Data?
    /// This flag is only set if no request has brought the secrets of `sealedConfig`, so no answer may show them.
    public internal(set) var hidesSecrets: Bool?

    /// Whether Vault has the key of the active root.
    public var isInVault: Bool { self.signer.renewAt != nil }
    /// When half of the life of an intermediate from Vault is over. Nil for the built-in CA.
    public var vaultRenewal: UnixSeconds? { self.signer.renewAt.map { UnixSeconds($0) } }
    /// Whether the roots are those of a primary datacenter.
    public var isDelegated: Bool { self.signer.renewAtPrimary != nil }
    /// Whether an operator has chosen anything, in the API or by keys and certificates in the files.
    public var isChosen: Bool { self.sealedConfig != nil || self.given != Given() }

    struct Given: Sendable, Equatable, Codable {
        /// The hash of the public key that belongs to the given private key.
        var keyHash = ""
        var rootCertificate = ""
        var intermediateCertificate = ""
    }

    struct Root: Sendable, Equatable, Codable {
        /// The root's certificate, in PEM.
        var certificate: String
        /// Nil when the cluster does not have the key, and after another root has replaced this one.
        var sealedKey: Data?
        /// This root's key in a certificate signed by the previous root, in PEM. It leads services that only know the
        /// previous root to this one. "" when there is no previous root or it could not sign.
        var crossCertificate = ""
        /// No leaf under this root is valid after this time, so the root can be removed. Nil for the active root,
        /// and for a replaced one that is not valid yet.
        var keptUntil: Int64?
        /// The longest life of any leaf that was issued under this root, in seconds.
        var longestLeaf: Int64
        /// 0 until the next change of the document, because the index is not known earlier.
        var createIndex: UInt64 = 0
        /// The secondary datacenters that have said that they sign under a newer root.
        var leftBy: [String]?
    }

    struct Signer: Sendable, Equatable, Codable {
        /// The certificate that signs leaves, then the certificates between it and the root, in PEM.
        var certificates: [String]
        var sealedKey: Data
        /// The time of renewal. It is only set if Vault has signed the certificate.
        var renewAt: Int64?
        /// The time at which a secondary datacenter asks for the next certificate.
        var renewAtPrimary: Int64?
    }

    /// The body of the document. Equal states give equal text.
    public var json: [UInt8] { Self.sorted(self) }

    static func sorted(_ value: some Encodable) -> [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        let data: Data? = try? encoder.encode(value)
        // Only a number that is not finite can't be encoded, and there is none. Empty bytes would erase the CA.
        invariant(data != nil, "a \(type(of: value)) can't be encoded")
        return [UInt8](data ?? Data())
    }

    public init(json: [UInt8]) throws(CertificatesError) {
        do {
            self = try JSONDecoder().decode(Self.self, from: Data(json))
        } catch {
            throw .malformedCertificate("the stored CA of the mesh can't be read")
        }
        guard !self.roots.isEmpty, !self.signer.certificates.isEmpty else {
            throw .malformedCertificate("the stored CA of the mesh has no root certificate")
        }
    }

    init(
        trustDomain: String, settings: MeshAuthoritySettings, given: Given, root: Root, signer: Signer
    ) {
        self.trustDomain = trustDomain
        self.settings = settings
        self.given = given
        self.roots = [root]
        self.signer = signer
    }

    /// The operator's material, with a word in place of the private key.
    public var shownMaterial: MeshAuthorityMaterial {
        MeshAuthorityMaterial(
            privateKey: self.given.keyHash.isEmpty ? "" : MeshAuthorityMaterial.hiddenKey,
            rootCertificate: self.given.rootCertificate, intermediateCertificate: self.given.intermediateCertificate)
    }

    /// The certificates that follow a leaf: first the way up to the active root, then a cross certificate to each earlier root.
    var path: [String] {
        var path = self.signer.certificates
        for root in self.roots {
            if root.crossCertificate.isEmpty { break }
            path.append(root.crossCertificate)
        }
        return path
    }

    /// - Parameter index: the modify index of the document.
    public func roots(at index: UInt64) throws(CertificatesError) -> MeshRoots {
        let signer = try MeshCertificate(pem: self.signer.certificates[0])
        var roots: [MeshRoot] = []
        for (position, root) in self.roots.enumerated() {
            let certificate = try MeshCertificate(pem: root.certificate)
            let isActive = position == 0
            roots.append(
                MeshRoot(
                    id: certificate.id, name: certificate.name, serialNumber: certificate.shortSerial,
                    signingKeyID: isActive ? signer.keyID : certificate.keyID, certificate: root.certificate,
                    intermediates: isActive ? self.path : [], notBefore: certificate.notBefore,
                    notAfter: certificate.notAfter, isActive: isActive, keyType: certificate.keyType,
                    keyBits: certificate.keyBits, createIndex: root.createIndex == 0 ? index : root.createIndex,
                    modifyIndex: index))
        }
        return MeshRoots(trustDomain: self.trustDomain, activeID: roots[0].id, roots: roots, index: index)
    }
}
