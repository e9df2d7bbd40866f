import APIFixtures
import HTTPAPI
import TestSupport
import Testing

/// Input that is easily meant in another way than it works.
@Suite(.inBothRoles) struct DoubtfulInputTests {
    @Test(arguments: [
        ("key_prefix", "secret/*", true), ("key_prefix", "/secret/", true), ("key", "/a", true),
        ("service", "web-*", true),
        ("key_prefix", "secret/", false), ("key_prefix", "", false), ("service", "*", false),
    ])
    func aRuleThatLooksLikeAPatternOrAPathGetsAWarning(_ word: String, _ name: String, _ warns: Bool) async {
        let access = AccessFixture()
        let body: String = #"{"Name":"p","Rules":"\#(word) \"\#(name)\" { policy = \"deny\" }"}"#
        let reply: Reply = await access.ask("PUT", "acl/policy", body, as: await access.bootstrap())
        #expect(reply.status == 200 && (reply["X-Serai-Warning"]?.contains(name) == true) == warns)
    }

    @Test(arguments: [("batch%20", true), ("batch%C2%A0", true), ("bat%E2%80%8Bch", true), ("batch", false)])
    func aSourceWithAnInvisibleCharacterGetsAWarning(_ source: String, _ warns: Bool) async {
        let target: String = "/v1/connect/intentions/exact?source=\(source)&destination=db"
        let reply: Reply = await APIFixture().put(target, #"{"Action":"deny"}"#)
        #expect(reply.status == 200 && (reply["X-Serai-Warning"] != nil) == warns)
    }

    @Test func theDurationsOfGoAreThoseOfTheCheck() async {
        let fixture = APIFixture()
        let check: String = #"{"Node":"n","CheckID":"c","Definition":{"TCP":"a:1","IntervalDuration":5000000000}}"#
        let node: String = #"{"Node":{"Verb":"set","Node":{"Node":"n","Address":"10.0.0.1"}}}"#
        #expect(await fixture.put("/v1/txn", #"[\#(node),{"Check":{"Verb":"set","Check":\#(check)}}]"#).status == 200)
        let shown: String = await fixture.get("/v1/health/node/n").body
        #expect(shown.contains(#""Interval":"5s""#) && !shown.contains("IntervalDuration"))
    }

    @Test func twoSpellingsOfASettingOfTheCAMustAgree() async {
        let fixture = APIFixture()
        _ = ConnectFixture(fixture)
        for (other, status) in [("24h", 400), ("48h", 200)] {
            let body: String = #"{"Provider":"consul","Config":{"LeafCertTTL":"48h","leaf_cert_ttl":"\#(other)"}}"#
            #expect(await fixture.put("/v1/connect/ca/configuration", body).status == status)
        }
    }

    @Test(arguments: ["read", "list"])
    func namesOfKeysNeedTheListPermissionEverywhere(_ level: String) async {
        var settings = HTTPAPISettings()
        settings.listsKeysByRight = true
        let world = await AccessWorld(settings: settings)
        let token: String = await world.token(#"key_prefix "" { policy = "\#(level)" }"#)
        let journal: Reply = await world.access.ask("GET", "operator/journal?kind=key", as: token)
        let tree: Reply = await world.access.ask("PUT", "txn", #"[{"KV":{"Verb":"get-tree","Key":"w"}}]"#, as: token)
        #expect(journal.status == 200 && journal.body.contains("web") == (level == "list"))
        #expect(tree.status == (level == "list" ? 200 : 403))
        #expect(await world.access.ask("GET", "kv/web", as: token).status == 200)
    }

    @Test func aBackupThatIsTooLargeIsRefusedBeforeItsBody() async throws {
        try await APIFixture().serving { port in
            let client = try await Client(port: port)
            try await client.send("PUT /v1/snapshot HTTP/1.1\r\nHost: x\r\nContent-Length: 3000000000\r\n\r\n")
            let reply = try await client.response()
            #expect(reply.head.hasPrefix("HTTP/1.1 413 ") && reply.body.hasPrefix("the backup is larger than"))
        }
    }
}
