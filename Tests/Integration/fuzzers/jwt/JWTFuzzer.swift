import AccessPolicy
import Certificates
import Cryptography
import FuzzDriver
import IdentityProviders
import JSON
import Units

/// Input: a token, or its header, claims and signature as three lines before their encoding. No token has a valid signature,
/// because nobody has the keys. Claims that pass the checks must name the issuer and the audience of the auth method.
private struct Method {
    private let keys: KeySet
    private var settings = AuthMethodSettings()
    private let algorithms = TokenSignature.allCases.filter { $0 != .rs384 }

    init() throws {
        let rsa = try PublicKey(modulus: Array(repeating: 0xC3, count: 256), exponent: [1, 0, 1])
        let edwards = try PublicKey(ed25519: [0x58] + Array(repeating: 0x66, count: 31))
        let keys = [rsa, edwards] + [Curve.p256, .p384, .p521].map { PrivateKey.generate($0).publicKey }
        self.keys = try KeySet(pem: keys.map { PEM(label: "PUBLIC KEY", bytes: $0.der).text })
        (self.settings.issuer, self.settings.audiences) = ("https://issuer.test", ["serai"])
        self.settings.claims = ["sub": "name", "n": "number", "/a/0/b~1c": "deep"]
        self.settings.listClaims = ["groups": "groups"]
    }

    func check(_ input: [UInt8]) {
        self.check(String(decoding: input, as: UTF8.self))
        let parts = input.split(separator: UInt8(ascii: "\n"), maxSplits: 2, omittingEmptySubsequences: false)
        self.check(parts.map { Base64URL.encode(Array($0)) }.joined(separator: "."))
    }

    private func check(_ text: String) {
        guard let token = try? SignedToken(text, accepting: self.algorithms) else { return }
        invariant(token.algorithm != .rs384, "a token has chosen its own algorithm")
        invariant(!token.isSigned(by: self.keys), "a signature was made without the key")
        guard (try? self.settings.check(token.claims, now: 1000, issuer: self.settings.issuer)) != nil else { return }
        let audiences = token.claims["aud"].map { [$0] + $0.elements } ?? []
        invariant(token.claims["iss"]?.text == self.settings.issuer, "another issuer passes")
        invariant(audiences.contains(.string("serai")), "another audience passes")
        guard let identity = try? self.settings.identity(from: token.claims) else { return }
        invariant(identity.values["name"] == nil || token.claims["sub"] != nil, "a missing claim has a value")
    }
}

@main
struct Fuzzer {
    static func main() throws { FuzzDriver.run(try Method().check) }
}
