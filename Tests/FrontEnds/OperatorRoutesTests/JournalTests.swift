import APIFixtures
import HTTPAPI
import TestSupport
import Testing
import Units

@Suite(.inBothRoles) struct JournalTests {
    /// One line for each change, the newest first.
    private static func lines(_ reply: Reply) -> [String] {
        guard case .array(let rows)? = try? JSONValue.parse(reply.bytes) else { return [reply.short] }
        return rows.map { row in
            ["Kind", "Action", "Name", "ByName"].map { row.fields[$0]?.text ?? "?" }.joined(separator: " ")
        }
    }

    @Test("The journal lists what changed, the newest first")
    func list() async {
        let fixture = APIFixture()
        _ = await fixture.put(
            "/v1/catalog/register", #"{"Node":"n1","Address":"10.0.0.1","Service":{"Service":"web"}}"#)
        _ = await fixture.put("/v1/kv/a", "1")
        _ = await fixture.put("/v1/kv/a", "2")
        let all = await fixture.get("/v1/operator/journal")
        #expect(Self.lines(all) == ["key changed a ", "key created a ", "service created web ", "node created n1 "])
        #expect(all["X-Consul-Index"] == "13")
        #expect(!all.body.contains("Value"))
        #expect(
            Self.lines(await fixture.get("/v1/operator/journal?kind=node,service&limit=1")) == ["service created web "])
        #expect(await fixture.get("/v1/operator/journal?key=a&values&limit=1").body.contains(#""Value":"MQ==""#))
    }

    @Test("Wrong parameters are named")
    func parameters() async {
        let fixture = APIFixture()
        for (parameter, text) in [
            (
                "since=yesterday",
                "400 Invalid since \"yesterday\": write a time such as 2026-01-31T14:00:00Z, or a duration such as 1h"
            ),
            ("limit=0", "400 Invalid limit \"0\": it must be from 1 to 10000"),
            ("after=-1", "400 Invalid after \"-1\""),
            (
                "kind=keys",
                "400 Invalid kind \"keys\": the kinds are node, service, check, key, intention, config, query, token, policy, role, authority, restore, admission"
            ),
        ] {
            #expect(await fixture.get("/v1/operator/journal?\(parameter)").short == text)
        }
    }

    @Test("A question with an index waits for the next change")
    func waiting() async {
        let fixture = APIFixture()
        _ = await fixture.put("/v1/kv/a", "1")
        let index = await fixture.get("/v1/operator/journal")["X-Consul-Index"] ?? ""
        async let next = fixture.get("/v1/operator/journal?after=1&index=\(index)&wait=10s")
        while fixture.cluster.waiterCount == 0 { await Task.yield() }
        _ = await fixture.put("/v1/kv/b", "1")
        #expect(Self.lines(await next) == ["key created b "])
    }

    @Test("Callers see the changes of what they may read, and who made them if they may read tokens")
    func rights() async {
        let access = AccessFixture()
        let root = await access.bootstrap()
        let token = await access.token(#"key_prefix "web/" { policy = "read" }"#, by: root)
        _ = await access.ask("PUT", "kv/web/a", "1", as: root)
        _ = await access.ask("PUT", "kv/db/a", "1", as: root)
        let all = Self.lines(await access.ask("GET", "operator/journal?kind=key", as: root))
        #expect(
            all == [
                "key created db/a Bootstrap Token (Global Management)",
                "key created web/a Bootstrap Token (Global Management)",
            ])
        let some = await access.ask("GET", "operator/journal", as: token)
        #expect(Self.lines(some) == ["key created web/a "])
        #expect(some["X-Consul-Results-Filtered-By-Acls"] == "true")
        #expect(Self.lines(await access.ask("GET", "operator/journal", as: "")) == [])
        let byName = "operator/journal?kind=key&limit=1&by=Bootstrap%20Token%20(Global%20Management)"
        #expect(Self.lines(await access.ask("GET", byName, as: root)).count == 1)
    }
}
