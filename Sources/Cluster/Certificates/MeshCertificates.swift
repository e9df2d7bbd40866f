/// A root certificate that the services of the mesh trust.
public struct MeshRoot: Sendable, Equatable, Codable {
    /// The SHA-1 of the certificate in DER, as pairs of hexadecimal digits with colons. Consul uses the same id.
    public var id: String
    public var name: String
    /// The lowest 64 bits of the serial number, because the API shows it as a number.
    public var serialNumber: UInt64
    /// The key identifier of the certificate that signs leaves under this root, in the format of `id`.
    public var signingKeyID: String
    /// The self-signed certificate, in PEM.
    public var certificate: String
    /// The certificates between a leaf and this root, and the cross certificates to earlier roots, in PEM. The chain of
    /// a leaf contains them already.
    public var intermediates: [String]
    public var notBefore: UnixSeconds
    public var notAfter: UnixSeconds
    /// True for exactly one root: new leaves are signed under it.
    public var isActive: Bool
    /// `ec` or `rsa`. Only a root provided by an operator can be RSA.
    public var keyType: String
    public var keyBits: Int
    /// The log index at which this certificate became a root.
    public var createIndex: UInt64
    public var modifyIndex: UInt64

    public init(
        id: String, name: String, serialNumber: UInt64, signingKeyID: String, certificate: String,
        intermediates: [String] = [], notBefore: UnixSeconds, notAfter: UnixSeconds, isActive: Bool,
        keyType: String = "ec", keyBits: Int = 256, createIndex: UInt64 = 0, modifyIndex: UInt64 = 0
    ) {
        self.id = id
        self.name = name
        self.serialNumber = serialNumber
        self.signingKeyID = signingKeyID
        self.certificate = certificate
        self.intermediates = intermediates
        self.notBefore = notBefore
        self.notAfter = notAfter
        self.isActive = isActive
        self.keyType = keyType
        self.keyBits = keyBits
        self.createIndex = createIndex
        self.modifyIndex = modifyIndex
    }
}

/// All roots that are trusted at the same time.
public struct MeshRoots: Sendable, Equatable, Codable {
    /// `<cluster uuid>.consul`
    public var trustDomain: String
    /// The `id` of the active root.
    public var activeID: String
    /// The active root first. A service must trust all of them, because leaves under two roots exist during a rotation.
    public var roots: [MeshRoot]
    /// The index rises with each change.
    public var index: UInt64

    public init(trustDomain: String, activeID: String, roots: [MeshRoot], index: UInt64) {
        self.trustDomain = trustDomain
        self.activeID = activeID
        self.roots = roots
        self.index = index
    }

    public var active: MeshRoot? { self.roots.first { $0.id == self.activeID } }

    /// All root certificates in PEM, as TLS libraries expect them for a trust store.
    public var bundle: String { self.roots.map(\.certificate).joined() }
}

/// The certificate of one service, with its private key.
public struct MeshLeaf: Sendable, Codable {
    public var service: String
    /// `spiffe://<trust domain>/ns/default/dc/<datacenter>/svc/<service>`
    public var identity: String
    /// The leaf, then the intermediates that lead to every root in use, in PEM. The chain does not contain a root.
    public var certificateChain: String
    /// The private key, in PEM. It is secret: it was created on this machine and is given only to the service's own
    /// proxy.
    public var privateKey: String
    /// The serial number, in the format of `MeshRoot.id`.
    public var serial: String
    public var notBefore: UnixSeconds
    public var notAfter: UnixSeconds
    /// The index rises with each new certificate of the service, even after a restart of the agent.
    public var index: UInt64

    public init(
        service: String, identity: String, certificateChain: String, privateKey: String, serial: String,
        notBefore: UnixSeconds, notAfter: UnixSeconds, index: UInt64
    ) {
        self.service = service
        self.identity = identity
        self.certificateChain = certificateChain
        self.privateKey = privateKey
        self.serial = serial
        self.notBefore = notBefore
        self.notAfter = notAfter
        self.index = index
    }
}

extension MeshLeaf: CustomStringConvertible, CustomDebugStringConvertible, CustomReflectable {
    public var description: String { "\(self.identity) (\(self.serial)), valid until \(self.notAfter)" }
    public var debugDescription: String { self.description }
    /// Hides the key from `dump`.
    public var customMirror: Mirror { Mirror(self, children: ["certificate": self.description]) }
}
