import Cryptography

// A server signs a statement with the key of its certificate. Any node can then pass it on, and none can forge it. It counts as
// long as that certificate does.
extension NodeCredentials {
    public func signature(of statement: [UInt8]) throws(CertificatesError) -> [UInt8] {
        try rethrowing({ .signingRefused($0) }) { try self.key.key.signature(of: Self.marked(statement)) }
    }

    /// True if a server of this node's cluster has signed the statement.
    public func trusts(_ statement: [UInt8], signature: [UInt8], certificateDER: [UInt8]) -> Bool {
        guard (try? self.verifier().verify(chainDER: [certificateDER]))?.role == .server,
            let certificate = try? CertificateVerifier.parse(certificateDER)
        else { return false }
        return certificate.publicKey.verifies(signature, of: Self.marked(statement))
    }

    /// TLS signs with the same key. No message of it begins so.
    private static func marked(_ statement: [UInt8]) -> [UInt8] { Array("serai server statement\n".utf8) + statement }
}
