import Files
import Glibc
import NIOCore
import NIOSSL

extension TLSConfiguration {
    /// The settings of a client that reaches the same servers as a Go program on this machine.
    public static let ofMachine: TLSConfiguration = {
        var configuration: TLSConfiguration = TLSConfiguration.makeClientConfiguration()
        configuration.acceptKeysOfGo()
        let variable = { (name: String) -> String? in
            getenv(name).map { String(cString: $0) }.flatMap { $0.isEmpty ? nil : $0 }
        }
        let (file, folders): (String?, String?) = (variable("SSL_CERT_FILE"), variable("SSL_CERT_DIR"))
        if file != nil || folders != nil { configuration.trustRoots = .certificates(MachineRoots.read(file, folders)) }
        return configuration
    }()

    /// By default, BoringSSL accepts neither Ed25519 nor the curve P-521.
    public mutating func acceptKeysOfGo() {
        self.verifySignatureAlgorithms = [
            .ecdsaSecp256R1Sha256, .rsaPssRsaeSha256, .rsaPkcs1Sha256, .ecdsaSecp384R1Sha384, .rsaPssRsaeSha384,
            .rsaPkcs1Sha384, .ecdsaSecp521R1Sha512, .rsaPssRsaeSha512, .rsaPkcs1Sha512, .ed25519, .rsaPkcs1Sha1,
        ]
        self.curves = [.x25519, .secp256r1, .secp384r1, .secp521r1]
    }
}

/// The trusted CAs by the rule of Go's `crypto/x509`: one file and some folders count together, and each variable replaces only its
/// own default. A file that is missing or has no certificate is passed over.
private enum MachineRoots {
    private static let files: [String] = [
        "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem",
        "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", "/etc/ssl/cert.pem",
    ]

    /// - Parameter folders: separated by colons.
    static func read(_ file: String?, _ folders: String?) -> [NIOSSLCertificate] {
        let bundle: String? = file ?? self.files.first { access($0, R_OK) == 0 }
        let others: [String] = (folders ?? "/etc/ssl/certs:/etc/pki/tls/certs").split(separator: ":").flatMap {
            (try? Folder.files(in: String($0))) ?? []
        }
        var seen: Set<NIOSSLCertificate> = []
        return ([bundle].compactMap { $0 } + others).flatMap(self.certificates).filter { seen.insert($0).inserted }
    }

    private static func certificates(in path: String) -> [NIOSSLCertificate] {
        var status: stat = stat()
        // A pipe would block.
        guard stat(path, &status) == 0, status.st_mode & S_IFMT == S_IFREG else { return [] }
        return (try? NIOSSLCertificate.fromPEMFile(path)) ?? []
    }
}
