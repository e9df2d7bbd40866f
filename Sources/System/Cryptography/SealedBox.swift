internal import COpenSSL

/// AES-256-GCM (NIST SP 800-38D). A box consists of a nonce of 12 bytes, the ciphertext, and a tag of 16 bytes.
public enum SealedBox {
    private static let nonceBytes = 12
    private static let tagBytes = 16
    public static let keyBytes = 32
    /// The number of bytes that a box adds to its content.
    public static let overhead = Self.nonceBytes + Self.tagBytes

    /// Encrypts bytes with a random nonce. At most 2^32 boxes may be made with one key (§8.3).
    /// - Parameter place: authenticated data that is not part of the box. The same value is needed to open the box.
    /// - Parameter acceptsShortKey: true for a protocol of others, whose keys may have 16 or 24 bytes.
    public static func seal(
        _ bytes: [UInt8], key: SecretBytes, place: [UInt8], acceptsShortKey: Bool = false
    ) throws(CryptographyError) -> [UInt8] {
        var generator = SystemRandomNumberGenerator()
        let nonce = (0..<Self.nonceBytes).map { _ in UInt8.random(in: .min ... .max, using: &generator) }
        return try Self.seal(bytes, key: key, place: place, nonce: nonce, acceptsShortKey: acceptsShortKey)
    }

    static func seal(
        _ bytes: [UInt8], key: SecretBytes, place: [UInt8], nonce: [UInt8], acceptsShortKey: Bool = false
    ) throws(CryptographyError) -> [UInt8] {
        let cipher = try Cipher(key: key, nonce: nonce, encrypts: true, acceptsShortKey: acceptsShortKey)
        try cipher.authenticate(place)
        let sealed = try cipher.process(bytes[...])
        guard cipher.finish() else { throw .openSSL("EVP_CipherFinal_ex") }
        var tag = [UInt8](repeating: 0, count: Self.tagBytes)
        guard cipher.control(EVP_CTRL_AEAD_GET_TAG, &tag) else { throw .openSSL("EVP_CTRL_AEAD_GET_TAG") }
        return nonce + sealed + tag
    }

    /// Throws `.notAuthentic` for a wrong key or place, and for a changed or truncated box.
    public static func open(
        _ box: ArraySlice<UInt8>, key: SecretBytes, place: [UInt8], acceptsShortKey: Bool = false
    ) throws(CryptographyError) -> [UInt8] {
        guard box.count >= Self.overhead else { throw .notAuthentic }
        let cipher = try Cipher(
            key: key, nonce: Array(box.prefix(Self.nonceBytes)), encrypts: false, acceptsShortKey: acceptsShortKey)
        try cipher.authenticate(place)
        let opened = try cipher.process(box.dropFirst(Self.nonceBytes).dropLast(Self.tagBytes))
        var tag = Array(box.suffix(Self.tagBytes))
        guard cipher.control(EVP_CTRL_AEAD_SET_TAG, &tag) else { throw .openSSL("EVP_CTRL_AEAD_SET_TAG") }
        guard cipher.finish() else {
            ERR_clear_error()
            throw .notAuthentic
        }
        return opened
    }
}

/// A single use of the cipher.
private final class Cipher {
    private let context: OpaquePointer

    init(key: SecretBytes, nonce: [UInt8], encrypts: Bool, acceptsShortKey: Bool) throws(CryptographyError) {
        let shorter: Bool = acceptsShortKey && (key.count == 16 || key.count == 24)
        guard key.count == SealedBox.keyBytes || shorter else {
            throw .malformed("the key must have \(SealedBox.keyBytes) bytes")
        }
        Library.start()
        guard let context = EVP_CIPHER_CTX_new() else { throw .openSSL("EVP_CIPHER_CTX_new") }
        self.context = context
        // GCM uses a nonce of 12 bytes by default.
        let kind = key.count == 16 ? EVP_aes_128_gcm() : key.count == 24 ? EVP_aes_192_gcm() : EVP_aes_256_gcm()
        let isReady = key.withUnsafeBytes {
            EVP_CipherInit_ex(
                context, kind, nil, $0.baseAddress?.assumingMemoryBound(to: UInt8.self), nonce,
                encrypts ? 1 : 0)
        }
        guard isReady == 1 else { throw .openSSL("EVP_CipherInit_ex") }
    }

    deinit { EVP_CIPHER_CTX_free(self.context) }

    func authenticate(_ bytes: [UInt8]) throws(CryptographyError) {
        var count: Int32 = 0
        guard let size = Int32(exactly: bytes.count) else { throw .malformed("too large for one box") }
        guard size == 0 || EVP_CipherUpdate(self.context, nil, &count, bytes, size) == 1 else {
            throw .openSSL("EVP_CipherUpdate")
        }
    }

    func process(_ bytes: ArraySlice<UInt8>) throws(CryptographyError) -> [UInt8] {
        guard let size = Int32(exactly: bytes.count) else { throw .malformed("too large for one box") }
        if size == 0 { return [] }
        var output = [UInt8](repeating: 0, count: bytes.count)
        var count: Int32 = 0
        let isDone = bytes.withUnsafeBufferPointer {
            EVP_CipherUpdate(self.context, &output, &count, $0.baseAddress, size)
        }
        guard isDone == 1, count == size else { throw .openSSL("EVP_CipherUpdate") }
        return output
    }

    func control(_ command: Int32, _ tag: inout [UInt8]) -> Bool {
        EVP_CIPHER_CTX_ctrl(self.context, command, Int32(tag.count), &tag) == 1
    }

    /// Returns false when the tag is wrong.
    func finish() -> Bool {
        // GCM buffers no data, so nothing is written here. The function still needs an output buffer.
        var rest = [UInt8](repeating: 0, count: Int(EVP_MAX_BLOCK_LENGTH))
        var count: Int32 = 0
        return EVP_CipherFinal_ex(self.context, &rest, &count) == 1
    }
}
