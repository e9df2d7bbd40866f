import Cryptography
import Units

/// The credentials with which a new node joins a cluster, as one line of text: `serai-agent-1.<base64url>` or
/// `serai-server-1.<base64url>`. A token names the cluster and the hash of its CA key. It also contains a MAC, so
/// servers can verify it without a list of tokens.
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
    /// 16 random bytes in hexadecimal, for audit logs.
    public let id: String
    public let expiry: UnixSeconds
    /// Present only in a server token.
    public let clusterSecret: ClusterSecret?
    let mac: [UInt8]

    public static let agentLifetime: Int64 = 365 * UnixSeconds.day
    public static let serverLifetime: Int64 = 30 * UnixSeconds.day

    /// Creates a token that expires `lifetime` seconds after `now`. The default is 30 days for servers and one year for agents.
    public init(
        role: NodeRole, secret: ClusterSecret, now: UnixSeconds = .now(), lifetime: Int64? = nil
    ) throws(CertificatesError) {
        let seconds = lifetime ?? (role == .server ? Self.serverLifetime : Self.agentLifetime)
        guard seconds > 0 else { throw .invalidSetting("a join token's lifetime must be positive") }
        self.role = role
        self.clusterID = secret.clusterID
        self.pin = try CertificateAuthority(secret).pin
        self.id = Hex.encode(randomBytes(16))
        self.expiry = now.adding(seconds: seconds)
        self.clusterSecret = role == .server ? secret : nil
        let body = try Self.body(
            clusterID: self.clusterID, pin: self.pin, id: self.id, expiry: self.expiry, secret: self.clusterSecret)
        self.mac = HMAC.code(for: Self.authenticated(role, body), key: secret.tokenKey)
    }

    public var text: String {
        // The body can't be malformed, because the token was created or parsed successfully.
        let body = (try? self.body()) ?? []
        let sealed = body + self.mac
        return "\(Self.prefix(self.role))\(Base64URL.encode(sealed + Self.checksum(self.role, sealed)))"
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
        let message = Self.authenticated(self.role, try self.body())
        guard HMAC.isValid(self.mac, for: message, key: secret.tokenKey) else {
            throw .tokenMACMismatch
        }
        guard self.role == role else { throw .tokenRole(expected: role, found: self.role) }
        try self.checkExpiry(now)
    }

    private func checkExpiry(_ now: UnixSeconds) throws(CertificatesError) {
        if now >= self.expiry { throw .tokenExpired(at: self.expiry, now: now) }
    }

    private static func decode(_ text: String) throws(CertificatesError) -> JoinToken {
        guard text.utf8.count <= 4000 else { throw .malformedToken("too long") }
        let trimmed = text.split(whereSeparator: \.isWhitespace)
        guard trimmed.count == 1, let word = trimmed.first else { throw .malformedToken("must be one word") }
        guard let role = NodeRole.allCases.first(where: { word.hasPrefix(Self.prefix($0)) }) else {
            throw .malformedToken("must begin with serai-server-1. or serai-agent-1.")
        }
        guard let bytes = Base64URL.decode(String(word.dropFirst(Self.prefix(role).count))) else {
            throw .malformedToken("a character is wrong or missing")
        }
        let sealed = Array(bytes.dropLast(4))
        guard bytes.count > 4, Self.checksum(role, sealed) == Array(bytes.suffix(4)) else {
            throw .malformedToken("its checksum does not match: copy the whole token")
        }
        return try JoinToken(role: role, sealed: sealed)
    }

    private init(role: NodeRole, sealed: [UInt8]) throws(CertificatesError) {
        var reader = ByteReader(sealed)
        guard let uuid = reader.read(16), let pin = reader.read(32), let id = reader.read(16),
            let expiry = reader.readInt64()
        else { throw .malformedToken("too short") }
        var secret: ClusterSecret?
        if role == .server {
            secret = try ClusterSecret(clusterID: ClusterSecret.uuidText(uuid), tokenBytes: &reader)
        }
        guard let mac = reader.read(32), reader.isAtEnd else { throw .malformedToken("wrong length") }
        self.role = role
        self.clusterID = ClusterSecret.uuidText(uuid)
        self.pin = pin
        self.id = Hex.encode(id)
        self.expiry = UnixSeconds(expiry)
        self.clusterSecret = secret
        self.mac = mac
    }

    // MARK: Bytes

    private static func prefix(_ role: NodeRole) -> String { "serai-\(role)-1." }

    private func body() throws(CertificatesError) -> [UInt8] {
        try Self.body(
            clusterID: self.clusterID, pin: self.pin, id: self.id, expiry: self.expiry, secret: self.clusterSecret)
    }

    /// Cluster id (16 bytes), CA hash (32), token id (16), expiry (8, big-endian). A server token adds creation time
    /// (8) and secret (32).
    private static func body(
        clusterID: String, pin: [UInt8], id: String, expiry: UnixSeconds, secret: ClusterSecret?
    ) throws(CertificatesError) -> [UInt8] {
        guard let uuid = ClusterSecret.uuidBytes(clusterID), let idBytes = Hex.decode(id) else {
            throw .malformedToken("its cluster id or id is malformed")
        }
        var bytes = uuid + pin + idBytes + bigEndianBytes(expiry.rawValue)
        if let secret { bytes += secret.tokenBytes }
        return bytes
    }

    /// The MAC also covers the role, so an agent token can't be turned into a server token.
    private static func authenticated(_ role: NodeRole, _ body: [UInt8]) -> [UInt8] {
        Array(Self.prefix(role).utf8) + body
    }

    /// Detects typing errors before any server is asked. It has no security function.
    private static func checksum(_ role: NodeRole, _ sealed: [UInt8]) -> [UInt8] {
        Array(SHA256.hash(Self.authenticated(role, sealed)).bytes.prefix(4))
    }
}

extension JoinToken: CustomStringConvertible {
    /// Does not contain the secret, so it is safe in log lines.
    public var description: String { "join token \(self.id) for role \(self.role) of cluster \(self.clusterID)" }
}
