import APIAnswers
import MeshPolicy
import NIOSSL

/// The credentials for new connections. Existing connections keep their old ones.
struct ProxyCredentials: Sendable {
    let server: NIOSSLContext
    let client: NIOSSLContext
    let identity: ServiceIdentity

    struct Unusable: Error, CustomStringConvertible { var description: String }

    init(_ leaf: AgentLeaf, _ roots: AgentRoots) throws {
        guard let identity = ServiceIdentity(uri: leaf.ServiceURI) else {
            throw Unusable(description: "the certificate's name can't be read: \(leaf.ServiceURI)")
        }
        self.identity = identity
        let chain = try NIOSSLCertificate.fromPEMBytes(Array(leaf.CertPEM.utf8)).map {
            NIOSSLCertificateSource.certificate($0)
        }
        let key = NIOSSLPrivateKeySource.privateKey(
            try NIOSSLPrivateKey(bytes: Array(leaf.PrivateKeyPEM.utf8), format: .pem))
        let trusted = try roots.Roots.flatMap { try NIOSSLCertificate.fromPEMBytes(Array($0.RootCert.utf8)) }
        guard !trusted.isEmpty else { throw Unusable(description: "the mesh has no root certificate") }
        var server = TLSConfiguration.makeServerConfiguration(certificateChain: chain, privateKey: key)
        server.trustRoots = .certificates(trusted)
        // The names in the mesh are not host names; `PeerName` checks them. A client certificate is required.
        server.certificateVerification = .noHostnameVerification
        server.minimumTLSVersion = .tlsv13
        self.server = try NIOSSLContext(configuration: server)
        var client = TLSConfiguration.makeClientConfiguration()
        client.certificateChain = chain
        client.privateKey = key
        client.trustRoots = .certificates(trusted)
        client.certificateVerification = .noHostnameVerification
        client.minimumTLSVersion = .tlsv13
        self.client = try NIOSSLContext(configuration: client)
    }
}

/// The identity of the peer, from a certificate that TLS has verified.
enum PeerName {
    struct Refused: Error, CustomStringConvertible { var description: String }

    /// Throws when the certificate does not have exactly one URI, or belongs to another trust domain.
    static func service(of certificate: NIOSSLCertificate, in trustDomain: String) throws(Refused) -> ServiceIdentity {
        var uris: [String] = []
        for name in certificate._subjectAlternativeNames() where name.nameType == .uri {
            uris.append(name.contents.withUnsafeBufferPointer { String(decoding: $0, as: UTF8.self) })
        }
        guard uris.count == 1, let identity = ServiceIdentity(uri: uris[0]) else {
            throw Refused(description: "its certificate names no service of the mesh")
        }
        guard identity.trustDomain == trustDomain else {
            throw Refused(description: "it is of another trust domain, \(identity.trustDomain)")
        }
        return identity
    }
}
