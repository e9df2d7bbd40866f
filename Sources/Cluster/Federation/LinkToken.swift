import Certificates
import ClusterAPI
import Cryptography
import Units

/// Lets one cluster join a primary under one name: `serai-datacenter-1.<base64url>`. It has nothing of the cluster's key.
public struct LinkToken: Codable, Sendable {
    public var name: String
    public var primary: Link
    /// 32 random bytes in hexadecimal.
    var secret: String

    private static let prefix: String = "serai-datacenter-1."

    public init(for name: String, primary: Link) {
        (self.name, self.primary) = (name, primary)
        self.secret = Hex.encode((0..<32).map { _ in UInt8.random(in: .min ... .max) })
    }

    /// The primary stores only this hash. It becomes the id of the link.
    public var id: String { Self.id(of: self.secret) }

    static func id(of secret: String) -> String { Hex.encode(SHA256.hash(secret.utf8).bytes) }

    public var text: String {
        let body: [UInt8] = LinkJSON.bytes(self)
        return Self.prefix + Base64URL.encode(body + SHA256.hash(body).bytes.prefix(4))
    }

    /// White space is ignored, because mail breaks long lines.
    public init(text: String) throws(ClusterError) {
        let word: String = text.filter { !$0.isWhitespace }
        guard word.hasPrefix(Self.prefix) else {
            throw .refused(.invalid, "this is no datacenter token: make one at the primary with serai datacenter token")
        }
        guard let bytes = Base64URL.decode(String(word.dropFirst(Self.prefix.count))), bytes.count > 4,
            SHA256.hash(Array(bytes.dropLast(4))).bytes.starts(with: bytes.suffix(4)),
            let token: LinkToken = LinkJSON.value(bytes.dropLast(4)), token.primary.isWellFormed,
            Link.isName(token.name)
        else { throw .refused(.invalid, "the datacenter token is damaged: copy the whole token") }
        self = token
    }
}
