import Cryptography
import Units

/// Names the public key of a node. Names and ids are no secrets, so only this tells a node from another machine.
public struct KeyHash: Sendable, Hashable {
    /// The SHA-256 of the key's SubjectPublicKeyInfo.
    public let bytes: [UInt8]

    public static let byteCount: Int = 32

    init(_ key: PublicKey) { self.bytes = publicKeyHash(key) }

    public init(hashing bytes: [UInt8]) { self.bytes = SHA256.hash(bytes).bytes }

    /// Nil if the PKCS #10 request is malformed. Its signature is not checked.
    public init?(inRequest der: [UInt8]) {
        guard let request = try? CertificateRequest(der: der) else { return nil }
        self.init(request.publicKey)
    }

    /// The id of an agent that joins with a JWT and this key.
    public var nodeID: NodeID { NodeID(random: self.bytes.prefix(8).reduce(UInt64(0)) { $0 << 8 | UInt64($1) }) }
}

extension NodeKey {
    public var hash: KeyHash { KeyHash(self.key.publicKey) }
    public var nodeID: NodeID { self.hash.nodeID }
}
