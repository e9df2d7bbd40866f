internal import COpenSSL

/// An OpenSSL key, which is freed with the last reference.
// Sendable because a key never changes after its creation, and OpenSSL allows several threads to use it at once.
final class KeyHandle: @unchecked Sendable {
    private let pointer: OpaquePointer

    /// Takes ownership of a new key. OpenSSL returns nil when it can't create one.
    init(_ new: OpaquePointer?) throws(CryptographyError) {
        guard let new else { throw .openSSL("a key") }
        self.pointer = new
    }

    deinit { EVP_PKEY_free(self.pointer) }

    func use<Value>(_ body: (OpaquePointer) -> Value) -> Value {
        withExtendedLifetime(self) { body(self.pointer) }
    }

    /// - Parameter usesPSS: RSASSA-PSS (RFC 8017 §8.1) with a salt as long as the hash, instead of PKCS #1 v1.5.
    func verifies(
        _ signature: [UInt8], of message: [UInt8], _ algorithm: SignatureAlgorithm, usesPSS: Bool
    ) -> Bool {
        guard let context = EVP_MD_CTX_new() else { return false }
        defer {
            EVP_MD_CTX_free(context)
            // A wrong signature leaves an entry in OpenSSL's error queue.
            ERR_clear_error()
        }
        // Belongs to the context and is freed with it.
        var options: OpaquePointer?
        return self.use { key in
            EVP_DigestVerifyInit(context, &options, algorithm.digest, nil, key) == 1
                && (!usesPSS
                    || EVP_PKEY_CTX_set_rsa_padding(options, RSA_PKCS1_PSS_PADDING) == 1
                        && EVP_PKEY_CTX_set_rsa_pss_saltlen(options, RSA_PSS_SALTLEN_DIGEST) == 1)
                && EVP_DigestVerify(context, signature, signature.count, message, message.count) == 1
        }
    }

    func sign(_ message: [UInt8], _ algorithm: SignatureAlgorithm) throws(CryptographyError) -> [UInt8] {
        guard let context = EVP_MD_CTX_new() else { throw .openSSL("EVP_MD_CTX_new") }
        defer { EVP_MD_CTX_free(context) }
        var size = 0
        let isReady = self.use { key in
            EVP_DigestSignInit(context, nil, algorithm.digest, nil, key) == 1
                // The first call returns the largest possible size. The signature itself is often shorter.
                && EVP_DigestSign(context, nil, &size, message, message.count) == 1
        }
        guard isReady else { throw .openSSL("EVP_DigestSignInit") }
        var signature = [UInt8](repeating: 0, count: size)
        let isSigned = self.use { _ in EVP_DigestSign(context, &signature, &size, message, message.count) == 1 }
        guard isSigned else { throw .openSSL("EVP_DigestSign") }
        return Array(signature.prefix(size))
    }
}
