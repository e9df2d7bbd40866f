import AccessPolicy
import Certificates
import Cryptography
import FoundationEssentials
import Units

/// What the second half of a login in a browser must know of the first half. It travels in the `state` parameter, sealed
/// with the cluster's key, so any server can end what another has begun, and nothing is stored.
struct PendingLogin: Codable, Equatable {
    /// Seconds since 1970.
    var end: Int64
    var method: String
    var redirectURL: String
    /// The secret of PKCE (RFC 7636).
    var verifier: String
    /// The provider puts it into the id token.
    var nonce: String
    /// The hash of the client's own nonce.
    var client: String
    var meta: String

    /// Time to log in at the provider.
    static let seconds: Int64 = 600

    init(method: String, redirectURL: String, clientNonce: String, meta: String, now: Int64) {
        self.end = now + Self.seconds
        self.method = method
        self.redirectURL = redirectURL
        self.verifier = Self.random()
        self.nonce = Self.random()
        self.client = Self.hash(clientNonce)
        self.meta = meta
    }

    /// The S256 challenge (RFC 7636 §4.2).
    var challenge: String { Self.hash(self.verifier) }

    func isBegun(by clientNonce: String) -> Bool {
        SecretBytes(Array(self.client.utf8)) == SecretBytes(Array(Self.hash(clientNonce).utf8))
    }

    private static func hash(_ text: String) -> String { Base64URL.encode(SHA256.hash(text.utf8).bytes) }

    /// 256 random bits in 43 characters.
    private static func random() -> String { Base64URL.encode(Self.randomBytes(32)) }

    private static func randomBytes(_ count: Int) -> [UInt8] { (0..<count).map { _ in .random(in: .min ... .max) } }

    // MARK: - State parameter

    private static let saltBytes = 16
    static let longest = 4 * 1024

    /// Anybody may begin a login. So each state has a key of its own: the cluster's key itself may seal only 2^32 values.
    private static func key(_ salt: [UInt8], _ sealer: Sealer) -> SecretBytes {
        Self.key(from: sealer.keyedHash(of: Hex.encode(salt), context: Self.context))
    }

    /// A login may have begun before the cluster's key was replaced.
    private static func recentKey(_ salt: [UInt8], _ sealer: Sealer) -> SecretBytes? {
        let earliest = UnixSeconds.now().adding(seconds: -Self.seconds)
        return sealer.recentKeyedHash(of: Hex.encode(salt), context: Self.context, since: earliest).map(Self.key(from:))
    }

    private static let context = "login-state"

    private static func key(from hash: String) -> SecretBytes {
        HKDF.derive(from: SecretBytes(Array(hash.utf8)), info: Array("serai login state".utf8))
    }

    func sealed(_ sealer: Sealer) throws(IdentityError) -> String {
        let salt = Self.randomBytes(Self.saltBytes)
        do {
            let content = Array(try JSONEncoder().encode(self))
            let box = try SealedBox.seal(content, key: Self.key(salt, sealer), place: salt)
            return Base64URL.encode(salt + box)
        } catch {
            throw .settings("the login's state can't be sealed: \(error)")
        }
    }

    /// Nil when no server of this cluster has made the text.
    init?(_ text: String, _ sealer: Sealer) {
        guard text.utf8.count <= Self.longest, let bytes = Base64URL.decode(text), bytes.count > Self.saltBytes else {
            return nil
        }
        let salt = Array(bytes.prefix(Self.saltBytes))
        func open(_ key: SecretBytes) -> [UInt8]? {
            try? SealedBox.open(bytes.dropFirst(Self.saltBytes), key: key, place: salt)
        }
        guard let content = open(Self.key(salt, sealer)) ?? Self.recentKey(salt, sealer).flatMap(open),
            let login = try? JSONDecoder().decode(Self.self, from: Data(content))
        else { return nil }
        self = login
    }
}
