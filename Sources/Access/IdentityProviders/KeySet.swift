import Certificates
import Cryptography
import JSON
import Units

/// The public keys of an identity provider.
public struct KeySet: Sendable, Equatable {
    public struct Key: Sendable, Equatable {
        var id: String?
        /// The only algorithm that the provider uses it with; nil for any that fits.
        var algorithm: TokenSignature?
        public var key: PublicKey
    }

    /// A token without a key id is tried with each of them, so there must not be too many.
    static let most = 100

    public private(set) var keys: [Key]

    /// A text that can't be read is left out, because earlier versions have stored such ones.
    /// - Parameter texts: public keys and certificates in PEM. They have no ids: a token may name any.
    public init(pem texts: [String]) throws(IdentityError) {
        self.keys = texts.flatMap { (try? Self.keys(pem: $0)) ?? [] }
        guard (1...Self.most).contains(self.keys.count) else {
            throw .settings("an auth method needs 1 to \(Self.most) readable public keys, and has \(self.keys.count)")
        }
    }

    /// Returns at least one key.
    static func keys(pem text: String) throws(CryptographyError) -> [Key] {
        let blocks = try PEM.all(in: text)
        if blocks.isEmpty { throw .malformed("no public key or certificate in PEM") }
        return try blocks.map { block throws(CryptographyError) in
            // Consul ignores the label, and its tutorial has a public key under that of a certificate.
            let isCertificate = block.label == Certificate.pemLabel && (try? PublicKey(der: block.bytes)) == nil
            return Key(key: try isCertificate ? Certificate(der: block.bytes).publicKey : PublicKey(der: block.bytes))
        }
    }

    /// A JSON Web Key Set (RFC 7517 §5). Keys of unknown kinds or for other purposes are left out.
    public init(json bytes: [UInt8]) throws(IdentityError) {
        guard case .array(let all)? = JSONValue.strictObject(bytes)?["keys"] else {
            throw .provider("its keys are not a JSON Web Key Set")
        }
        guard all.count <= Self.most else { throw .provider("it has more than \(Self.most) keys") }
        self.keys = all.compactMap { Self.key($0.fields.given) }
    }

    /// The keys that may have signed this token.
    func candidates(for token: SignedToken) -> some Sequence<PublicKey> {
        self.keys.lazy.filter {
            (token.keyID == nil || $0.id == nil || $0.id == token.keyID)
                && ($0.algorithm == nil || $0.algorithm == token.algorithm)
        }.map(\.key)
    }

    private static func key(_ fields: [String: JSONValue]) -> Key? {
        guard fields["use"].map({ $0.text == "sig" }) ?? true,
            fields["key_ops"].map({ $0.elements.contains(.string("verify")) }) ?? true,
            let key = Self.publicKey(fields)
        else { return nil }
        var algorithm: TokenSignature?
        if let name = fields["alg"] {
            guard let known = name.text.flatMap(TokenSignature.init) else { return nil }
            algorithm = known
        }
        return Key(id: fields["kid"]?.text, algorithm: algorithm, key: key)
    }

    /// RFC 7518 §6 and, for Ed25519, RFC 8037 §2.
    private static func publicKey(_ fields: [String: JSONValue]) -> PublicKey? {
        // Some providers add the padding of base64.
        func number(_ name: String) -> [UInt8]? {
            fields[name]?.text.flatMap { Base64URL.decode(String($0.prefix { $0 != "=" })) }
        }
        switch fields["kty"]?.text {
        case "RSA":
            guard let modulus = number("n"), let exponent = number("e") else { return nil }
            return try? PublicKey(modulus: modulus, exponent: exponent)
        case "EC":
            let curves: [String: Curve] = ["P-256": .p256, "P-384": .p384, "P-521": .p521]
            guard let curve = fields["crv"]?.text.flatMap({ curves[$0] }), let x = number("x"), let y = number("y")
            else { return nil }
            return try? PublicKey(curve, x: x, y: y)
        case "OKP":
            guard fields["crv"]?.text == "Ed25519", let x = number("x") else { return nil }
            return try? PublicKey(ed25519: x)
        default: return nil
        }
    }
}
