import APIFixtures
import AccessPolicy
import Authentication
import ClusterAPI
import PreparedQueries
import Registry
import TestSupport
import Testing
import Units

@Suite(.inOneRole("only servers make this view")) struct QueriesForAgentsTests {
    @Test func anAgentGetsOnlyTheRightsOfAQuerysTokenForTheCatalog() async throws {
        let access = AccessFixture()
        let root: String = await access.bootstrap()
        let rules: String = #"service "web" { policy = "read" }"# + "\n" + #"key "payroll" { policy = "read" }"#
        let token: String = await access.token(rules, by: root)
        let accessor: String = await access.ask("GET", "acl/token/self", as: token).text("AccessorID")
        let body: String = #"{"Name":"lent","Token":"\#(token)","Service":{"Service":"web"}}"#
        #expect(await access.ask("POST", "query", body, as: root).status == 200)
        func shown() throws -> (mark: UInt64, token: String) {
            let cluster: FakeCluster = access.fixture.cluster
            let rows: Registry.ShownRows = cluster.committed.queriesForAgents(
                cluster.tokenSecrets, access.fixture.callers)
            let bytes: [UInt8] = try #require(rows.part().difference(from: nil, bytesMax: 1 << 20))
            let text: String = String(decoding: bytes, as: UTF8.self)
            for hidden in [token, accessor, "payroll", "isTokenSealed"] { #expect(!text.contains(hidden)) }
            var view = PartialRegistry()
            try view.apply(bytes)
            return (rows.mark, try view.registry.preparedQuery(named: "lent")?.token ?? "")
        }
        let before: (mark: UInt64, token: String) = try shown()
        let caller: Caller = try #require(Caller(wire: Array(before.token.utf8)))
        #expect(caller.permits(.read(.service, "web")) && !caller.permits(.read(.service, "db")))
        #expect(await access.ask("DELETE", "acl/token/\(accessor)", as: root).status == 200)
        let after: (mark: UInt64, token: String) = try shown()
        #expect(after.mark != before.mark && after.token == PreparedQuery.hiddenToken)
    }
}
