import Cryptography
import Synchronization

/// Encrypts secrets with AES-256-GCM. The cluster's key protects secrets in the log, in snapshots and in debug output.
/// A node's key protects secrets on the node's own disk.
///
/// Format: a version byte (1), a nonce of 12 bytes, the ciphertext, a tag of 16 bytes. Nonces are random, so at most
/// 2^32 values may be sealed with one key (NIST SP 800-38D §8.3).
///
/// It seals with the key in use, and also opens with the other keys of a `cluster.key`.
public final class Sealer: Sendable {
    private struct Key {
        let sealing: SecretBytes
        let hashing: SecretBytes

        init(_ key: SecretBytes) {
            self.sealing = key
            self.hashing = HKDF.derive(from: key, info: Array("serai keyed hash".utf8))
        }

        func hash(_ text: String, _ context: String) -> String {
            Hex.encode(HMAC.code(for: Array("\(context)\n\(text)".utf8), key: self.hashing))
        }
    }

    private struct Keys {
        var inUse: Key
        /// The second key of a replacement, then the former ones.
        var others: [Key] = []
        /// The time until which other servers may have used the first of `others`.
        var changingUntil = UnixSeconds(.min)

        init(_ key: SecretBytes) { self.inUse = Key(key) }

        init(_ secret: ClusterSecret) {
            self.init(secret.sealingKey)
            let second = secret.other.map { [$0.sealingKey] } ?? []
            self.others = (second + secret.history.formerKeys.map(\.sealingKey)).map(Key.init)
            if secret.step != nil { self.changingUntil = UnixSeconds(.max) }
        }
    }

    private let keys: Mutex<Keys>
    private static let version: UInt8 = 1

    public init(_ secret: ClusterSecret) { self.keys = Mutex(Keys(secret)) }

    public init(key: SecretBytes) { self.keys = Mutex(Keys(key)) }

    /// Encrypts data on the node's own disk. The file alone is useless to a thief.
    public convenience init(_ nodeKey: NodeKey) {
        self.init(
            key: HKDF.derive(from: SecretBytes(Array(nodeKey.pem.utf8)), info: Array("serai node sealing".utf8)))
    }

    /// Uses the keys of this secret from now on.
    public func use(_ secret: ClusterSecret, now: UnixSeconds = .now()) {
        var next = Keys(secret)
        self.keys.withLock { keys in
            next.changingUntil = max(next.changingUntil, min(keys.changingUntil, now))
            keys = next
        }
    }

    /// `context` says what the value is, for example `"acl-token/<id>"`. A value that was sealed for one context can't
    /// be opened in another.
    public func seal(_ bytes: [UInt8], context: String) throws(CertificatesError) -> [UInt8] {
        let key = self.keys.withLock { $0.inUse.sealing }
        return try rethrowing({ .sealBroken($0) }) {
            [Self.version] + (try SealedBox.seal(bytes, key: key, place: Self.authenticated(context)))
        }
    }

    /// Throws `.sealBroken` for a wrong key or context, and for a changed or truncated value.
    public func open(_ sealed: [UInt8], context: String) throws(CertificatesError) -> [UInt8] {
        guard sealed.first == Self.version else { throw .sealBroken("unknown format") }
        guard sealed.count >= 1 + SealedBox.overhead else { throw .sealBroken("too short") }
        for key in self.keys.withLock({ [$0.inUse] + $0.others }) {
            let place = Self.authenticated(context)
            if let bytes = try? SealedBox.open(sealed.dropFirst(), key: key.sealing, place: place) { return bytes }
        }
        throw .sealBroken("wrong cluster key or context, or changed bytes")
    }

    /// A sealer with only the key that is in use now. What it can't open is under another key.
    public var withoutOtherKeys: Sealer { Sealer(key: self.keys.withLock { $0.inUse.sealing }) }

    /// A hash that only holders of the key can compute: 64 hexadecimal digits. `context` separates the kinds of values.
    public func keyedHash(of text: String, context: String) -> String {
        self.keys.withLock { $0.inUse }.hash(text, context)
    }

    /// The hashes that the other keys give. Use them only to find what is stored: a thief may have these keys.
    public func otherKeyedHashes(of text: String, context: String) -> [String] {
        self.keys.withLock { $0.others }.map { $0.hash(text, context) }
    }

    /// The hash that a server may have made since `time` with another key. Nil if no replacement was under way since.
    public func recentKeyedHash(of text: String, context: String, since time: UnixSeconds) -> String? {
        self.keys.withLock { $0.changingUntil >= time ? $0.others.first : nil }?.hash(text, context)
    }

    private static func authenticated(_ context: String) -> [UInt8] { [Self.version] + Array(context.utf8) }
}
