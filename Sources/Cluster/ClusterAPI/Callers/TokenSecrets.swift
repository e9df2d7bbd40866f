import AccessPolicy
import Certificates
import Cryptography
import Registry
import Units

/// Protects the secrets of tokens with the cluster's key, which every server has. The replicated state contains only
/// sealed secrets, and keyed hashes to find them by.
public struct TokenSecrets: Sendable {
    private let sealer: Sealer

    public init(_ sealer: Sealer) { self.sealer = sealer }

    /// Uses a given key, for the simulator, whose runs must be repeatable.
    public init(key: [UInt8]) { self.sealer = Sealer(key: SecretBytes(key)) }

    private static let hashContext = "acl-token"

    /// The name under which a new token with this secret is stored.
    public func hash(_ secret: String) -> String { self.sealer.keyedHash(of: secret, context: Self.hashContext) }

    /// The name under which a state has the token with this secret, or else `hash(_:)`. They differ until the token is
    /// sealed again after a new key of the cluster, or after the restore of an older backup.
    public func hash(_ secret: String, in registry: Registry) -> String {
        func isStored(_ hash: String) -> Bool { registry.document(AccessToken.kind, hash).value != nil }
        let hash = self.hash(secret)
        if isStored(hash) { return hash }
        return self.sealer.otherKeyedHashes(of: secret, context: Self.hashContext).first(where: isStored) ?? hash
    }

    public func seal(_ secret: String, accessor: String) throws(ClusterError) -> String {
        try self.seal(secret, "the token's secret", context: Self.context(accessor))
    }

    public func open(_ sealed: String, accessor: String) throws(ClusterError) -> String {
        try self.open(sealed, "the secret of token \(accessor)", context: Self.context(accessor))
    }

    /// The private key of an `inline-certificate`.
    public func sealKey(_ key: String, ofCertificate name: String) throws(ClusterError) -> String {
        try self.seal(key, "the key of certificate \(name)", context: "inline-certificate/\(name)")
    }

    public func openKey(_ sealed: String, ofCertificate name: String) throws(ClusterError) -> String {
        try self.open(sealed, "the key of certificate \(name)", context: "inline-certificate/\(name)")
    }

    /// - Parameters:
    ///   - what: the secret's name in errors.
    ///   - context: what the secret belongs to. It can be opened only with the same context.
    public func seal(_ secret: String, _ what: String, context: String) throws(ClusterError) -> String {
        do throws(CertificatesError) {
            return Hex.encode(try self.sealer.seal(Array(secret.utf8), context: context))
        } catch {
            throw .refused(.failed, "\(what) can't be sealed: \(error)")
        }
    }

    public func open(_ sealed: String, _ what: String, context: String) throws(ClusterError) -> String {
        guard let bytes = Hex.decode(sealed) else {
            throw .refused(.failed, "\(what) is damaged in the stored state")
        }
        do throws(CertificatesError) {
            return String(decoding: try self.sealer.open(bytes, context: context), as: UTF8.self)
        } catch {
            throw .refused(
                .failed, "\(what) can't be read, because it was sealed by another cluster")
        }
    }

    private static func context(_ accessor: String) -> String { "acl-token/\(accessor)" }
}
