import APIFixtures
import FoundationEssentials
import HTTPAPI
import Protocol
import Registry
import TestSupport
import Testing

@Suite(.inBothRoles) struct QueryTests {
    let fixture = APIFixture()

    init() async {
        await self.register("n1", "passing", #""Tags":["v1"],"#)
        await self.register("n2", "warning", "")
        await self.register("n3", "critical", "")
    }

    private func register(_ node: String, _ status: String, _ more: String) async {
        let check = #"{"CheckID":"c","Name":"c","Status":"\#(status)","ServiceID":"web"}"#
        let reply = await self.fixture.put(
            "/v1/catalog/register",
            #"{"Node":"\#(node)","Address":"10.0.0.1","Service":{\#(more)"ID":"web","Service":"web"},"Check":\#(check)}"#
        )
        #expect(reply.status == 200)
    }

    /// The new query's id. If it was refused, the status and the body.
    @discardableResult
    private func create(_ body: String) async -> String {
        let reply = await self.fixture.ask("POST", "/v1/query", body)
        guard reply.body.hasPrefix(#"{"ID":""#) else { return reply.short }
        return String(reply.body.dropFirst(7).dropLast(2))
    }

    private func nodes(_ target: String) async -> [String] {
        let pieces = await self.fixture.get(target).body.components(between: #"{"Node":{"ID":"","Node":""#, and: "\"")
        return pieces
    }

    @Test func aQueryIsShownAsItWasGiven() async {
        let id = await self.create(
            #"{"name":"web","Service":{"Service":"web","Tags":[],"NodeMeta":{"a":"b"},"Failover":{"NearestN":2}},"#
                + #""DNS":{"TTL":"10s"}}"#)
        let expected =
            #"[{"ID":"\#(id)","Name":"web","Session":"","Token":"","Template":{"Type":"","Regexp":"","#
            + #""RemoveEmptyTags":false},"Service":{"Service":"web","SamenessGroup":"","Failover":{"NearestN":2,"#
            + #""Datacenters":null,"Targets":null},"OnlyPassing":false,"IgnoreCheckIDs":null,"Near":"","Tags":[],"#
            + #""NodeMeta":{"a":"b"},"ServiceMeta":null,"Connect":false,"Peer":""},"DNS":{"TTL":"10s"},"#
            + #""CreateIndex":14,"ModifyIndex":14}]"#
        let reply = await self.fixture.get("/v1/query/\(id)")
        #expect(reply.body == expected)
        #expect(reply["X-Consul-Index"] == "14" && reply["X-Consul-Effective-Consistency"] == "leader")
        #expect(await self.fixture.get("/v1/query").body == expected)
        #expect(await self.fixture.get("/v1/query/\(id.uppercased())").body == expected)
    }

    @Test(
        arguments: [
            (#"{"Service":{"Service":"web"}}"#, "500 Invalid prepared query: Must be bound to a session"),
            (#"{"Name":"q"}"#, "500 Invalid prepared query: Must provide a Service name to query"),
            (
                #"{"Name":"q","Token":"<hidden>","Service":{"Service":"web"}}"#,
                "500 Invalid prepared query: Bad Token '<hidden>', it looks like a query definition with a redacted"
                    + " token was submitted"
            ),
            (
                #"{"Name":"q","Service":{"Service":"web","Failover":{"NearestN":-1}}}"#,
                "500 Invalid prepared query: Bad NearestN '-1', must be >= 0"
            ),
            (
                #"{"Name":"q","Service":{"Service":"web","Failover":{"Datacenters":["x"],"Targets":[{"Peer":"y"}]}}}"#,
                "500 Invalid prepared query: Targets cannot be populated with NearestN or Datacenters"
            ),
            (
                #"{"Name":"q","Service":{"Service":"web","NodeMeta":{"a b":"c"}}}"#,
                "500 Invalid prepared query: Couldn't load metadata pair ('a b', 'c'): Key contains invalid characters"
            ),
            (
                #"{"Name":"q","Service":{"Service":"web"},"DNS":{"TTL":"-1s"}}"#,
                "500 Invalid prepared query: DNS TTL '-1000000000', must be >=0"
            ),
            (
                #"{"Name":"q","Service":{"Service":"web"},"DNS":{"TTL":"10"}}"#,
                "500 Invalid prepared query: Bad DNS TTL '10': time: missing unit in duration \"10\""
            ),
            (
                #"{"Name":"q","Session":"x","Service":{"Service":"web"}}"#,
                "500 invalid session: index error: UUID must be 36 characters"
            ),
            (
                #"{"Name":"q","Session":"00000000-0000-0000-0000-000000000001","Service":{"Service":"web"}}"#,
                "500 invalid session \"00000000-0000-0000-0000-000000000001\""
            ),
            (
                #"{"ID":"x","Name":"q","Service":{"Service":"web"}}"#,
                "500 ID must be empty when creating a new prepared query"
            ),
            (
                #"{"Name":"q","Template":{"Type":"x"},"Service":{"Service":"web"}}"#,
                "500 failed compiling template: Bad Template.Type 'x'"
            ),
            (#"{"Name":"q","Nonsense":1}"#, "400 Request decode failed: json: unknown field \"Nonsense\""),
            (
                #"{"Name":"q","Service":{"Namespace":"x"}}"#,
                "400 Request decode failed: json: unknown field \"Namespace\""
            ),
            ("", "400 Request decode failed: EOF"),
        ])
    func whatConsulRefusesIsRefusedInItsWords(_ body: String, _ expected: String) async {
        #expect(await self.create(body) == expected)
        #expect(await self.fixture.get("/v1/query").body == "[]")
    }

    @Test func aNameBelongsToOneQuery() async {
        let id = await self.create(#"{"Name":"web","Service":{"Service":"web"}}"#)
        let taken = "500 name 'WEB' aliases an existing query name"
        #expect(await self.create(#"{"Name":"WEB","Service":{"Service":"other"}}"#) == taken)
        #expect(
            await self.create(#"{"Name":"\#(id)","Service":{"Service":"other"}}"#)
                == "500 name '\(id)' aliases an existing query ID")
        let nameless = #"{"Template":{"Type":"name_prefix_match"},"Service":{"Service":"web"}}"#
        #expect(await self.create(nameless).utf8.count == 36)
        #expect(await self.create(nameless) == "500 a query template with an empty name already exists")
        let other = await self.create(#"{"Name":"other","Service":{"Service":"web"}}"#)
        #expect(
            await self.fixture.put("/v1/query/\(other)", #"{"Name":"WEB","Service":{"Service":"x"}}"#).short == taken)
        #expect(await self.fixture.put("/v1/query/\(id)", #"{"Name":"WEB","Service":{"Service":"x"}}"#).short == "200 ")
    }

    @Test func aQueryIsChangedAndDeletedByItsID() async {
        let id = await self.create(#"{"Name":"a","Service":{"Service":"web"}}"#)
        #expect(
            await self.fixture.put("/v1/query/\(id)", #"{"ID":"x","Name":"b","Service":{"Service":"web"}}"#).short
                == "200 ")
        #expect(await self.fixture.get("/v1/query/a/explain").short == "404 Query not found")
        #expect(await self.fixture.get("/v1/query/b/explain").status == 200)
        #expect(
            await self.fixture.put("/v1/query/\(id)").short == "500 Invalid prepared query: Must be bound to a session")
        #expect(await self.fixture.delete("/v1/query/\(id)").short == "200 ")
        let gone = "500 Cannot modify non-existent prepared query: '\(id)'"
        #expect(await self.fixture.delete("/v1/query/\(id)").short == gone)
        #expect(await self.fixture.put("/v1/query/\(id)", #"{"Service":{"Service":"web"}}"#).short == gone)
        #expect(await self.fixture.get("/v1/query/\(id)").short == "404 Query not found")
        let malformed = "failed prepared query lookup: index error: UUID must be 36 characters"
        #expect(await self.fixture.get("/v1/query/x").short == "500 " + malformed)
        #expect(await self.fixture.delete("/v1/query/x").short == "500 Prepared Query lookup failed: " + malformed)
    }

    @Test func aQueryGoesWithItsSession() async {
        let session = await self.fixture.put("/v1/session/create", #"{"Node":"n1","NodeChecks":[]}"#).body
            .dropFirst(7).dropLast(2)
        let id = await self.create(#"{"Session":"\#(session)","Service":{"Service":"web"}}"#)
        #expect(await self.fixture.get("/v1/query/\(id)").body.contains(#""Session":"\#(session)""#))
        #expect(await self.nodes("/v1/query/\(id)/execute").sorted() == ["n1", "n2"])
        _ = await self.fixture.put("/v1/session/destroy/\(session)")
        #expect(await self.fixture.get("/v1/query/\(id)").short == "404 Query not found")
    }

    @Test func executionTellsWhatWasFoundAndHow() async {
        await self.create(#"{"Name":"passing","Service":{"Service":"web","OnlyPassing":true},"DNS":{"TTL":"1s"}}"#)
        let reply = await self.fixture.get("/v1/query/passing/execute?stale")
        #expect(reply.body.hasPrefix(#"{"Service":"web","Nodes":[{"Node":{"ID":"","Node":"n1","#))
        #expect(
            reply.body.hasSuffix(
                #"],"DNS":{"TTL":"1s"},"Datacenter":"dc1","Failovers":0,"Index":0,"LastContact":7000000,"#
                    + #""KnownLeader":true,"ConsistencyLevel":"stale"}"#))
        #expect(reply["X-Consul-Index"] == "1")
        await self.create(#"{"Name":"bare","Service":{"Service":"web","Tags":["!v1"]}}"#)
        let bare = await self.fixture.get("/v1/query/bare/execute").body
        #expect(bare.contains(#""Service":"web","Tags":null"#) && bare.contains(#""ServiceTags":null"#))
        #expect(await self.fixture.get("/v1/query/none/execute").short == "404 Query not found")
        #expect(
            await self.fixture.get("/v1/query/passing/execute?limit=x").short
                == "500 Bad limit: strconv.Atoi: parsing \"x\": invalid syntax")
        #expect(await self.fixture.put("/v1/query/passing/execute")["Allow"] == "GET")
    }

    @Test func withoutAnInstanceThereIsNobodyElseToAsk() async {
        await self.create(
            #"{"Name":"none","Service":{"Service":"none","Failover":{"NearestN":3,"Datacenters":["dc2"]}}}"#)
        let body = await self.fixture.get("/v1/query/none/execute").body
        #expect(body.contains(#""Nodes":[],"#) && body.contains(#""Failovers":0"#))
    }

    @Test func instancesComeInAnyOrderUnlessOneIsNear() async {
        await self.create(#"{"Name":"web","Service":{"Service":"web"}}"#)
        await self.create(#"{"Name":"near","Service":{"Service":"web","Near":"n2"}}"#)
        var first: Set<String> = []
        for _ in 0..<64 {
            first.insert(await self.nodes("/v1/query/web/execute").first ?? "")
            #expect(await self.nodes("/v1/query/web/execute?near=n1&limit=1") == ["n1"])
            #expect(await self.nodes("/v1/query/near/execute") == ["n2", "n1"])
            #expect(await self.nodes("/v1/query/near/execute?near=n1").first == "n1")
        }
        #expect(first == ["n1", "n2"])
    }

    /// A proxy in front of the server, or a client agent, reports the client's address.
    @Test func anInstanceAtTheClientsAddressComesFirst() async {
        await self.create(#"{"Name":"near","Service":{"Service":"web","Near":"_ip"}}"#)
        _ = await self.fixture.put("/v1/catalog/register", #"{"Node":"n2","Address":"10.0.0.2"}"#)
        for (clients, node) in [("10.0.0.2, 10.9.9.9", "n2"), ("10.0.0.1", "n1")] {
            for _ in 0..<16 {
                let reply = await self.fixture.ask(
                    "GET", "/v1/query/near/execute?limit=1", headers: [("X-Forwarded-For", clients)])
                #expect(reply.body.contains(#""Node":"\#(node)","Address""#))
            }
        }
        #expect(await Set(self.nodes("/v1/query/near/execute")) == ["n1", "n2"])
    }

    /// For requests through a client agent, `_agent` means that agent. If it sends a write twice, the write is applied once.
    @Test(.inOneRole("only servers answer other nodes")) func anAgentAsksForItself() async throws {
        await self.create(#"{"Name":"near","Service":{"Service":"web","Near":"_agent"}}"#)
        for agent in ["n1", "n2"] {
            var request = PeerHTTPRequest()
            request.method = "GET"
            request.target = "/v1/query/near/execute?limit=1"
            let body = Reply(await self.fixture.api.respond(to: request, origin: agent)).body
            #expect(body.contains(#""Node":"\#(agent)","Address""#))
        }
        var create = PeerHTTPRequest()
        create.method = "POST"
        create.target = "/v1/query"
        create.body = .init(#"{"Name":"twice","Service":{"Service":"web"}}"#.utf8)
        (create.client, create.sequence, create.lowestOutstanding) = (77, 5, 1)
        let first = Reply(await self.fixture.api.respond(to: create, origin: "n1"))
        #expect(first.status == 200)
        #expect(Reply(await self.fixture.api.respond(to: create, origin: "n1")).body == first.body)
        var delete = PeerHTTPRequest()
        delete.method = "DELETE"
        delete.target = "/v1/query/" + first.body.dropFirst(7).dropLast(2)
        (delete.client, delete.sequence, delete.lowestOutstanding) = (77, 6, 1)
        for _ in 0..<2 { #expect(await self.fixture.api.respond(to: delete, origin: "n1").status == 200) }
        delete.sequence = 7
        #expect(await self.fixture.api.respond(to: delete, origin: "n1").status == 500)
    }

    @Test func aTemplateIsExplainedFilledIn() async {
        let id = await self.create(
            #"{"Name":"find-","Template":{"Type":"name_prefix_match","Regexp":"^find-(.*)$"},"#
                + #""Service":{"Service":"${match(1)}"}}"#)
        let body = await self.fixture.get("/v1/query/find-web/explain").body
        #expect(
            body.hasPrefix(#"{"Query":{"ID":"\#(id)","Name":"find-""#) && body.contains(#""Service":{"Service":"web""#))
        #expect(body.hasSuffix(#"},"Index":0,"LastContact":0,"KnownLeader":true,"ConsistencyLevel":"leader"}"#))
        #expect(await self.nodes("/v1/query/find-web/execute").sorted() == ["n1", "n2"])
        let reply = await self.fixture.get("/v1/query/\(id)/execute")
        #expect(reply.short == "500 prepared query templates can only be resolved up by name, not by ID")
        #expect(reply["X-Consul-Knownleader"] == "false")
    }
}
