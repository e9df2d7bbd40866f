/// The signatures of JSON Web Tokens that public keys can check (RFC 7518 §3.1, RFC 8037 §3.1).
public enum TokenSignature: String, Sendable, CaseIterable {
    case rs256 = "RS256"
    case rs384 = "RS384"
    case rs512 = "RS512"
    case ps256 = "PS256"
    case ps384 = "PS384"
    case ps512 = "PS512"
    case es256 = "ES256"
    case es384 = "ES384"
    case es512 = "ES512"
    case edDSA = "EdDSA"

    fileprivate var algorithm: SignatureAlgorithm {
        switch self {
        case .rs256, .ps256: .rsaWithSHA256
        case .rs384, .ps384: .rsaWithSHA384
        case .rs512, .ps512: .rsaWithSHA512
        case .es256: .ecdsaWithSHA256
        case .es384: .ecdsaWithSHA384
        case .es512: .ecdsaWithSHA512
        case .edDSA: .ed25519
        }
    }

    fileprivate var usesPSS: Bool {
        switch self {
        case .ps256, .ps384, .ps512: true
        case .rs256, .rs384, .rs512, .es256, .es384, .es512, .edDSA: false
        }
    }

    /// Unlike in certificates, the curve follows from the algorithm.
    fileprivate var curve: Curve? {
        switch self {
        case .es256: .p256
        case .es384: .p384
        case .es512: .p521
        case .rs256, .rs384, .rs512, .ps256, .ps384, .ps512, .edDSA: nil
        }
    }
}

extension PublicKey {
    /// False also when the key is of another kind than the algorithm.
    public func verifies(_ signature: [UInt8], of message: [UInt8], as algorithm: TokenSignature) -> Bool {
        guard let curve = algorithm.curve else {
            // OpenSSL also accepts signatures without their leading zeros (RFC 8017 §8.1.2).
            if case .rsa(let bits) = self.kind, signature.count != (bits + 7) / 8 { return false }
            return self.verifies(signature, of: message, algorithm.algorithm, usesPSS: algorithm.usesPSS)
        }
        // Two numbers of the curve's length (RFC 7518 §3.4). OpenSSL expects them in DER.
        let size = curve.coordinateBytes
        guard self.kind == .elliptic(curve), signature.count == 2 * size else { return false }
        let numbers = DER.sequence(
            DER.integer(Array(signature.prefix(size))), DER.integer(Array(signature.suffix(size))))
        return self.verifies(numbers, of: message, algorithm.algorithm)
    }
}
