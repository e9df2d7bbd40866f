import Cryptography
import Units

/// A certificate of the mesh's CA for an agent's HTTPS and gRPC ports, like that of Consul's `auto_encrypt`.
public struct ListenerCertificate: Sendable, Equatable, Codable {
    public let leaf: MeshSignedLeaf
    /// The private key, in PEM.
    @EncodedSecret public var key: Secret
    /// The host names and addresses that were requested.
    public let names: [String]

    public static let fileName: String = "listener-certificate.json"

    public init(leaf: MeshSignedLeaf, key: MeshKey, names: [String]) {
        self.leaf = leaf
        self.names = names
        self.key = Secret(key.pem)
    }

    /// True after half of its life, and if the root or the names have changed.
    public func needsRenewal(rootID: String?, names: [String], at now: UnixSeconds) -> Bool {
        now.adding(seconds: self.leaf.life / 2) >= self.leaf.notAfter || self.leaf.rootID != rootID ?? self.leaf.rootID
            || self.names != names
    }

    /// This call blocks.
    public static func load(from directory: String) throws(CertificatesError) -> ListenerCertificate {
        let path: String = "\(directory)/\(self.fileName)"
        guard let found = MeshWire.decode(Self.self, try SecretFile.read(path, secret: true)),
            try MeshCertificate(pem: found.leaf.certificateChain).certificate.publicKey
                == NodeKey(pem: found.key.exposed).key.publicKey
        else { throw .malformedCertificate("\(path) is damaged") }
        return found
    }

    /// This call blocks.
    public func save(in directory: String) throws(CertificatesError) {
        try SecretFile.write(MeshWire.encode(self), to: "\(directory)/\(Self.fileName)")
    }
}
