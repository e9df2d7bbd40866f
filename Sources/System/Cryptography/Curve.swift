internal import COpenSSL

/// The NIST curves that are supported for keys (SEC 2: secp256r1, secp384r1, secp521r1).
public enum Curve: Sendable, Hashable, CaseIterable {
    case p256, p384, p521

    public var bits: Int {
        switch self {
        case .p256: 256
        case .p384: 384
        case .p521: 521
        }
    }

    /// The size of a private key, and of each coordinate of a public key.
    var coordinateBytes: Int { (self.bits + 7) / 8 }

    var identifier: ObjectIdentifier {
        switch self {
        case .p256: ObjectIdentifier(1, 2, 840, 10045, 3, 1, 7)
        case .p384: ObjectIdentifier(1, 3, 132, 0, 34)
        case .p521: ObjectIdentifier(1, 3, 132, 0, 35)
        }
    }

    /// The algorithm identifier of keys on this curve, in DER.
    var keyAlgorithm: [UInt8] { Self.keyAlgorithms[self] ?? [] }

    private static let keyAlgorithms = Dictionary(
        uniqueKeysWithValues: Self.allCases.map {
            ($0, DER.sequence(ObjectIdentifier(1, 2, 840, 10045, 2, 1).der, $0.identifier.der))
        })

    /// OpenSSL's number of the curve.
    var number: Int32 {
        switch self {
        case .p256: NID_X9_62_prime256v1
        case .p384: NID_secp384r1
        case .p521: NID_secp521r1
        }
    }
}
