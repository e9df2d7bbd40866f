import AccessPolicy
import Certificates
import Cryptography
import Foundation
import IdentityProviders
import Testing
import Units

@Suite("Logins in a browser", .timeLimit(.minutes(1))) struct BrowserLoginTests {
    private static let issuer = "https://provider.test"
    private static let back = "http://localhost:8550/oidc/callback"

    private let outside = Outside()
    private let signer: Signer
    private let settings: AuthMethodSettings
    private let sealer = Sealer(.generate())

    init() throws {
        self.signer = try Signer(.es256)
        var settings = AuthMethodSettings()
        settings.kind = .oidc
        settings.discoveryURL = Self.issuer
        settings.algorithms = ["ES256"]
        settings.clientID = "serai"
        settings.clientSecret = "a:b"
        settings.redirectURLs = [Self.back, "https://serai.test/ui/oidc/callback"]
        settings.scopes = ["groups", "openid"]
        settings.classes = ["strong"]
        settings.claims = ["sub": "who"]
        settings.listClaims = ["groups": "groups"]
        self.settings = settings
        let document = ["authorization_endpoint", "token_endpoint", "userinfo_endpoint", "jwks_uri"].map {
            #""\#($0)":"\#(Self.issuer)/\#($0)""#
        }
        self.outside.serve(
            Self.issuer + "/.well-known/openid-configuration",
            #"{"issuer":"\#(Self.issuer)",\#(document.joined(separator: ","))}"#)
        self.outside.serve(Self.issuer + "/jwks_uri", #"{"keys":[\#(try self.signer.webKey())]}"#)
    }

    private func begin(_ verifier: IdentityVerifier) async throws -> [String: String] {
        let url = try await verifier.authorizationURL(
            for: self.settings, method: "people", redirectURL: Self.back, clientNonce: "n", meta: "m")
        #expect(url.hasPrefix(Self.issuer + "/authorization_endpoint?"))
        let items = try #require(URLComponents(string: url)?.queryItems)
        return Dictionary(uniqueKeysWithValues: items.map { ($0.name, $0.value ?? "") })
    }

    /// The provider gives this token for any code.
    private func grant(_ claims: String) throws {
        let token = try self.signer.token(claims)
        self.outside.serve(Self.issuer + "/token_endpoint", #"{"id_token":"\#(token)","access_token":"access"}"#)
    }

    private func claims(_ nonce: String, audience: String = #""serai""#, more: String = "") -> String {
        #"{"iss":"\#(Self.issuer)","sub":"ada","aud":\#(audience),"exp":1800000000,"nonce":"\#(nonce)"\#(more)}"#
    }

    private func end(
        _ verifier: IdentityVerifier, _ state: String, nonce: String = "n", method: String = "people"
    ) async -> String {
        await refusal { () async throws(LoginFailure) in
            try await verifier.identity(
                code: "code", state: state, clientNonce: nonce, by: self.settings, method: method)
        }
    }

    @Test func anyServerEndsWhatAnotherHasBegun() async throws {
        defer { self.signer.remove() }
        let asked = try await self.begin(self.outside.verifier(sealer: self.sealer))
        #expect(asked["response_type"] == "code" && asked["client_id"] == "serai" && asked["redirect_uri"] == Self.back)
        #expect(asked["scope"] == "openid groups" && asked["acr_values"] == "strong")
        #expect(asked["code_challenge_method"] == "S256")
        try self.grant(self.claims(try #require(asked["nonce"])))
        self.outside.serve(Self.issuer + "/userinfo_endpoint", #"{"sub":"ada","groups":["a","b"],"iss":"x"}"#)
        let identity = try await self.outside.verifier(sealer: self.sealer).identity(
            code: "c&d", state: try #require(asked["state"]), clientNonce: "n", by: self.settings, method: "people")
        #expect(identity == ProvenIdentity(values: ["who": "ada"], lists: ["groups": ["a", "b"]], meta: "m"))

        let exchange = try #require(self.outside.requests.first { $0.method == "POST" })
        #expect(exchange.headers["Authorization"] == "Basic " + Data("serai:a%3Ab".utf8).base64EncodedString())
        #expect(!exchange.followsRedirects)
        var form = URLComponents()
        form.percentEncodedQuery = String(decoding: exchange.body, as: UTF8.self)
        let sent = Dictionary(uniqueKeysWithValues: (form.queryItems ?? []).map { ($0.name, $0.value ?? "") })
        #expect(sent["code"] == "c&d" && sent["redirect_uri"] == Self.back)
        #expect(sent["grant_type"] == "authorization_code")
        // The provider got the hash first, and the verifier itself only now (RFC 7636 §4.6).
        let hash = Data(SHA256.hash(try #require(sent["code_verifier"]).utf8).bytes)
        #expect(asked["code_challenge"] == Signer.base64url(hash))
    }

    @Test func onlyTheClientThatBeganTheLoginEndsItAndNotTooLate() async throws {
        defer { self.signer.remove() }
        let verifier = self.outside.verifier(sealer: self.sealer)
        let asked = try await self.begin(verifier)
        let state = try #require(asked["state"])
        try self.grant(self.claims(try #require(asked["nonce"])))
        let expired = "Provider login failed: Expired or missing OAuth state."
        #expect(
            await self.end(verifier, state, nonce: "m")
                == "Provider login failed: the nonce differs from the one that the login began with")
        #expect(await self.end(verifier, state, method: "others") == expired)
        #expect(await self.end(verifier, "") == expired)
        #expect(await self.end(verifier, String(repeating: "A", count: 100_000)) == expired)
        #expect(await self.end(self.outside.verifier(), state) == expired, "of another cluster")
        for position in stride(from: 0, to: state.utf8.count, by: 7) {
            var bytes = Array(state.utf8)
            bytes[position] = bytes[position] == 0x41 ? 0x42 : 0x41
            #expect(await self.end(verifier, String(decoding: bytes, as: UTF8.self)) == expired, "byte \(position)")
        }
        #expect(!self.outside.requests.contains { $0.method == "POST" })
        self.outside.pass(599)
        #expect(await self.end(verifier, state) == "")
        self.outside.pass(1)
        #expect(await self.end(verifier, state) == expired)
    }

    @Test func theTokenMustBeForThisLoginAndThisClient() async throws {
        defer { self.signer.remove() }
        let verifier = self.outside.verifier(sealer: self.sealer)
        let asked = try await self.begin(verifier)
        let (state, nonce) = (try #require(asked["state"]), try #require(asked["nonce"]))
        let stranger = "error validating claims: the token was made for another client id"
        let cases = [
            (self.claims("other"), "error validating claims: Invalid ID token nonce."),
            (self.claims(nonce, audience: #""other""#), stranger),
            (self.claims(nonce, audience: #"["serai","other"]"#), stranger),
            (self.claims(nonce, audience: #"["serai","other"]"#, more: #","azp":"other""#), stranger),
            (self.claims(nonce, audience: #"["serai","other"]"#, more: #","azp":"serai""#), ""),
        ]
        for (claims, expected) in cases {
            try self.grant(claims)
            #expect(await self.end(verifier, state) == expected, "\(claims)")
        }
        self.outside.serve(Self.issuer + "/token_endpoint", #"{"error":"invalid_grant"}"#, status: 400)
        #expect(
            await self.end(verifier, state)
                == "Provider login failed: the provider does not accept the code: invalid_grant")
    }

    @Test func theBrowserIsSentBackToAllowedAddressesOnly() async throws {
        defer { self.signer.remove() }
        let verifier = self.outside.verifier()
        for (url, isAllowed) in [
            (Self.back, true), ("http://localhost:1234/oidc/callback", true),
            ("https://serai.test/ui/oidc/callback", true), ("http://127.0.0.1:8550/oidc/callback", false),
            ("https://localhost:8550/oidc/callback", false), ("http://localhost:8550/other", false),
            ("http://localhost:8550/oidc/callback#x", false), ("http://a@localhost:8550/oidc/callback", false),
            ("https://serai.test:444/ui/oidc/callback", false), ("https://serai.test/ui/oidc/callback?x=1", false),
            ("http://localhost.test/oidc/callback", false), ("", false),
        ] {
            do throws(LoginFailure) {
                _ = try await verifier.authorizationURL(
                    for: self.settings, method: "people", redirectURL: url, clientNonce: "n", meta: "")
                #expect(isAllowed, "\(url)")
            } catch {
                #expect(!isAllowed, "\(url)")
                #expect(error == LoginFailure(.invalid, "unauthorized redirect_uri: \(url)"))
            }
        }
    }
}
