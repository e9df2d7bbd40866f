import Certificates
import Cryptography
import FuzzDriver
import IdentityProviders
import Units

/// Tokens with signatures of the right lengths that no key has made.
private let tokens: [SignedToken] = [("RS256", 256), ("PS256", 256), ("ES256", 64), ("ES512", 132), ("EdDSA", 64)]
    .compactMap { name, length in
        let parts = [Array(#"{"alg":"\#(name)"}"#.utf8), Array("{}".utf8), Array(repeating: 1, count: length)]
        return try? SignedToken(parts.map(Base64URL.encode).joined(separator: "."), accepting: TokenSignature.allCases)
    }

/// Input: the keys of an identity provider, as a JSON Web Key Set or in PEM. Each key that is taken must be one that the reader
/// of DER takes, too, and none may accept a signature that it has not made.
private func check(_ input: [UInt8]) {
    invariant(tokens.count == 5, "the fuzzer's own tokens are refused")
    for case let set? in [try? KeySet(json: input), try? KeySet(pem: [String(decoding: input, as: UTF8.self)])] {
        for entry in set.keys {
            invariant((try? PublicKey(der: entry.key.der)) == entry.key, "a key can't be read again")
            if case .rsa(let bits) = entry.key.kind { invariant(bits >= 2048, "an RSA key of \(bits) bits") }
        }
        invariant(!tokens.contains { $0.isSigned(by: set) }, "a key accepts a signature that it has not made")
    }
}

@main
struct Fuzzer {
    static func main() { FuzzDriver.run(check) }
}
