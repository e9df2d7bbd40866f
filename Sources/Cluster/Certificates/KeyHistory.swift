import Cryptography

/// The steps in which a cluster's key is replaced, in order. A server takes the next one only when all have taken this one.
public enum KeyStep: UInt8, Sendable, CaseIterable {
    /// Like `sharing`, but the leader waits for the operator.
    case prepared = 1
    /// Servers have the new key, trust both CAs, and open what either key has sealed.
    case sharing
    /// Client agents get certificates of the new CA. Servers still show those of the old one, which every agent trusts.
    case issuing
    /// The new key is the one in use: for the servers' certificates, for join tokens and for sealing. The old CA is still trusted.
    case switching
}

/// What a `cluster.key` has beside the secret in use.
struct KeyHistory: Sendable, Equatable {
    /// The remains of a replaced secret. They open old backups, and prove nothing.
    struct FormerKey: Sendable, Equatable {
        var number: UInt32
        var sealingKey: SecretBytes
    }

    struct Replacement: Sendable, Equatable {
        var step: KeyStep
        /// The creation time of the secret that is not in use: the new one before `switching`, and then the old one.
        var createdAt: UnixSeconds
        var secret: SecretBytes
    }

    /// The former keys, newest first.
    var formerKeys: [FormerKey] = []
    /// The CA in use as the one before it has signed it, then that one, and so on. In DER.
    var crossCertificates: [[UInt8]] = []
    var replacement: Replacement?

    /// This many former keys fit into a server's join token.
    static let formerKeysMax = 64
    static let crossCertificatesMax = 8

    init() {}

    var bytes: [UInt8] {
        var bytes = [UInt8(self.formerKeys.count)]
        for key in self.formerKeys {
            bytes += Array(bigEndianBytes(Int64(key.number)).suffix(4)) + key.sealingKey.bytes
        }
        bytes.append(UInt8(self.crossCertificates.count))
        for der in self.crossCertificates { bytes += Array(bigEndianBytes(Int64(der.count)).suffix(2)) + der }
        guard let replacement else { return bytes + [0] }
        bytes.append(replacement.step.rawValue)
        return bytes + bigEndianBytes(replacement.createdAt.rawValue) + replacement.secret.bytes
    }

    /// Nil for other bytes than those of `bytes`.
    init?(_ reader: inout ByteReader) {
        guard let keys = reader.readNumber(1), keys <= Self.formerKeysMax else { return nil }
        for _ in 0..<keys {
            guard let number = reader.readNumber(4), let key = reader.read(32) else { return nil }
            self.formerKeys.append(FormerKey(number: UInt32(number), sealingKey: SecretBytes(key)))
        }
        guard let certificates = reader.readNumber(1), certificates <= Self.crossCertificatesMax else { return nil }
        for _ in 0..<certificates {
            guard let count = reader.readNumber(2), let der = reader.read(count) else { return nil }
            self.crossCertificates.append(der)
        }
        guard let step = reader.readNumber(1) else { return nil }
        if step == 0 { return }
        guard let step = KeyStep(rawValue: UInt8(step)), let created = reader.readInt64(),
            let secret = reader.read(ClusterSecret.secretLength)
        else { return nil }
        self.replacement = Replacement(step: step, createdAt: UnixSeconds(created), secret: SecretBytes(secret))
    }
}

extension ByteReader {
    /// Big-endian, of at most 4 bytes.
    fileprivate mutating func readNumber(_ count: Int) -> Int? { self.read(count)?.reduce(0) { $0 << 8 | Int($1) } }
}
