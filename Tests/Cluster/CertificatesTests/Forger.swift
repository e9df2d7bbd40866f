import Certificates
import Cryptography

/// Creates certificates with its own CA key, but under the name of a cluster's CA.
struct Forger {
    struct Leaf {
        var isAuthority = false
        var usages: [ExtendedKeyUsage] = [.clientAuthentication, .serverAuthentication]
        var keyUsage = KeyUsage.digitalSignature
        var hasUnknownCriticalExtension = false
        var moreURIs: [String] = []
        var key = PrivateKey.generate()
    }

    private let key = PrivateKey.generate()
    private let clusterID: String

    init(_ clusterID: String) { self.clusterID = clusterID }

    private var name: DistinguishedName {
        DistinguishedName([.organization("Serai"), .commonName("Serai RPC CA \(self.clusterID)")])
    }

    func authority() throws -> [UInt8] {
        try self.signed(
            subject: self.name, self.key, [.authority(pathLength: 0), .usage(.certificateSigning)])
    }

    func leaf(uri: String?, _ change: (inout Leaf) -> Void = { _ in }) throws -> [UInt8] {
        var leaf = Leaf()
        change(&leaf)
        let uris = [uri].compactMap { $0 } + leaf.moreURIs
        var extensions: [CertificateExtension] = [
            leaf.isAuthority ? .authority(pathLength: nil) : .leaf,
            .usage(leaf.keyUsage),
            .extendedUsage(leaf.usages),
            try .names(uris.map { .uri($0) }),
        ]
        if leaf.hasUnknownCriticalExtension {
            let identifier = ObjectIdentifier(1, 3, 6, 1, 4, 1, 99999, 1)
            extensions.append(CertificateExtension(identifier, isCritical: true, value: [5, 0]))
        }
        return try self.signed(subject: DistinguishedName([.commonName("web-1")]), leaf.key, extensions)
    }

    private func signed(
        subject: DistinguishedName, _ key: PrivateKey, _ extensions: [CertificateExtension]
    ) throws -> [UInt8] {
        try Certificate(
            subject: subject, publicKey: key.publicKey, notBefore: start.rawValue - days(1),
            notAfter: start.rawValue + days(72), extensions: extensions, issuer: self.name, issuerKey: self.key
        ).der
    }
}
