/// HMAC with SHA-256 (RFC 2104).
public enum HMAC {
    private static let blockBytes = 64

    /// 32 bytes.
    public static func code(for message: [UInt8], key: SecretBytes) -> [UInt8] {
        Self.digest(of: message, key: key).bytes
    }

    /// Takes the same time for wrong and correct codes.
    public static func isValid(_ code: [UInt8], for message: [UInt8], key: SecretBytes) -> Bool {
        Self.digest(of: message, key: key).withUnsafeBytes { right in code.withUnsafeBytes { areEqual(right, $0) } }
    }

    private static func digest(of message: [UInt8], key: SecretBytes) -> SHA256.Digest {
        var block = key.count > Self.blockBytes ? key.withUnsafeBytes { SHA256.hash($0) }.bytes : key.bytes
        block += [UInt8](repeating: 0, count: Self.blockBytes - block.count)
        var inner = SHA256()
        inner.update(block.map { $0 ^ 0x36 })
        inner.update(message)
        var outer = SHA256()
        outer.update(block.map { $0 ^ 0x5C })
        inner.finalize().withUnsafeBytes { outer.update($0) }
        return outer.finalize()
    }
}

/// HKDF with SHA-256 (RFC 5869): derives keys from a secret that is random but not uniformly distributed.
public enum HKDF {
    /// - Parameter count: the number of bytes, at most 8160.
    public static func derive(
        from secret: SecretBytes, salt: [UInt8] = [], info: [UInt8], count: Int = 32
    ) -> SecretBytes {
        // Without a salt, HKDF uses 32 zero bytes. HMAC pads an empty key to the same value.
        let key = SecretBytes(HMAC.code(for: secret.bytes, key: SecretBytes(salt)))
        var output: [UInt8] = []
        var last: [UInt8] = []
        for number in UInt8(1) ... .max where output.count < count {
            last = HMAC.code(for: last + info + [number], key: key)
            output += last
        }
        return SecretBytes(Array(output.prefix(count)))
    }
}
