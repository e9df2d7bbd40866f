import FoundationEssentials
import JSON
import MeshPolicy
import Protocol
import Registry
import Testing
import Units

@Suite("Intentions that demand a token")
struct TokenTests {
    private static let provider =
        #"{"Kind":"jwt-provider","Name":"Okta","Issuer":"https://okta","#
        + #""JSONWebKeySet":{"Remote":{"URI":"https://okta/keys","CacheDuration":"1m"}}}"#

    private func request(_ payload: String? = nil, path: String = "/") throws -> RequestFacts {
        var request = RequestFacts(method: "GET", path: path)
        if let payload { request.tokens["okta"] = try JSONValue.parse(payload) }
        return request
    }

    private func shelf(_ intentions: String) throws -> Shelf {
        var shelf = Shelf()
        try shelf.write(#"{"Kind":"proxy-defaults","Config":{"protocol":"http"}}"#)
        try shelf.write(Self.provider)
        try shelf.write(intentions)
        return shelf
    }

    @Test func everyRequestNeedsTheTokenOfTheDestination() throws {
        let rules = try self.shelf(
            #"{"Kind":"service-intentions","Name":"api","JWT":{"Providers":[{"Name":"okta"}]},"#
                + #""Sources":[{"Name":"web","Action":"allow"}]}"#
        ).registry.rules(toward: "api", fallback: .allow).value
        for source in ["web", "other"] {
            #expect(rules.decide(from: source, request: try self.request()) == .deny)
            #expect(rules.decide(from: source, request: try self.request("{}")) == .allow)
            #expect(rules.decide(from: source, request: nil) == .deny)
            #expect(rules.explain(from: source, request: try self.request()).reason == .noToken)
        }
    }

    @Test func aPermissionMayNeedAClaim() throws {
        let shelf = try self.shelf(
            """
            {"Kind":"service-intentions","Name":"api","Sources":[{"Name":"web","Permissions":[
              {"Action":"allow","HTTP":{"PathPrefix":"/admin"},"JWT":{"Providers":[
                {"Name":"okta","VerifyClaims":[{"Path":["perms","role"],"Value":"admin"}]}]}},
              {"Action":"deny","HTTP":{"PathPrefix":"/admin"}},
              {"Action":"allow","HTTP":{"PathPrefix":"/"}}]}]}
            """)
        let rules = shelf.registry.rules(toward: "api", fallback: .deny).value
        #expect(rules.tokenProviders == ["okta"])
        let cases: [(String?, String, Intention.Action)] = [
            (nil, "/", .allow), (nil, "/admin", .deny), (#"{"perms":{"role":"user"}}"#, "/admin", .deny),
            (#"{"perms":"admin"}"#, "/admin", .deny), (#"{"perms":{"role":"admin"}}"#, "/admin", .allow),
            (#"{"perms":{"role":["user","admin"]}}"#, "/admin", .allow),
        ]
        for (payload, path, wanted) in cases {
            #expect(rules.decide(from: "web", request: try self.request(payload, path: path)) == wanted)
        }
    }

    /// The older API replaces single intentions. The others must keep their tokens.
    @Test func aChangeOfAnotherIntentionKeepsTheToken() throws {
        let shelf = try self.shelf(
            #"{"Kind":"service-intentions","Name":"api","JWT":{"Providers":[{"Name":"okta"}]},"Sources":[{"Name":"web","#
                + #""Permissions":[{"Action":"allow","HTTP":{"PathPrefix":"/"},"JWT":{"Providers":[{"Name":"okta","#
                + #""VerifyClaims":[{"Path":["role"],"Value":"admin"}]}]}}]}]}"#)
        let added = Intention(source: "cron", destination: "api", rule: .action(.allow))
        guard case .put(let document) = try shelf.registry.document(after: .put(added)) else {
            Issue.record("nothing changes")
            return
        }
        let text = String(decoding: document.body, as: UTF8.self)
        #expect(text.contains(#""JWT":{"Providers":[{"Name":"okta"}]}"#))
        #expect(text.contains(#""VerifyClaims":[{"Path":["role"],"Value":"admin"}]"#))
    }

    @Test func aProviderThatIsNeededStays() throws {
        var shelf = Shelf()
        try shelf.write(#"{"Kind":"proxy-defaults","Config":{"protocol":"http"}}"#)
        let entry = try ConfigEntry(
            #"{"Kind":"service-intentions","Name":"api","JWT":{"Providers":[{"Name":"okta"}]},"#
                + #""Sources":[{"Name":"web","Action":"allow"}]}"#)
        #expect(shelf.registry.conflict(writing: entry)?.contains("there is no jwt-provider \"okta\"") == true)
        try shelf.write(Self.provider)
        #expect(shelf.registry.conflict(writing: entry) == nil)
        #expect(shelf.registry.conflict(deleting: .jwtProvider, "okta") == nil)
        try shelf.apply { command in
            command.documentPut.kind = entry.kind.rawValue
            command.documentPut.name = entry.documentName
            command.documentPut.body = .init(entry.body)
        }
        #expect(shelf.registry.conflict(deleting: .jwtProvider, "okta")?.contains("\"api\" need it") == true)
    }

    @Test(arguments: [
        (#""Issuer":"x""#, "JSONWebKeySet: "),
        (#""JSONWebKeySet":{"Local":{"JWKS":"W10="}}"#, "JSONWebKeySet.Local.JWKS: "),
        (#""JSONWebKeySet":{"Remote":{"URI":"ftp://x"}}"#, "JSONWebKeySet.Remote.URI: "),
        (
            #""JSONWebKeySet":{"Remote":{"URI":"https://x"}},"Locations":[{"Header":{"Name":"a b"}}]"#,
            "Locations[0].Header.Name: "
        ),
        (#""JSONWebKeySet":{"Remote":{"URI":"https://x"}},"Locations":[{}]"#, "Locations[0]: "),
    ])
    func aWrongProviderIsRefusedByName(_ fields: String, _ beginning: String) {
        let refusal = ConfigEntry.refusal(#"{"Kind":"jwt-provider","Name":"p",\#(fields)}"#)
        #expect(refusal.hasPrefix(beginning), "\(refusal)")
    }

    @Test func equalKeysMakeEqualTexts() {
        let (first, second) = (
            #"{"kty":"RSA","kid":"a","n":"AQ","e":"AQAB","x5c":["…"]}"#, #"{"kty":"EC","crv":"P-256"}"#
        )
        let keys = TokenProvider.publicKeys(in: Array(#"{"keys":[\#(first),\#(second)]}"#.utf8))
        #expect(keys != nil)
        #expect(keys == TokenProvider.publicKeys(in: Array(#"{"keys":[\#(second),\#(first)]}"#.utf8)))
        for bad in [
            "", "{}", "[]", #"{"keys":[]}"#, #"{"keys":[{"kty":"oct","k":"secret"}]}"#, #"{"keys":{"kty":"RSA"}}"#,
        ] {
            #expect(TokenProvider.publicKeys(in: Array(bad.utf8)) == nil)
        }
    }
}
