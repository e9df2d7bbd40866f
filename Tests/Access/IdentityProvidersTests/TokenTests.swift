import AccessPolicy
import Cryptography
import Foundation
import IdentityProviders
import TestSupport
import Testing

@Suite("Signed tokens") struct TokenTests {
    private static let now = Int(Outside.start)
    private static let unknownKey = "no known key successfully validated the token signature"

    private func method(_ signer: Signer, _ algorithms: [TokenSignature]? = nil) -> AuthMethodSettings {
        var settings = AuthMethodSettings()
        settings.publicKeys = [signer.publicKey]
        settings.algorithms = (algorithms ?? [signer.algorithm]).map(\.rawValue)
        settings.claims = ["sub": "who"]
        return settings
    }

    private static let valid = #"{"sub":"ada","iat":\#(now)}"#

    @Test(arguments: TokenSignature.allCases)
    func eachAlgorithmIsCheckedWithItsOwnKeyOnly(algorithm: TokenSignature) async throws {
        let (signer, other) = (try Signer(algorithm), try Signer(algorithm, number: 1))
        defer {
            signer.remove()
            other.remove()
        }
        let verifier = Outside().verifier()
        let token = try signer.token(Self.valid)
        let identity = try await verifier.identity(of: token, by: self.method(signer), method: "test")
        #expect(identity == ProvenIdentity(values: ["who": "ada"]))
        #expect(await verifier.refusal(token, self.method(signer)) == "")
        // The method's former key stops working at once.
        #expect(await verifier.refusal(token, self.method(other)) == Self.unknownKey)
        // The method decides which algorithms are good enough, not the token.
        let others = TokenSignature.allCases.filter { $0 != algorithm }
        let refusal = await verifier.refusal(token, self.method(signer, others))
        #expect(refusal == "error parsing token: it is not signed by an accepted algorithm")
        // The same signature under another algorithm's name.
        for wrong in others {
            let header = #"{"alg":"\#(wrong.rawValue)"}"#
            let forged = try signer.token(Self.valid, header: header)
            #expect(await verifier.refusal(forged, self.method(signer, [wrong])) == Self.unknownKey, "\(wrong)")
        }
    }

    @Test(arguments: [TokenSignature.rs256, .es256, .edDSA])
    func aChangedByteAnywhereIsRefused(algorithm: TokenSignature) async throws {
        let signer = try Signer(algorithm)
        defer { signer.remove() }
        let (verifier, settings) = (Outside().verifier(), self.method(signer))
        let token = Array(try signer.token(Self.valid).utf8)
        #expect(await verifier.refusal(String(decoding: token, as: UTF8.self), settings) == "")
        var generator = SeededGenerator(seed: 21)
        let characters = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_.=+/ ".utf8)
        for position in token.indices {
            var changed = token
            while changed[position] == token[position] {
                changed[position] = characters[Int.random(in: characters.indices, using: &generator)]
            }
            let text = String(decoding: changed, as: UTF8.self)
            #expect(await verifier.refusal(text, settings) != "", "byte \(position) of \(text)")
            changed.remove(at: position)
            let shorter = String(decoding: changed, as: UTF8.self)
            #expect(await verifier.refusal(shorter, settings) != "", "without byte \(position) of \(text)")
        }
    }

    @Test func tokensWithoutAKeyOrWithASharedSecretAreRefused() async throws {
        let signer = try Signer(.rs256)
        defer { signer.remove() }
        var settings = self.method(signer)
        // Even a method that names them does not get them.
        settings.algorithms = ["none", "HS256", "RS256"]
        let verifier = Outside().verifier()
        for name in ["none", "None", "HS256", "rs256", ""] {
            let token = try signer.token(Self.valid, header: #"{"alg":"\#(name)"}"#)
            #expect(await verifier.refusal(token, settings).hasPrefix("error parsing token: "), "\(name)")
            let unsigned = token.split(separator: ".").dropLast().joined(separator: ".") + "."
            #expect(await verifier.refusal(unsigned, settings).hasPrefix("error parsing token: "), "\(name)")
        }
    }

    @Test func whatIsNoStrictTokenIsRefusedBeforeItsSignatureIsChecked() async throws {
        let signer = try Signer(.es256)
        defer { signer.remove() }
        let (verifier, settings) = (Outside().verifier(), self.method(signer))
        let good = try signer.token(Self.valid)
        let texts = [
            "", ".", "..", "a.b.c", good + ".", "." + good, good + "=", " " + good, good + "\n",
            String(repeating: "a", count: 100_000), "{}",
            try signer.token(Self.valid, header: #"{"alg":"ES256","crit":["x"],"x":1}"#),
            try signer.token(Self.valid, header: #"{"alg":"ES256","alg":"ES256"}"#),
            try signer.token(Self.valid, header: #"{"alg":"ES256"}{}"#),
            try signer.token(Self.valid, header: #"{"alg":"ES256","kid":7}"#),
            try signer.token(Self.valid, header: #"{"alg":"ES256"}]x"#), try signer.token(Self.valid + "]"),
            try signer.token(Self.valid + "x"), try signer.token("[1]"), try signer.token(#"{"iat":1,"iat":2}"#),
            try signer.token(#"{"a":"# + String(repeating: "[", count: 10_000)),
        ]
        for text in texts {
            let refusal = await verifier.refusal(text, settings)
            #expect(refusal.hasPrefix("error parsing token: "), "\(text.prefix(200)): \(refusal)")
        }
    }

    // MARK: - Claims

    private struct Case: Sendable, CustomTestStringConvertible {
        var claims: String
        var refusal: String
        var change: @Sendable (inout AuthMethodSettings) -> Void = { _ in }
        var testDescription: String { self.claims }
    }

    @Test func timesIssuerAndAudienceAreChecked() async throws {
        let signer = try Signer(.edDSA)
        defer { signer.remove() }
        let (late, early) = ("token is expired (exp)", "token not valid yet (nbf)")
        let now = Self.now
        let cases = [
            Case(claims: #"{"sub":"a"}"#, refusal: "no issue time, notbefore, or expiration time encoded in token"),
            Case(claims: #"{"iat":\#(now),"exp":\#(now - 59)}"#, refusal: ""),
            Case(claims: #"{"nbf":1,"exp":\#(now - 61)}"#, refusal: late),
            Case(claims: #"{"nbf":1,"exp":\#(now - 1)}"#, refusal: late) { $0.clockSkewLeeway = -1 },
            Case(claims: #"{"nbf":1,"exp":\#(now - 299)}"#, refusal: "") { $0.clockSkewLeeway = 300 },
            Case(claims: #"{"nbf":\#(now + 59),"exp":\#(now + 100)}"#, refusal: ""),
            Case(claims: #"{"nbf":\#(now + 61),"exp":\#(now + 100)}"#, refusal: early),
            Case(
                claims: #"{"nbf":1,"iat":\#(now + 61),"exp":\#(now + 100)}"#,
                refusal: "token issued in the future (iat)"),
            // Without an end: 150 seconds after the beginning, and the clocks may differ by 60.
            Case(claims: #"{"iat":\#(now - 209)}"#, refusal: ""),
            Case(claims: #"{"iat":\#(now - 211)}"#, refusal: late),
            Case(claims: #"{"iat":\#(now - 1000)}"#, refusal: "") { $0.expirationLeeway = 1000 },
            // Without a beginning: 150 seconds before the end.
            Case(claims: #"{"exp":\#(now + 209)}"#, refusal: ""),
            Case(claims: #"{"exp":\#(now + 211)}"#, refusal: early),
            Case(claims: #"{"exp":\#(now + 1000)}"#, refusal: "") { $0.notBeforeLeeway = 1000 },
            Case(claims: #"{"iat":1,"exp":"\#(now + 100)"}"#, refusal: "exp is not a time in seconds"),
            Case(claims: #"{"iat":1,"exp":1e999}"#, refusal: "exp is not a time in seconds"),
            Case(claims: #"{"iat":\#(now),"iss":"https://b"}"#, refusal: "invalid issuer claim (iss)") {
                $0.issuer = "https://a"
            },
            Case(claims: #"{"iat":\#(now),"iss":"https://a"}"#, refusal: "") { $0.issuer = "https://a" },
            Case(
                claims: #"{"iat":\#(now),"aud":"x"}"#,
                refusal: "audience claim found in JWT but no audiences are bound"),
            Case(claims: #"{"iat":\#(now),"aud":["x","y"]}"#, refusal: "") { $0.audiences = ["z", "y"] },
            Case(claims: #"{"iat":\#(now),"aud":"xy"}"#, refusal: "aud claim does not match any bound audience") {
                $0.audiences = ["x", "y"]
            },
            Case(claims: #"{"iat":\#(now)}"#, refusal: "aud claim does not match any bound audience") {
                $0.audiences = ["x"]
            },
            // The sign for Kelvin is no K, although Unicode calls them equivalent.
            Case(
                claims: #"{"iat":\#(now),"aud":"\u212Aiosk"}"#, refusal: "aud claim does not match any bound audience"
            ) { $0.audiences = ["Kiosk"] },
            Case(claims: #"{"iat":\#(now),"iss":"accounts.google.com"}"#, refusal: "") {
                $0.issuer = "https://accounts.google.com"
            },
        ]
        let verifier = Outside().verifier()
        for one in cases {
            var settings = self.method(signer)
            one.change(&settings)
            let refusal = await verifier.refusal(try signer.token(one.claims), settings)
            #expect(refusal == (one.refusal.isEmpty ? "" : "error validating claims: " + one.refusal), "\(one.claims)")
        }
    }

    @Test func claimsGetTheNamesOfBindingRules() async throws {
        let signer = try Signer(.es256)
        defer { signer.remove() }
        var settings = self.method(signer)
        settings.claims = [
            "sub": "who", "/a/b~1c/1": "deep", "admin": "flag", "number": "big", "part": "part", "null": "null",
            "none": "none", "/a/b~1c/01": "index", "/a/b~1c/-1": "minus",
        ]
        settings.listClaims = ["groups": "groups", "sub": "one", "/a/none": "nothing"]
        let claims = """
            {"iat":\(Self.now),"sub":"ada","a":{"b/c":["x","y"]},"admin":true,"number":9007199254740993,"part":-5.7,
            "null":null,"groups":["g",7,false,""]}
            """
        let verifier = Outside().verifier()
        let identity = try await verifier.identity(of: try signer.token(claims), by: settings, method: "test")
        #expect(
            identity.values == [
                "who": "ada", "deep": "y", "flag": "true", "big": "9007199254740993", "part": "-5",
            ])
        #expect(identity.lists == ["groups": ["g", "7", "false"], "one": ["ada"]])
        settings.claims = ["a": "object"]
        #expect(
            await verifier.refusal(try signer.token(claims), settings)
                == "error converting claim 'a' to string from unknown type object")
    }
}
