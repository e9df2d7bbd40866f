import APIFixtures
import TestSupport
import Testing

@Suite(.inBothRoles) struct AuthMethodWarningTests {
    let access = AccessFixture()

    /// The warning in the answer to a write that succeeds; "" for none.
    private func warning(_ path: String, _ body: String, as root: String) async -> String {
        let reply = await self.access.ask("PUT", "acl/" + path, body, as: root)
        #expect(reply.status == 200, "\(reply.short)")
        return reply.headers.first { $0.name == "X-Serai-Warning" }?.value ?? ""
    }

    @Test(
        "A credential in a URL gets a warning, and only those who may write the method can read it",
        arguments: [
            ("JWKSURL", #""Type":"jwt","Config":{"JWKSURL":"https://u:SEKRET@id.test/p"}"#),
            ("JWKSURL", #""Type":"jwt","Config":{"JWKSURL":"https://id.test/p?token=SEKRET"}"#),
            ("OIDCDiscoveryURL", #""Type":"jwt","Config":{"OIDCDiscoveryURL":"https://u:SEKRET@id.test"}"#),
            ("Host", #""Type":"kubernetes","Config":{"Host":"u:SEKRET@id.test","CACert":"c","ServiceAccountJWT":"j"}"#),
        ])
    func credentials(field: String, settings: String) async {
        let root = await self.access.bootstrap()
        let warning = await self.warning("auth-method", #"{"Name":"ci",\#(settings)}"#, as: root)
        #expect(warning == "\(field) contains a credential, which is not encrypted in Raft's log and in backups")
        #expect(await self.access.ask("GET", "acl/auth-method/ci", as: root).body.contains("SEKRET"))
        let reader = await self.access.token(#"acl = "read""#, by: root)
        let shown = await self.access.ask("GET", "acl/auth-method/ci", as: reader).body
        #expect(shown.contains("id.test") && !shown.contains("SEKRET"))
    }

    @Test("A selector on a claim without a mapping gets a warning, also when the method loses the mapping")
    func unmappedClaims() async {
        let root = await self.access.bootstrap()
        let method = #"{"Name":"ci","Type":"jwt","Config":{"JWKSURL":"https://id.test/keys?p=signin""#
        let mappings = #","ClaimMappings":{"t":"team"},"ListClaimMappings":{"g":"groups"}}}"#
        #expect(await self.warning("auth-method", method + mappings, as: root) == "")
        for (selector, claim) in [
            ("value.team != x and ops in list.groups and team in value and value is not empty", ""),
            ("value.taem != x", "value.taem"), ("not (taem in value)", "value.taem"), ("x in list.team", "list.team"),
        ] {
            let rule = #"{"AuthMethod":"ci","BindType":"service","BindName":"web","Selector":"\#(selector)"}"#
            let warning = await self.warning("binding-rule", rule, as: root)
            #expect(claim.isEmpty ? warning.isEmpty : warning.contains(" uses \(claim), which no login has"))
        }
        #expect(await self.warning("auth-method", method + "}}", as: root).contains(" uses list.groups, "))
    }
}
