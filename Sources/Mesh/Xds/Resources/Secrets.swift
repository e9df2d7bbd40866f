import Certificates
import EnvoyProtocol
import NIOSSL

extension EncodedResource {
    /// The service's certificate with its key. Throws `badCertificate` if Envoy would refuse it. After one bad secret,
    /// Envoy refuses the following good ones, too.
    /// - Parameter name: of the secret. Nil for the usual one.
    public static func leaf(_ leaf: MeshLeaf, as name: String? = nil) throws -> EncodedResource {
        try self.certificate(
            name ?? MeshName.leaf, leaf.certificateChain, leaf.privateKey, "the certificate of \(leaf.service)")
    }

    /// - Parameter what: the certificate's name in errors.
    static func certificate(
        _ name: String, _ chain: String, _ key: String, _ what: String
    ) throws -> EncodedResource {
        try checked(what) {
            let certificates = try NIOSSLCertificate.fromPEMBytes(Array(chain.utf8))
            let key = try NIOSSLPrivateKey(bytes: Array(key.utf8), format: .pem)
            guard !certificates.isEmpty else { throw NIOSSLError.failedToLoadCertificate }
            // Envoy's own TLS library (BoringSSL) checks that the key belongs to the certificate.
            _ = try NIOSSLContext(
                configuration: .makeServerConfiguration(
                    certificateChain: certificates.map { .certificate($0) }, privateKey: .privateKey(key)))
        }
        var secret = EnvoySecret()
        secret.name = name
        secret.tlsCertificate.certificateChain.inlineString = chain
        secret.tlsCertificate.privateKey.inlineString = key
        return try EncodedResource(secret.name, secret)
    }

    /// The roots that the mesh trusts.
    public static func roots(_ roots: MeshRoots) throws -> EncodedResource {
        try self.roots(roots.bundle, as: MeshName.roots)
    }

    static func roots(_ bundle: String, as name: String) throws -> EncodedResource {
        try checked("the root certificates") {
            // Without any root, all clients would be refused.
            guard try !NIOSSLCertificate.fromPEMBytes(Array(bundle.utf8)).isEmpty else {
                throw NIOSSLError.failedToLoadCertificate
            }
        }
        var secret = EnvoySecret()
        secret.name = name
        secret.validationContext.trustedCa.inlineString = bundle
        return try EncodedResource(secret.name, secret)
    }

    private static func checked(_ what: String, _ check: () throws -> Void) throws(XdsError) {
        do { try check() } catch { throw .badCertificate("\(what) can't be used: \(error)") }
    }
}
