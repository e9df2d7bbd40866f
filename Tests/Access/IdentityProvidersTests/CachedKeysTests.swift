import AccessPolicy
import Cryptography
import IdentityProviders
import Testing

@Suite("Keys that a provider publishes", .timeLimit(.minutes(1))) struct CachedKeysTests {
    private static let url = "https://provider.test/keys"
    private static let unknownKey = "no known key successfully validated the token signature"
    /// Valid for a long time, so that only the keys decide.
    private static let claims = #"{"sub":"ada","iat":1700000000,"exp":1800000000}"#

    private let outside = Outside()
    private let signer: Signer
    private let settings: AuthMethodSettings

    init() throws {
        self.signer = try Signer(.es256)
        var settings = AuthMethodSettings()
        settings.keysURL = Self.url
        settings.authorities = "the CA"
        settings.algorithms = ["ES256"]
        self.settings = settings
        self.outside.serve(Self.url, #"{"keys":[\#(try self.signer.webKey())]}"#)
    }

    @Test func manyLoginsAtOnceCauseOneRequest() async throws {
        defer { self.signer.remove() }
        let (verifier, settings, token) = (self.outside.verifier(), self.settings, try self.signer.token(Self.claims))
        let refusals = await withTaskGroup(of: String.self) { group in
            for _ in 0..<200 { group.addTask { await verifier.refusal(token, settings) } }
            return await group.reduce(into: Set()) { $0.insert($1) }
        }
        #expect(refusals == [""])
        #expect(self.outside.requests.count == 1)
        #expect(self.outside.requests.first?.authorities == "the CA")
        #expect(self.outside.requests.first?.followsRedirects == true)
    }

    @Test func anUnknownKeyIsAskedForAtMostEveryFiveSeconds() async throws {
        let next = try Signer(.es256)
        defer {
            self.signer.remove()
            next.remove()
        }
        let verifier = self.outside.verifier()
        let token = try next.token(Self.claims, header: #"{"alg":"ES256","kid":"two"}"#)
        #expect(await verifier.refusal(try self.signer.token(Self.claims), self.settings) == "")
        self.outside.serve(Self.url, #"{"keys":[\#(try next.webKey(id: "two"))]}"#)
        for _ in 0..<10 { #expect(await verifier.refusal(token, self.settings) == Self.unknownKey) }
        #expect(self.outside.requests.count == 1)
        self.outside.pass(5)
        #expect(await verifier.refusal(token, self.settings) == "")
        #expect(self.outside.requests.count == 2)
        // The first key has been withdrawn.
        #expect(await verifier.refusal(try self.signer.token(Self.claims), self.settings) == Self.unknownKey)
    }

    @Test func aProviderThatIsGoneLocksOutNobodyWhoseKeyIsKnown() async throws {
        defer { self.signer.remove() }
        let (verifier, token) = (self.outside.verifier(), try self.signer.token(Self.claims))
        #expect(await verifier.refusal(token, self.settings) == "")
        self.outside.setGone(true)
        for _ in 0..<23 {
            self.outside.pass(3600)
            #expect(await verifier.refusal(token, self.settings) == "")
        }
        self.outside.pass(3600)
        let gone = "the identity provider can't be used: connection refused"
        #expect(await verifier.refusal(token, self.settings) == gone)
        self.outside.pass(5)
        self.outside.setGone(false)
        #expect(await verifier.refusal(token, self.settings) == "")
    }

    @Test func aWithdrawnKeyIsRefusedWithinAnHour() async throws {
        defer { self.signer.remove() }
        let (verifier, token) = (self.outside.verifier(), try self.signer.token(Self.claims))
        #expect(await verifier.refusal(token, self.settings) == "")
        self.outside.serve(Self.url, #"{"keys":[]}"#)
        self.outside.pass(3600)
        #expect(await verifier.refusal(token, self.settings) == Self.unknownKey)
    }

    @Test func keysAreRenewedWhileLoginsGoOn() async throws {
        defer { self.signer.remove() }
        let (verifier, token) = (self.outside.verifier(), try self.signer.token(Self.claims))
        #expect(await verifier.refusal(token, self.settings) == "")
        self.outside.pass(299)
        #expect(await verifier.refusal(token, self.settings) == "")
        #expect(self.outside.requests.count == 1)
        self.outside.pass(1)
        #expect(await verifier.refusal(token, self.settings) == "")
        while self.outside.requests.count < 2 { await Task.yield() }
        #expect(await verifier.refusal(token, self.settings) == "")
    }

    @Test func whatIsNoKeySetIsRefusedAndUnknownKeysAreLeftOut() async throws {
        defer { self.signer.remove() }
        let (token, key) = (try self.signer.token(Self.claims), try self.signer.webKey())
        let cut = key.replacing(#""x":""#, with: #""x":"AA"#)
        let texts: [(String, Int, String)] = [
            ("", 200, "its keys are not a JSON Web Key Set"), ("{}", 200, "its keys are not a JSON Web Key Set"),
            (#"{"keys":[\#(key)]}"#, 500, "it responds with the status 500"),
            (
                #"{"keys":[\#(Array(repeating: key, count: 101).joined(separator: ","))]}"#, 200,
                "it has more than 100 keys"
            ),
        ]
        for (text, status, reason) in texts {
            self.outside.serve(Self.url, text, status: status)
            let refusal = await self.outside.verifier().refusal(token, self.settings)
            #expect(refusal == "the identity provider can't be used: \(reason)")
        }
        let strange = [
            #"{"kty":"oct","k":"AAAA"}"#, "7", cut, #"{"kty":"EC","crv":"P-1"}"#, #"{"kty":"RSA","n":"AQ","e":"AQ"}"#,
        ]
        self.outside.serve(Self.url, #"{"keys":[\#(strange.joined(separator: ","))]}"#)
        #expect(await self.outside.verifier().refusal(token, self.settings) == Self.unknownKey)
        self.outside.serve(Self.url, #"{"keys":[\#((strange + [key]).joined(separator: ","))]}"#)
        #expect(await self.outside.verifier().refusal(token, self.settings) == "")
        // A key for encryption, or for another algorithm, checks no signature.
        for more in [#""use":"enc""#, #""alg":"ES384""#, #""alg":"x""#, #""key_ops":["sign"]"#] {
            self.outside.serve(Self.url, #"{"keys":[{\#(more),\#(key.dropFirst())]}"#)
            #expect(await self.outside.verifier().refusal(token, self.settings) == Self.unknownKey, "\(more)")
        }
    }

    @Test func discoveryMustBeForTheSameIssuerAndStayEncrypted() async throws {
        defer { self.signer.remove() }
        let issuer = "https://provider.test"
        var settings = self.settings
        settings.keysURL = ""
        settings.discoveryURL = issuer
        let page = issuer + "/.well-known/openid-configuration"
        let token = try self.signer.token(#"{"iss":"\#(issuer)","aud":"x","exp":1800000000}"#)
        self.outside.serve(page, #"{"issuer":"\#(issuer)","jwks_uri":"\#(Self.url)"}"#)
        #expect(await self.outside.verifier().refusal(token, settings) == "")
        let endless = try self.signer.token(#"{"iss":"\#(issuer)","iat":\#(Int(Outside.start))}"#)
        #expect(
            await self.outside.verifier().refusal(endless, settings)
                == "error validating claims: the token has no expiry time (exp)")
        let other = try self.signer.token(#"{"iss":"https://other.test","exp":1800000000}"#)
        let refusal = await self.outside.verifier().refusal(other, settings)
        #expect(refusal == "error validating claims: invalid issuer claim (iss)")
        for document in [
            #"{"issuer":"https://other.test","jwks_uri":"\#(Self.url)"}"#, #"{"issuer":"\#(issuer)"}"#, "[]",
            #"{"issuer":"\#(issuer)","jwks_uri":"http://provider.test/keys"}"#,
        ] {
            self.outside.serve(page, document)
            let refusal = await self.outside.verifier().refusal(token, settings)
            #expect(refusal.hasPrefix("the identity provider can't be used: "), "\(refusal)")
        }
    }
}
