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
        self.secret = Self.newSecret()
    }

    /// The primary stores only this hash. It becomes the id of the link.
    public var id: String { Self.id(of: self.secret) }

    public static func newSecret() -> String { Hex.encode((0..<32).map { _ in UInt8.random(in: .min ... .max) }) }

    public static func id(of secret: String) -> String { Hex.encode(SHA256.hash(secret.utf8).bytes) }

    public var text: String { Self.prefix + LinkJSON.word(self) }

    /// White space is ignored, because mail breaks long lines.
    public init(text: String) throws(ClusterError) {
        let word: String = text.filter { !$0.isWhitespace }
        guard word.hasPrefix(Self.prefix) else {
            throw .refused(.invalid, "this is no datacenter token: make one at the primary with serai datacenter token")
        }
        guard let token: LinkToken = LinkJSON.value(word: word.dropFirst(Self.prefix.count)),
            token.primary.isWellFormed,
            Link.isName(token.name)
        else { throw .refused(.invalid, "the datacenter token is damaged: copy the whole token") }
        self = token
    }
}

extension LinkJSON {
    /// Base64url with a checksum, for people to copy.
    public static func word(_ value: some Encodable) -> String {
        let body: [UInt8] = Self.bytes(value)
        return Base64URL.encode(body + SHA256.hash(body).bytes.prefix(4))
    }

    public static func value<Value: Decodable>(word: Substring) -> Value? {
        guard let bytes = Base64URL.decode(String(word)), bytes.count > 4,
            SHA256.hash(Array(bytes.dropLast(4))).bytes.starts(with: bytes.suffix(4))
        else { return nil }
        return Self.value(bytes.dropLast(4))
    }
}
