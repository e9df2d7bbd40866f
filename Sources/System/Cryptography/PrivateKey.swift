internal import COpenSSL
import Units

/// A private key on one of the NIST curves, or an RSA key.
public struct PrivateKey: Sendable {
    /// Nil for RSA.
    public let curve: Curve?
    public let publicKey: PublicKey
    /// The key as a big-endian number with the size of the curve: 32 bytes for P-256. For RSA, all numbers in PKCS #1.
    public let number: SecretBytes
    private let handle: KeyHandle

    /// Throws `.malformed` when the number is not a valid key of this curve: it is zero, too large, or has the wrong length.
    public init(_ curve: Curve = .p256, number: SecretBytes) throws(CryptographyError) {
        guard number.count == curve.coordinateBytes else { throw .malformed("a private key's length") }
        let numbers = try KeyNumbers(curve, number)
        let point = try numbers.point()
        self.handle = try numbers.handle(point)
        self.publicKey = try PublicKey(curve, point: point)
        self.curve = curve
        self.number = number
    }

    /// Reads `number` of a key whose public key is known.
    public init(number: SecretBytes, of publicKey: PublicKey) throws(CryptographyError) {
        if case .elliptic(let curve) = publicKey.kind {
            try self.init(curve, number: number)
        } else {
            try self.init(pkcs1: number.bytes)
        }
    }

    /// RFC 8017 §A.1.2, with two primes.
    private init(pkcs1 bytes: [UInt8]) throws(CryptographyError) {
        var reader: DERReader = try .init(sequence: bytes[...])
        guard try reader.readSmallNumber() == 0 else { throw .malformed("a private key's version") }
        let modulus: [UInt8] = try reader.readMagnitude()
        self.publicKey = try PublicKey(modulus: modulus, exponent: reader.readMagnitude())
        // Longer numbers would make a signature take minutes.
        for _ in 0..<6 {
            guard try reader.readMagnitude().count <= modulus.count else { throw .malformed("an RSA key") }
        }
        try reader.finish()
        self.handle = try KeyHandle(
            bytes.withUnsafeBufferPointer { buffer in
                var start: UnsafePointer<UInt8>? = buffer.baseAddress
                return d2i_PrivateKey(EVP_PKEY_RSA, nil, &start, buffer.count)
            })
        self.curve = nil
        self.number = SecretBytes(bytes)
        guard self.publicKey.verifies(try self.sign([0], .rsaWithSHA256), of: [0], .rsaWithSHA256) else {
            throw .malformed("an RSA key whose numbers don't belong together")
        }
    }

    /// Creates a random key.
    public static func generate(_ curve: Curve = .p256) -> PrivateKey {
        var generator = SystemRandomNumberGenerator()
        while true {
            var bytes = (0..<curve.coordinateBytes).map { _ in UInt8.random(in: .min ... .max, using: &generator) }
            bytes[0] &= 0xFF >> UInt8(curve.coordinateBytes * 8 - curve.bits)
            do {
                return try PrivateKey(curve, number: SecretBytes(bytes))
            } catch .malformed {
                // At most one in 2^32 random numbers of this length is too large. Try another one.
            } catch {
                invariant(false, "OpenSSL makes no key: \(error)")
            }
        }
    }

    func sign(_ message: [UInt8], _ algorithm: SignatureAlgorithm) throws(CryptographyError) -> [UInt8] {
        try self.handle.sign(message, algorithm)
    }

    // MARK: - Text

    /// The key in PKCS #8 (RFC 5208), without the curve's name in the inner key.
    public var der: [UInt8] {
        guard let curve else { return DER.sequence(DER.integer(0), PublicKey.rsa, DER.octets(self.number.bytes)) }
        let key = DER.sequence(
            DER.integer(1), DER.octets(self.number.bytes),
            DER.element(Tag.field(1, holdsElements: true), DER.bits(self.publicKey.keyBytes)))
        return DER.sequence(DER.integer(0), curve.keyAlgorithm, DER.octets(key))
    }

    /// The text has no line break at the end.
    public var pem: String { PEM(label: Self.label, bytes: self.der).text }

    private static let label = "PRIVATE KEY"
    private static let oldLabel = "EC PRIVATE KEY"

    /// Reads an unencrypted key in PKCS #8, PKCS #1 or SEC 1 format. The text must contain nothing else.
    public init(pem text: String) throws(CryptographyError) { try self.init(PEM(text)) }

    public init(_ pem: PEM) throws(CryptographyError) {
        switch pem.label {
        case Self.label: try self.init(pkcs8: pem.bytes)
        case Self.oldLabel: try self.init(sec1: pem.bytes, nil)
        case "RSA PRIVATE KEY": try self.init(pkcs1: pem.bytes)
        default: throw .malformed("not a private key")
        }
    }

    private init(pkcs8 bytes: [UInt8]) throws(CryptographyError) {
        var reader = try DERReader(sequence: bytes[...])
        guard try reader.readSmallNumber() == 0 else { throw .malformed("a private key's version") }
        let algorithm = Array(try reader.read(Tag.sequence).bytes)
        let key = try reader.read(Tag.octetString).content
        _ = try reader.readIfPresent(Tag.field(0, holdsElements: true))
        try reader.finish()
        if algorithm == PublicKey.rsa {
            try self.init(pkcs1: Array(key))
            return
        }
        guard let curve = Curve.allCases.first(where: { $0.keyAlgorithm == algorithm }) else {
            throw .malformed("a private key of an unknown kind")
        }
        try self.init(sec1: Array(key), curve)
    }

    private init(sec1 bytes: [UInt8], _ expected: Curve?) throws(CryptographyError) {
        var reader = try DERReader(sequence: bytes[...])
        guard try reader.readSmallNumber() == 1 else { throw .malformed("a private key's version") }
        let number = try reader.read(Tag.octetString).content
        var curve = expected
        if let field = try reader.readIfPresent(Tag.field(0, holdsElements: true)) {
            var inner = DERReader(field)
            let identifier = try inner.readIdentifier()
            try inner.finish()
            curve = Curve.allCases.first { $0.identifier == identifier }
            guard expected == nil || curve == expected else { throw .malformed("a private key of two curves") }
        } else if curve == nil {
            curve = Curve.allCases.first { $0.coordinateBytes == number.count }
        }
        // Ignore the public key, because it follows from the private one.
        _ = try reader.readIfPresent(Tag.field(1, holdsElements: true))
        try reader.finish()
        guard let curve else { throw .malformed("a private key of an unknown kind") }
        try self.init(curve, number: SecretBytes(Array(number)))
    }
}

/// The numbers from which OpenSSL creates a key.
private final class KeyNumbers {
    private let curve: Curve
    private let group: OpaquePointer
    private let number: OpaquePointer

    init(_ curve: Curve, _ bytes: SecretBytes) throws(CryptographyError) {
        Library.start()
        guard let group = EC_GROUP_new_by_curve_name(curve.number) else { throw .openSSL("EC_GROUP_new_by_curve_name") }
        // Use the secure kind: OpenSSL overwrites its memory, and that of its copies, before freeing it.
        guard let number = BN_secure_new() else {
            EC_GROUP_free(group)
            throw .openSSL("BN_secure_new")
        }
        self.curve = curve
        self.group = group
        self.number = number
        let isRead = bytes.withUnsafeBytes {
            BN_bin2bn($0.baseAddress?.assumingMemoryBound(to: UInt8.self), Int32($0.count), number) != nil
        }
        guard isRead else { throw .openSSL("BN_bin2bn") }
        guard BN_is_zero(number) == 0, BN_cmp(number, EC_GROUP_get0_order(group)) < 0 else {
            throw .malformed("a private key out of range")
        }
    }

    deinit {
        BN_clear_free(self.number)
        EC_GROUP_free(self.group)
    }

    /// The public key.
    func point() throws(CryptographyError) -> [UInt8] {
        guard let point = EC_POINT_new(self.group) else { throw .openSSL("EC_POINT_new") }
        defer { EC_POINT_free(point) }
        guard EC_POINT_mul(self.group, point, self.number, nil, nil, nil) == 1 else { throw .openSSL("EC_POINT_mul") }
        var bytes = [UInt8](repeating: 0, count: 1 + 2 * self.curve.coordinateBytes)
        let count = EC_POINT_point2oct(
            self.group, point, POINT_CONVERSION_UNCOMPRESSED, &bytes, bytes.count, nil)
        guard count == bytes.count else { throw .openSSL("EC_POINT_point2oct") }
        return bytes
    }

    func handle(_ point: [UInt8]) throws(CryptographyError) -> KeyHandle {
        try KeyHandle(copenssl_elliptic_key(self.curve.number, point, point.count, self.number))
    }
}
