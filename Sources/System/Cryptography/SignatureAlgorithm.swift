internal import COpenSSL

/// The signature algorithms of certificates and requests.
enum SignatureAlgorithm: CaseIterable {
    case ecdsaWithSHA256, ecdsaWithSHA384, ecdsaWithSHA512
    // PKCS #1 v1.5. SHA-1 occurs in old root certificates, whose signatures are not relevant.
    case rsaWithSHA1, rsaWithSHA256, rsaWithSHA384, rsaWithSHA512
    // RSASSA-PSS as Go writes it and BoringSSL demands it: one hash throughout, and a salt of its length.
    case pssWithSHA256, pssWithSHA384, pssWithSHA512
    case ed25519

    private enum Family { case ecdsa, rsa, pss, ed25519 }

    private var family: Family {
        switch self {
        case .ecdsaWithSHA256, .ecdsaWithSHA384, .ecdsaWithSHA512: .ecdsa
        case .rsaWithSHA1, .rsaWithSHA256, .rsaWithSHA384, .rsaWithSHA512: .rsa
        case .pssWithSHA256, .pssWithSHA384, .pssWithSHA512: .pss
        case .ed25519: .ed25519
        }
    }

    private var identifier: ObjectIdentifier {
        switch self {
        case .ecdsaWithSHA256: ObjectIdentifier(1, 2, 840, 10045, 4, 3, 2)
        case .ecdsaWithSHA384: ObjectIdentifier(1, 2, 840, 10045, 4, 3, 3)
        case .ecdsaWithSHA512: ObjectIdentifier(1, 2, 840, 10045, 4, 3, 4)
        case .rsaWithSHA1: ObjectIdentifier(1, 2, 840, 113549, 1, 1, 5)
        case .rsaWithSHA256: ObjectIdentifier(1, 2, 840, 113549, 1, 1, 11)
        case .rsaWithSHA384: ObjectIdentifier(1, 2, 840, 113549, 1, 1, 12)
        case .rsaWithSHA512: ObjectIdentifier(1, 2, 840, 113549, 1, 1, 13)
        case .pssWithSHA256, .pssWithSHA384, .pssWithSHA512: ObjectIdentifier(1, 2, 840, 113549, 1, 1, 10)
        case .ed25519: ObjectIdentifier(1, 3, 101, 112)
        }
    }

    /// Nil when the algorithm includes its own hash.
    var digest: OpaquePointer? {
        switch self {
        case .ecdsaWithSHA256, .rsaWithSHA256, .pssWithSHA256: EVP_sha256()
        case .ecdsaWithSHA384, .rsaWithSHA384, .pssWithSHA384: EVP_sha384()
        case .ecdsaWithSHA512, .rsaWithSHA512, .pssWithSHA512: EVP_sha512()
        case .rsaWithSHA1: EVP_sha1()
        case .ed25519: nil
        }
    }

    /// The algorithm for new signatures with a key on this curve: its hash is as long as the key.
    static func preferred(for curve: Curve) -> SignatureAlgorithm {
        switch curve {
        case .p256: .ecdsaWithSHA256
        case .p384: .ecdsaWithSHA384
        case .p521: .ecdsaWithSHA512
        }
    }

    var usesPSS: Bool { self.family == .pss }

    func fits(_ key: PublicKey.Kind) -> Bool {
        switch key {
        case .elliptic: self.family == .ecdsa
        case .rsa: self.family == .rsa || self.family == .pss
        case .ed25519: self.family == .ed25519
        }
    }

    /// RSA requires an explicit NULL as its parameter (RFC 4055 §5).
    var der: [UInt8] {
        let null: [UInt8] = DER.element(Tag.null, [])
        return DER.sequence(self.identifier.der, self.family == .rsa ? null : self.pssParameters(ofHash: null))
    }

    /// RFC 4055 §3.1. Empty for other families.
    /// - Parameter parameter: NULL or nothing, which §2.1 makes equal.
    private func pssParameters(ofHash parameter: [UInt8]) -> [UInt8] {
        let hashes: [Self: (identifier: ObjectIdentifier, bytes: UInt8)] = [
            .pssWithSHA256: (ObjectIdentifier(2, 16, 840, 1, 101, 3, 4, 2, 1), 32),
            .pssWithSHA384: (ObjectIdentifier(2, 16, 840, 1, 101, 3, 4, 2, 2), 48),
            .pssWithSHA512: (ObjectIdentifier(2, 16, 840, 1, 101, 3, 4, 2, 3), 64),
        ]
        guard let found = hashes[self] else { return [] }
        let hash: [UInt8] = DER.sequence(found.identifier.der, parameter)
        let mask: [UInt8] = DER.sequence(ObjectIdentifier(1, 2, 840, 113549, 1, 1, 8).der, hash)
        return DER.sequence(
            DER.element(Tag.field(0, holdsElements: true), hash), DER.element(Tag.field(1, holdsElements: true), mask),
            DER.element(Tag.field(2, holdsElements: true), DER.integer([found.bytes])))
    }

    private init(pssParameters bytes: ArraySlice<UInt8>) throws(CryptographyError) {
        let found: Self? = Self.allCases.first { one in
            [DER.element(Tag.null, []), []].contains { one.pssParameters(ofHash: $0).elementsEqual(bytes) }
        }
        guard let found else {
            throw .malformed("signed by RSA-PSS, but not with SHA-2 and a salt as long as the hash")
        }
        self = found
    }

    private static let all = Dictionary(Self.allCases.map { ($0.identifier, $0) }) { first, _ in first }

    init(_ content: DERReader) throws(CryptographyError) {
        var reader = content
        let identifier = try reader.readIdentifier()
        guard var found = Self.all[identifier] else {
            throw .malformed("signed by an unknown algorithm: \(identifier)")
        }
        if found.family == .pss { found = try Self(pssParameters: reader.read(Tag.sequence).bytes) }
        if found.family == .rsa, let null = try reader.readIfPresent(Tag.null), !null.content.isEmpty {
            throw .malformed("a null with content")
        }
        try reader.finish()
        self = found
    }

    /// An ECDSA signature consists of two numbers in DER. Other signatures are plain bytes.
    func check(_ signature: ArraySlice<UInt8>) throws(CryptographyError) {
        guard self.family == .ecdsa else { return }
        var reader = try DERReader(sequence: signature)
        _ = try reader.readMagnitude()
        _ = try reader.readMagnitude()
        try reader.finish()
    }
}
