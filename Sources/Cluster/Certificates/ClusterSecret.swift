import Cryptography

/// The secret on which the cluster's security depends: whoever has it can act as any server. Each server stores it in
/// `cluster.key`. HKDF-SHA256, with the cluster id as salt, derives three keys from it: the private key of the RPC CA,
/// the sealing key, and the key that authenticates join tokens. If one of these keys is lost, the others remain secret.
///
/// The secret can be replaced. This value then also has what remains of earlier secrets, and the state of the replacement.
public struct ClusterSecret: Sendable, Equatable {
    /// A lower-case UUID.
    public let clusterID: String
    /// When the secret was created. The end of the CA certificate follows from it, so every server builds the same one.
    public let createdAt: UnixSeconds
    /// 32 random bytes.
    let secret: [UInt8]
    /// 1 for the secret with which the cluster was created. Each replacement adds 1.
    public internal(set) var number: UInt32 = 1
    var history = KeyHistory()

    static let secretLength = 32

    init(clusterID: String, createdAt: UnixSeconds, secret: [UInt8]) throws(CertificatesError) {
        guard Self.uuidBytes(clusterID) != nil else {
            throw .malformedIdentity("cluster id '\(clusterID.prefix(64))' is not a lower-case UUID")
        }
        guard secret.count == Self.secretLength else {
            throw .malformedKey("the cluster secret must have \(Self.secretLength) bytes")
        }
        guard (0...Self.createdAtMax).contains(createdAt.rawValue) else {
            throw .malformedKey("the cluster's time of creation is out of range")
        }
        self.clusterID = clusterID
        self.createdAt = createdAt
        self.secret = secret
    }

    /// The year 9000. The CA certificate must end before the year 10000, because X.509 allows only four digits for the year.
    static let createdAtMax: Int64 = 221_845_392_000

    /// Creates the secret of a new cluster.
    public static func generate(now: UnixSeconds = .now()) -> ClusterSecret {
        var uuid = randomBytes(16)
        uuid[6] = uuid[6] & 0x0F | 0x40  // version 4
        uuid[8] = uuid[8] & 0x3F | 0x80  // RFC 9562's variant
        let created = UnixSeconds(min(max(0, now.rawValue), Self.createdAtMax))
        return ClusterSecret(
            uncheckedID: Self.uuidText(uuid), createdAt: created, secret: randomBytes(Self.secretLength))
    }

    private init(uncheckedID clusterID: String, createdAt: UnixSeconds, secret: [UInt8]) {
        self.clusterID = clusterID
        self.createdAt = createdAt
        self.secret = secret
    }

    public static func == (left: ClusterSecret, right: ClusterSecret) -> Bool {
        left.clusterID == right.clusterID && left.createdAt == right.createdAt
            && SecretBytes(left.secret) == SecretBytes(right.secret) && left.number == right.number
            && left.history == right.history
    }

    // MARK: Derived keys

    /// Derives a key. `purpose` distinguishes the keys, so changing one of these texts changes the key.
    func derive(_ purpose: String, attempt: UInt8 = 0) -> SecretBytes {
        HKDF.derive(
            from: SecretBytes(self.secret), salt: Array(self.clusterID.utf8),
            info: Array("serai \(purpose)".utf8) + [attempt])
    }

    var tokenKey: SecretBytes { self.derive("join token") }
    var sealingKey: SecretBytes { self.derive("sealing") }

    /// Not every number of 32 bytes is a valid private key: it must not be zero and must be below the curve's order. An
    /// invalid number occurs once in 2^32. Then the next attempt is used, which is the same on every server.
    func authorityKey() throws(CertificatesError) -> PrivateKey {
        for attempt in UInt8.min ... .max {
            let number = self.derive("rpc authority", attempt: attempt)
            if let key = try? PrivateKey(.p256, number: number) { return key }
        }
        throw .malformedKey("no CA key can be derived from the cluster secret")
    }

    // MARK: UUID text

    static func uuidText(_ bytes: [UInt8]) -> String {
        var text = ""
        for (position, byte) in bytes.enumerated() {
            if [4, 6, 8, 10].contains(position) { text += "-" }
            text += Hex.encode([byte])
        }
        return text
    }

    /// The 16 bytes of a UUID in lower case with dashes; nil for any other text.
    static func uuidBytes(_ text: String) -> [UInt8]? {
        guard text.utf8.count == 36, let bytes = Hex.decode(text.filter { $0 != "-" }), bytes.count == 16,
            Self.uuidText(bytes).utf8.elementsEqual(text.utf8)
        else { return nil }
        return bytes
    }
}

// MARK: The file

extension ClusterSecret {
    public static let fileName = "cluster.key"
    private static let firstLine = "serai-cluster-key-1"
    /// The first line from the first replacement on. Released versions don't read this format.
    private static let firstLineWithHistory = "serai-cluster-key-2"

    /// Writes the file with mode 0600. The data goes to a temporary file, which is synced and renamed. The file is
    /// durable when this returns.
    public func save(to path: String) throws(CertificatesError) {
        try SecretFile.write(Array(self.fileText.utf8), to: path)
    }

    /// The text of the key file. It is secret.
    public var fileText: String {
        var lines = [
            self.hasHistory ? Self.firstLineWithHistory : Self.firstLine, "cluster-id: \(self.clusterID)",
            "created: \(self.createdAt)", "secret: \(Hex.encode(self.secret))",
        ]
        if self.hasHistory { lines += ["number: \(self.number)", "history: \(Hex.encode(self.history.bytes))"] }
        let body = lines.joined(separator: "\n") + "\n"
        return body + "checksum: \(Self.checksum(body))\n"
    }

    /// Tells whether two servers have the same file. It reveals nothing of it.
    public var digest: [UInt8] { SHA256.hash(self.fileText.utf8).bytes }

    private var hasHistory: Bool { self.number > 1 || self.history != KeyHistory() }

    /// Rejects a file that group or others may read or write (`.filePermissions`), and a file that was changed
    /// (`.fileDamaged`).
    public static func load(from path: String) throws(CertificatesError) -> ClusterSecret {
        try ClusterSecret(fileText: try SecretFile.text(path, secret: true), path: path)
    }

    /// - Parameter path: for errors.
    public init(fileText text: String, path: String) throws(CertificatesError) {
        let lines = text.split(separator: "\n", omittingEmptySubsequences: false).map(String.init)
        let hasHistory = lines.first == Self.firstLineWithHistory
        guard hasHistory || lines.first == Self.firstLine else {
            throw .fileDamaged(path: path, reason: "its first line is not \(Self.firstLine)")
        }
        let last = hasHistory ? 6 : 4
        guard lines.count == last + 2, lines[last + 1].isEmpty else {
            throw .fileDamaged(path: path, reason: "it must have \(hasHistory ? "seven" : "five") lines")
        }
        let body = lines.prefix(last).joined(separator: "\n") + "\n"
        guard lines[last] == "checksum: \(Self.checksum(body))" else {
            throw .fileDamaged(path: path, reason: "its checksum does not match")
        }
        let malformed = CertificatesError.fileDamaged(path: path, reason: "a field is missing or malformed")
        guard let clusterID = Self.value(lines[1], "cluster-id"), let created = Self.value(lines[2], "created"),
            let createdAt = Int64(created), let hex = Self.value(lines[3], "secret"), let secret = Hex.decode(hex)
        else { throw malformed }
        try self.init(clusterID: clusterID, createdAt: UnixSeconds(createdAt), secret: secret)
        guard hasHistory else { return }
        var reader = ByteReader(Self.value(lines[5], "history").flatMap(Hex.decode) ?? [])
        guard let number = Self.value(lines[4], "number").flatMap({ Int64($0) }),
            self.read(number: number, history: &reader), reader.isAtEnd
        else { throw malformed }
    }

    private static func value(_ line: String, _ name: String) -> String? {
        line.hasPrefix("\(name): ") ? String(line.dropFirst(name.count + 2)) : nil
    }

    private static func checksum(_ body: String) -> String { Hex.encode(SHA256.hash(body.utf8).bytes.prefix(8)) }

    /// False if the values are not those of a key.
    private mutating func read(number: Int64, history reader: inout ByteReader) -> Bool {
        guard (1...Self.numberMax).contains(number), let history = KeyHistory(&reader) else { return false }
        (self.number, self.history) = (UInt32(number), history)
        return history.replacement == nil || self.other != nil
    }

    static let numberMax: Int64 = 1_000_000
}

// MARK: In a server's join token

extension ClusterSecret {
    /// A time of creation never has this bit.
    private static let historyFollows: Int64 = 1 << 62

    /// The time of creation (8 bytes) and the secret (32). From the first replacement on, number (8) and history follow, so
    /// that new servers open old backups. Cross certificates are too long for a token; the leader passes them on.
    var tokenBytes: [UInt8] {
        guard self.hasHistory else { return bigEndianBytes(self.createdAt.rawValue) + self.secret }
        var history = self.history
        history.crossCertificates = []
        return bigEndianBytes(self.createdAt.rawValue | Self.historyFollows) + self.secret
            + bigEndianBytes(Int64(self.number)) + history.bytes
    }

    init(clusterID: String, tokenBytes reader: inout ByteReader) throws(CertificatesError) {
        guard let created = reader.readInt64(), let secret = reader.read(Self.secretLength) else {
            throw .malformedToken("too short")
        }
        try self.init(clusterID: clusterID, createdAt: UnixSeconds(created & ~Self.historyFollows), secret: secret)
        guard created & Self.historyFollows != 0 else { return }
        guard let number = reader.readInt64(), self.read(number: number, history: &reader), self.hasHistory else {
            throw .malformedToken("its earlier keys are malformed")
        }
    }
}
