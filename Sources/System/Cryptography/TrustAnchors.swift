internal import COpenSSL

/// The certificates that an operator trusts for a TLS server of another system.
///
/// Each of them ends a chain, as in Go: a root, an issuing CA below a root, or the server's own certificate. SwiftNIO SSL
/// accepts only roots.
// Sendable because the store never changes after its creation, and OpenSSL allows several threads to use it at once.
public final class TrustAnchors: @unchecked Sendable {
    /// Why a server is not trusted.
    public struct Refusal: Error, CustomStringConvertible {
        public let reason: String
        public var description: String { "TLS failed: certificate verify failed: \(self.reason)" }
    }

    private let store: OpaquePointer

    /// Throws unless there is a certificate, and all can be read. Blocks of other kinds are ignored.
    public init(pem text: String) throws(CryptographyError) {
        Library.start()
        let blocks = try PEM.all(in: text).filter { $0.label.hasSuffix(Certificate.pemLabel) }
        if blocks.isEmpty { throw .malformed("no certificate in PEM") }
        guard let store = X509_STORE_new() else { throw .openSSL("X509_STORE_new") }
        for (place, block) in blocks.enumerated() {
            let certificate = Self.read(block.bytes)
            defer { X509_free(certificate) }
            guard certificate != nil, X509_STORE_add_cert(store, certificate) == 1 else {
                X509_STORE_free(store)
                ERR_clear_error()
                throw .malformed("certificate \(place + 1) is damaged")
            }
        }
        self.store = store
    }

    deinit { X509_STORE_free(self.store) }

    /// Checks signatures, times, constraints and the purpose (RFC 5280 §6). The caller must check the server's name.
    /// - Parameter chain: what the server has sent, in DER. Its own certificate is the first.
    public func check(server chain: [[UInt8]]) throws(Refusal) {
        let certificates = chain.compactMap(Self.read)
        let (others, context) = (OPENSSL_sk_new_null(), X509_STORE_CTX_new())
        defer {
            X509_STORE_CTX_free(context)
            OPENSSL_sk_free(others)
            for certificate in certificates { X509_free(certificate) }
            ERR_clear_error()
        }
        guard let own = certificates.first, certificates.count == chain.count, others != nil, context != nil,
            certificates.dropFirst().allSatisfy({ OPENSSL_sk_push(others, UnsafeRawPointer($0)) > 0 }),
            X509_STORE_CTX_init(context, self.store, own, others) == 1,
            X509_STORE_CTX_set_default(context, "ssl_server") == 1
        else { throw Refusal(reason: "the server's certificates can't be read") }
        X509_STORE_CTX_set_flags(context, UInt(X509_V_FLAG_PARTIAL_CHAIN))
        // Refuses signatures with MD5 and SHA-1.
        X509_VERIFY_PARAM_set_auth_level(X509_STORE_CTX_get0_param(context), 1)
        if X509_verify_cert(context) == 1 { return }
        throw Refusal(reason: String(cString: X509_verify_cert_error_string(Int(X509_STORE_CTX_get_error(context)))))
    }

    /// The caller frees the result.
    private static func read(_ der: [UInt8]) -> OpaquePointer? {
        der.withUnsafeBufferPointer { bytes in
            var position = bytes.baseAddress
            return position == nil ? nil : d2i_X509(nil, &position, bytes.count)
        }
    }
}
