import Cryptography
import Units

/// The JWT with which a client agent asks for its first certificate (`auto_config`). It travels in place of a join token.
public struct JoinJWT: Sendable, CustomStringConvertible {
    /// The datacenter in the agent's configuration.
    public let datacenter: String
    public let jwt: Secret

    /// A request of a node without a certificate has at most 64 KiB.
    public static let bytesMax = 32 * 1024
    private static let prefix = "serai-jwt-1."

    public init(datacenter: String, jwt: Secret) {
        self.datacenter = datacenter
        self.jwt = jwt
    }

    /// Nil for a join token, and for any other text.
    public init?(_ text: String) {
        guard text.hasPrefix(Self.prefix) else { return nil }
        let rest = text.dropFirst(Self.prefix.count)
        let datacenter = rest.prefix { $0 != "." }
        self.init(datacenter: String(datacenter), jwt: Secret(String(rest.dropFirst(datacenter.count + 1))))
    }

    var text: String { "\(Self.prefix)\(self.datacenter).\(self.jwt.exposed)" }

    /// Tells this JWT from others, and is no secret. It leaves out the signature, which has several valid spellings.
    public var fingerprint: String {
        let signed = self.jwt.exposed.filter { !$0.isWhitespace }.split(separator: ".").prefix(2).joined(separator: ".")
        return "jwt-" + Hex.encode(SHA256.hash(signed.utf8).bytes.prefix(16))
    }

    public var description: String { "a JWT" }
}

/// What a client agent without a certificate shows to a server, and how it recognizes the servers first.
public struct JoinProof: Sendable, CustomStringConvertible {
    /// The text is secret.
    public let text: String
    public let verifier: CertificateVerifier
    public let isJWT: Bool

    public init(_ token: JoinToken) {
        self.text = token.text
        self.verifier = CertificateVerifier(token: token)
        self.isJWT = false
    }

    /// - Parameter authorities: certificates in DER. One of them must be the CA of a cluster. All others are ignored, so
    ///   that no other CA can vouch for a server.
    public init(_ introduction: JoinJWT, trusting authorities: [[UInt8]]) throws(CertificatesError) {
        var clusters: [String: [[UInt8]]] = [:]
        for der in authorities {
            guard let name = (try? CertificateVerifier.parse(der))?.subject.commonName,
                name.hasPrefix(CertificateAuthority.namePrefix)
            else { continue }
            clusters[String(name.dropFirst(CertificateAuthority.namePrefix.count)), default: []].append(der)
        }
        guard let cluster = clusters.first, clusters.count == 1 else {
            throw .invalidSetting(
                "it has the CAs of \(clusters.count) clusters, but needs one: ca.pem from the data directory of a server"
            )
        }
        self.text = introduction.text
        self.verifier = try CertificateVerifier(clusterID: cluster.key, authorities: cluster.value)
        self.isJWT = true
    }

    public var description: String { self.isJWT ? "a JWT" : "a join token" }
}
