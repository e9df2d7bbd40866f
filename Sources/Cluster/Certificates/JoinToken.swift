import Cryptography
import FoundationEssentials
import Units

/// The credentials with which a new node joins a cluster, as one line of text: `serai-agent-1.<base64url>` or
/// `serai-server-1.<base64url>`. A token names the cluster and the hash of its CA key. It also contains a MAC, so
/// servers can verify it without a list of tokens. A token with limits has the format 2, which versions up to 0.3.0 refuse:
/// they would not obey the limits.
///
/// The holder of an agent token can request agent certificates until the token expires. A **server token also contains
/// the cluster's root secret**. It is as powerful as the CA's private key. Its expiry only prevents this software from
/// using it; whoever reads it can act as any server forever. Treat it like a root password.
///
/// The expiry is checked only when a node joins. A node that has joined keeps its certificate.
public struct JoinToken: Sendable, Equatable {
    public let role: NodeRole
    /// A lower-case UUID.
    public let clusterID: String
    /// The SHA-256 of the CA's SubjectPublicKeyInfo (RFC 7469 §2.4), 32 bytes. A joining agent trusts only a server
    /// whose chain contains a key with this hash.
    public let pin: [UInt8]
    /// 16 bytes in hexadecimal. It is no secret.
    public let id: String
    public let expiry: UnixSeconds
    /// Present only in a server token.
    public let clusterSecret: ClusterSecret?
    public let limits: Limits
    private(set) var mac: [UInt8] = []

    public struct Limits: Sendable, Equatable {
        /// The only name that may join. Nil for any.
        public var node: String?
        public var isForOneUse: Bool

        public static let none = Limits()

        public init(node: String? = nil, isForOneUse: Bool = false) {
            self.node = node
            self.isForOneUse = isForOneUse
        }
    }

    public static let agentLifetime: Int64 = 365 * UnixSeconds.day
    public static let serverLifetime: Int64 = 30 * UnixSeconds.day

    /// Creates a token that expires `lifetime` seconds after `now`. The default is 30 days for servers and one year for agents.
    /// - Parameter madeAt: for its id, in milliseconds since 1970. Nil for this machine's clock.
    public init(
        role: NodeRole, secret: ClusterSecret, now: UnixSeconds = .now(), lifetime: Int64? = nil,
        limits: Limits = .none, madeAt: UInt64? = nil
    ) throws(CertificatesError) {
        let seconds = lifetime ?? (role == .server ? Self.serverLifetime : Self.agentLifetime)
        guard seconds > 0 else { throw .invalidSetting("a join token's lifetime must be positive") }
        guard limits.node.map(NodeIdentity.isValid(name:)) ?? true else {
            throw .malformedIdentity("a node name must have 1 to 128 characters from A-Z a-z 0-9 . _ -")
        }
        self.role = role
        self.clusterID = secret.clusterID
        self.pin = try CertificateAuthority(secret).pin
        self.id = Self.makeID(at: madeAt ?? UInt64(max(0, Date().timeIntervalSince1970 * 1000)))
        self.expiry = now.adding(seconds: seconds)
        self.clusterSecret = role == .server ? secret : nil
        self.limits = limits
        self.mac = HMAC.code(for: Self.authenticated(self.prefix, try self.body()), key: secret.tokenKey)
    }

    public var text: String {
        // The body can't be malformed, because the token was created or parsed successfully.
        let body = (try? self.body()) ?? []
        let sealed = body + self.mac
        return "\(self.prefix)\(Base64URL.encode(sealed + Self.checksum(self.prefix, sealed)))"
    }

    // MARK: The id

    /// 6 random bytes, the time (6), and a hash of both (4). The format 1 has no other place for the time, and the hash tells it
    /// from the random ids of versions up to 0.3.0.
    private static func makeID(at milliseconds: UInt64) -> String {
        let head = randomBytes(6) + bigEndianBytes(Int64(clamping: milliseconds)).suffix(6)
        return Hex.encode(head + SHA256.hash(head).bytes.prefix(4))
    }

    public static func isID(_ text: String) -> Bool { Hex.decode(text)?.count == 16 }

    /// The time at which a token was made, in milliseconds since 1970, by the clock of the machine that made it. Nil
    /// for versions up to 0.3.0.
    public static func timeOfMaking(inID id: String) -> UInt64? {
        guard let bytes = Hex.decode(id), bytes.count == 16,
            SHA256.hash(Array(bytes[..<12])).bytes.starts(with: bytes[12...])
        else { return nil }
        return bytes[6..<12].reduce(0) { $0 << 8 | UInt64($1) }
    }

    // MARK: Reading

    /// Parses a token and checks everything that needs no cluster key: the format, the checksum (for typing errors),
    /// the role if `expecting` is given, and the expiry. For a server token, it also checks MAC and CA hash with the
    /// secret in the token. Leading and trailing white space is ignored.
    public static func parse(
        _ text: String, expecting role: NodeRole? = nil, now: UnixSeconds = .now()
    ) throws(CertificatesError) -> JoinToken {
        let token = try Self.decode(text)
        if let role, token.role != role { throw .tokenRole(expected: role, found: token.role) }
        if let secret = token.clusterSecret {
            try token.verify(with: secret, expecting: .server, now: now)
            guard try CertificateAuthority(secret).pin == token.pin else {
                throw .malformedToken("its CA hash does not match its secret")
            }
        }
        try token.checkExpiry(now)
        return token
    }

    /// The check of a server before it admits a node: cluster, MAC, role and expiry, in this order.
    public func verify(
        with secret: ClusterSecret, expecting role: NodeRole, now: UnixSeconds = .now()
    ) throws(CertificatesError) {
        guard self.clusterID == secret.clusterID else {
            throw .foreignCluster(expected: secret.clusterID, found: self.clusterID)
        }
        let message = Self.authenticated(self.prefix, try self.body())
        guard HMAC.isValid(self.mac, for: message, key: secret.tokenKey) else {
            throw .tokenMACMismatch
        }
        guard self.role == role else { throw .tokenRole(expected: role, found: self.role) }
        try self.checkExpiry(now)
    }

    private func checkExpiry(_ now: UnixSeconds) throws(CertificatesError) {
        if now >= self.expiry { throw .tokenExpired(at: self.expiry, now: now) }
    }

    /// Checks only the format and the checksum.
    public static func decode(_ text: String) throws(CertificatesError) -> JoinToken {
        guard text.utf8.count <= 4000 else { throw .malformedToken("too long") }
        let trimmed = text.split(whereSeparator: \.isWhitespace)
        guard trimmed.count == 1, let word = trimmed.first else { throw .malformedToken("must be one word") }
        let forms = NodeRole.allCases.flatMap { [($0, false), ($0, true)] }
        guard let (role, isLimited) = forms.first(where: { word.hasPrefix(Self.prefix($0, isLimited: $1)) }) else {
            throw .malformedToken("must begin with serai-server- or serai-agent-")
        }
        let prefix = Self.prefix(role, isLimited: isLimited)
        guard let bytes = Base64URL.decode(String(word.dropFirst(prefix.count))) else {
            throw .malformedToken("a character is wrong or missing")
        }
        let sealed = Array(bytes.dropLast(4))
        guard bytes.count > 4, Self.checksum(prefix, sealed) == Array(bytes.suffix(4)) else {
            throw .malformedToken("its checksum does not match: copy the whole token")
        }
        return try JoinToken(role: role, isLimited: isLimited, sealed: sealed)
    }

    private init(role: NodeRole, isLimited: Bool, sealed: [UInt8]) throws(CertificatesError) {
        var reader = ByteReader(sealed)
        guard let uuid = reader.read(16), let pin = reader.read(32), let id = reader.read(16),
            let expiry = reader.readInt64()
        else { throw .malformedToken("too short") }
        var secret: ClusterSecret?
        if role == .server {
            secret = try ClusterSecret(clusterID: ClusterSecret.uuidText(uuid), tokenBytes: &reader)
        }
        self.limits = isLimited ? try Self.limits(&reader) : .none
        guard let mac = reader.read(32), reader.isAtEnd else { throw .malformedToken("wrong length") }
        self.role = role
        self.clusterID = ClusterSecret.uuidText(uuid)
        self.pin = pin
        self.id = Hex.encode(id)
        self.expiry = UnixSeconds(expiry)
        self.clusterSecret = secret
        self.mac = mac
    }

    private static func limits(_ reader: inout ByteReader) throws(CertificatesError) -> Limits {
        guard let head = reader.read(2), let name = reader.read(Int(head[1])) else {
            throw .malformedToken("too short")
        }
        let limits = Limits(node: name.isEmpty ? nil : String(decoding: name, as: UTF8.self), isForOneUse: head[0] == 1)
        guard head[0] <= 1, limits != .none, limits.node.map(NodeIdentity.isValid(name:)) ?? true else {
            throw .malformedToken("it has limits that this version does not know")
        }
        return limits
    }

    // MARK: Bytes

    private static func prefix(_ role: NodeRole, isLimited: Bool) -> String { "serai-\(role)-\(isLimited ? 2 : 1)." }

    private var prefix: String { Self.prefix(self.role, isLimited: self.limits != .none) }

    /// Cluster id (16 bytes), CA hash (32), token id (16), expiry (8, big-endian). A server token adds creation time
    /// (8) and secret (32). The format 2 adds 1 for one use or else 0 (1), the length of the node's name (1), and that name.
    private func body() throws(CertificatesError) -> [UInt8] {
        guard let uuid = ClusterSecret.uuidBytes(self.clusterID), let idBytes = Hex.decode(self.id) else {
            throw .malformedToken("its cluster id or id is malformed")
        }
        var bytes = uuid + self.pin + idBytes + bigEndianBytes(self.expiry.rawValue)
        if let secret = self.clusterSecret { bytes += secret.tokenBytes }
        if self.limits != .none {
            let name = Array((self.limits.node ?? "").utf8)
            bytes += [self.limits.isForOneUse ? 1 : 0, UInt8(clamping: name.count)] + name
        }
        return bytes
    }

    /// The MAC also covers the prefix, so an agent token can't be turned into a server token, or into one without limits.
    private static func authenticated(_ prefix: String, _ body: [UInt8]) -> [UInt8] { Array(prefix.utf8) + body }

    /// Detects typing errors before any server is asked. It has no security function.
    private static func checksum(_ prefix: String, _ sealed: [UInt8]) -> [UInt8] {
        Array(SHA256.hash(Self.authenticated(prefix, sealed)).bytes.prefix(4))
    }
}

extension JoinToken: CustomStringConvertible {
    /// The description does not contain the secret, so it is safe in log lines.
    public var description: String { "join token \(self.id) for role \(self.role) of cluster \(self.clusterID)" }
}

extension JoinToken {
    /// Parses the token of a node's settings.
    public static func parse(secret: Secret, expecting role: NodeRole) throws(CertificatesError) -> JoinToken {
        try self.parse(secret.exposed, expecting: role)
    }
}
