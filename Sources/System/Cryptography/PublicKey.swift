internal import COpenSSL

/// A certificate's public key. Keys are equal when their bytes are equal.
public struct PublicKey: Sendable, Equatable {
    public enum Kind: Sendable, Hashable {
        case elliptic(Curve)
        case rsa(bits: Int)
        case ed25519
    }

    public let kind: Kind
    /// SubjectPublicKeyInfo (RFC 5280 §4.1.2.7).
    public let der: [UInt8]
    /// The key without its algorithm identifier.
    let keyBytes: [UInt8]
    private let handle: KeyHandle

    /// Accepts a point on the curve, or an RSA key with at least 2048 bits.
    init(_ element: DERElement) throws(CryptographyError) {
        var reader = DERReader(element)
        let algorithm = Array(try reader.read(Tag.sequence).bytes)
        self.keyBytes = Array(try reader.readBitBytes())
        try reader.finish()
        (self.kind, self.handle) = try Self.key(algorithm, self.keyBytes)
        self.der = Array(element.bytes)
    }

    public init(der: [UInt8]) throws(CryptographyError) {
        var reader = try DERReader(element: der[...])
        try self.init(reader.read(Tag.sequence))
    }

    init(_ curve: Curve, point: [UInt8]) throws(CryptographyError) {
        try self.init(der: DER.sequence(curve.keyAlgorithm, DER.bits(point)))
    }

    /// An RSA key. Both numbers are big-endian.
    public init(modulus: [UInt8], exponent: [UInt8]) throws(CryptographyError) {
        let numbers = DER.sequence(DER.integer(modulus), DER.integer(exponent))
        try self.init(der: DER.sequence(Self.rsa, DER.bits(numbers)))
    }

    /// A point on the curve. Both coordinates have the curve's full length, with leading zeros.
    public init(_ curve: Curve, x: [UInt8], y: [UInt8]) throws(CryptographyError) {
        guard x.count == curve.coordinateBytes, y.count == x.count else { throw .malformed("a point's length") }
        try self.init(curve, point: [4] + x + y)
    }

    /// An Ed25519 key of 32 bytes.
    public init(ed25519 bytes: [UInt8]) throws(CryptographyError) {
        try self.init(der: DER.sequence(Self.ed25519, DER.bits(bytes)))
    }

    static let rsa = DER.sequence(ObjectIdentifier(1, 2, 840, 113549, 1, 1, 1).der, DER.element(Tag.null, []))
    private static let ed25519 = DER.sequence(ObjectIdentifier(1, 3, 101, 112).der)

    private static func key(_ algorithm: [UInt8], _ key: [UInt8]) throws(CryptographyError) -> (Kind, KeyHandle) {
        Library.start()
        if let curve = Curve.allCases.first(where: { $0.keyAlgorithm == algorithm }) {
            // Accept only the uncompressed format, so that each point has one encoding. OpenSSL rejects points that are
            // not on the curve.
            guard key.first == 4, key.count == 1 + 2 * curve.coordinateBytes else { throw .malformed("a point") }
            return (.elliptic(curve), try KeyHandle(copenssl_elliptic_key(curve.number, key, key.count, nil)))
        }
        if algorithm == Self.ed25519 {
            return (.ed25519, try KeyHandle(EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, nil, key, key.count)))
        }
        guard algorithm == Self.rsa else {
            throw .malformed("a key of an unknown kind: use P-256, P-384, P-521, RSA or Ed25519")
        }
        return try Self.rsaKey(key)
    }

    /// PKCS #1 (RFC 8017 §A.1.1): modulus and exponent. The upper limits prevent a stranger's key from using much
    /// computing time.
    private static func rsaKey(_ key: [UInt8]) throws(CryptographyError) -> (Kind, KeyHandle) {
        var reader = try DERReader(sequence: key[...])
        let modulus = try reader.readMagnitude()
        let exponent = try reader.readMagnitude()
        try reader.finish()
        let bits = modulus.count * 8 - (modulus.first?.leadingZeroBitCount ?? 0)
        guard (2048...16384).contains(bits), (1...4).contains(exponent.count), exponent != [1],
            let last = modulus.last, let lastOfExponent = exponent.last, last & lastOfExponent & 1 == 1
        else { throw .malformed("an RSA key") }
        let (first, second) = (Self.number(modulus), Self.number(exponent))
        defer {
            BN_free(first)
            BN_free(second)
        }
        return (.rsa(bits: bits), try KeyHandle(copenssl_rsa_key(first, second)))
    }

    private static func number(_ bytes: [UInt8]) -> OpaquePointer? { BN_bin2bn(bytes, Int32(bytes.count), nil) }

    public static func == (left: PublicKey, right: PublicKey) -> Bool { left.der == right.der }

    public var bits: Int {
        switch self.kind {
        case .elliptic(let curve): curve.bits
        case .rsa(let bits): bits
        case .ed25519: 256
        }
    }

    /// The SHA-1 of the key without its algorithm (RFC 5280 §4.2.1.2). Certificates refer to keys by this identifier.
    public var identifier: [UInt8] { SHA1.hash(self.keyBytes) }

    func verifies(
        _ signature: [UInt8], of message: [UInt8], _ algorithm: SignatureAlgorithm, usesPSS: Bool = false
    ) -> Bool {
        algorithm.fits(self.kind) && self.handle.verifies(signature, of: message, algorithm, usesPSS: usesPSS)
    }
}
