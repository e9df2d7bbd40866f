import APIFixtures
import ClusterAPI
import HTTPAPI
import Protocol
import TestSupport
import Testing

/// User events on one node.
@Suite(.inBothRoles) struct EventTests {
    let fixture = APIFixture()

    init() { self.fixture.cluster.raiseLevelForEvents() }

    @Test func anEventIsAnsweredAndListedAsByConsul() async throws {
        await self.fixture.register("web")
        let fired = await self.fixture.put("/v1/event/fire/deploy?node=s&service=web", "1.6")
        let id = String(fired.body.dropFirst(7).prefix(36))
        let rest =
            #""Name":"deploy","Payload":"MS42","NodeFilter":"s","ServiceFilter":"web","TagFilter":"","Version":1"#
        #expect(fired.short == #"200 {"ID":"\#(id)",\#(rest),"LTime":0}"#)
        let listed = await self.fixture.get("/v1/event/list")
        #expect(listed.short == #"200 [{"ID":"\#(id)",\#(rest),"LTime":12}]"#)
        // The index is the XOR of both halves of the id.
        let digits = id.filter { $0 != "-" }
        let halves = try [digits.prefix(16), digits.suffix(16)].map { try #require(UInt64($0, radix: 16)) }
        #expect(listed["X-Consul-Index"] == String(halves[0] ^ halves[1]))
        #expect(await self.fixture.put("/v1/event/fire/empty").body.contains(#""Payload":null"#))
    }

    @Test func whatNobodyCouldGetIsRefused() async {
        let path = "/v1/event/fire/"
        #expect(await self.fixture.put(path).short == "400 Missing name")
        #expect(
            await self.fixture.put(path + "a?node=((").short
                == "500 Invalid node filter: error parsing regexp: missing closing ): `((`")
        #expect(
            await self.fixture.put(path + "a?tag=x").short == "500 Cannot provide tag filter without service filter")
        #expect(await self.fixture.put(path + "a?dc=other").short == "500 No path to datacenter")
        #expect(await self.fixture.put(path + "a", String(repeating: "x", count: 511)).status == 200)
        #expect(
            await self.fixture.put(path + "a?node=s", String(repeating: "x", count: 511)).short
                == "500 name, filters and payload of an event have 513 bytes together, the limit is 512")
    }

    @Test func aServiceThatComesLaterBringsNoOldEventAlong() async {
        _ = await self.fixture.put("/v1/event/fire/early?service=web")
        #expect(await self.fixture.eventNames().isEmpty)
        await self.fixture.register("web")
        _ = await self.fixture.put("/v1/event/fire/late?service=web")
        #expect(await self.fixture.eventNames() == ["late"])
        #expect(await self.fixture.ask("PUT", "/v1/agent/service/deregister/web").status == 200)
        #expect(await self.fixture.eventNames() == ["late"])
    }

    @Test func aListOfOtherEventsChangesNoDecision() async {
        _ = await self.fixture.put("/v1/event/fire/early?service=web")
        _ = await self.fixture.put("/v1/event/fire/a%20b%2Bc")
        #expect(await self.fixture.eventNames("?name=a%20b%2Bc") == ["a b+c"])
        await self.fixture.register("web")
        #expect(await self.fixture.eventNames() == ["a b+c"])
    }

    @Test func aListWaitsForTheNextEventThatConcernsTheNode() async throws {
        let fixture = self.fixture
        let empty = await fixture.get("/v1/event/list")
        #expect(empty.short == "200 []" && empty["X-Consul-Index"] == "1")
        async let next = fixture.get("/v1/event/list?name=b&index=1&wait=60s")
        #expect(await eventually { self.fixture.cluster.waiterCount == 1 })
        _ = await self.fixture.put("/v1/event/fire/a")
        _ = await self.fixture.put("/v1/event/fire/b?node=nobody")
        #expect(await eventually { self.fixture.cluster.waiterCount == 1 })
        _ = await self.fixture.put("/v1/event/fire/b")
        let answer = await next
        #expect(answer.body.contains(#""Name":"b""#) && !answer.body.contains("nobody"))
        let index = try #require(answer["X-Consul-Index"])
        // Every index other than that of the last event is answered at once, even a higher one.
        #expect(await fixture.get("/v1/event/list?name=b&index=\(UInt64.max)&wait=60s").body == answer.body)
        let same = await fixture.get("/v1/event/list?name=b&index=\(index)&wait=20ms")
        #expect(same.body == answer.body && same["X-Consul-Index"] == index)
    }

    @Test func anEventThatIsSentTwiceIsFiredOnce() async {
        let headers = [("Idempotency-Key", "client-7/3")]
        let first = await self.fixture.ask("PUT", "/v1/event/fire/once", "x", headers: headers)
        #expect(first.status == 200)
        #expect(await self.fixture.ask("PUT", "/v1/event/fire/once", "x", headers: headers).body == first.body)
        let other = await self.fixture.ask(
            "PUT", "/v1/event/fire/once", "x", headers: [("Idempotency-Key", "client-7/4")])
        #expect(other.body != first.body)
        #expect(await self.fixture.eventNames() == ["once", "once"])
    }

    @Test func aRepeatedListShowsEachNewEventAtOnce() async {
        // The later lists are so long that a server sends them only once.
        for count in 1...6 {
            _ = await self.fixture.put("/v1/event/fire/e", String(repeating: "x", count: 500))
            for query in ["", "", "?name=e", "?name=e"] {
                #expect(await self.fixture.eventNames(query).count == count)
            }
            #expect(await self.fixture.get("/v1/event/list?pretty").body.contains(#""Name": "e""#))
        }
    }

    @Test func theClusterRemembersTheLatest256() async {
        for number in 0..<260 { _ = await self.fixture.put("/v1/event/fire/e\(number)") }
        #expect(await self.fixture.eventNames() == (4..<260).map { "e\($0)" })
    }
}

/// User events may be fired through any node. The nodes that they are for list them.
@Suite(.inOneRole("each test asks a server and an agent")) struct EventFilterTests {
    let server = APIFixture()
    let agent: APIFixture

    init() {
        let server = self.server
        self.agent = APIFixture(
            cluster: FakeCluster(isServer: false) { await server.api.respond(to: $0, origin: "a1") })
        server.cluster.raiseLevelForEvents()
    }

    @Test func eachNodeListsWhatConcernsIt() async {
        await self.agent.register("web", id: "1", tags: #""v1","v2""#)
        for query in [
            "all", "here?node=^a", "there?node=^s", "name?service=^web$", "id?service=^1$", "tagged?service=web&tag=2",
            "other?service=web&tag=3", "servers?service=consul", "_rexec",
        ] {
            #expect(await self.agent.put("/v1/event/fire/" + query).status == 200)
        }
        #expect(await self.agent.eventNames() == ["all", "here", "name", "id", "tagged"])
        #expect(await self.server.eventNames() == ["all", "there", "servers"])
        #expect(await self.agent.eventNames("?name=id") == ["id"])
        #expect(await self.agent.get("/v1/event/list?name=none")["X-Consul-Index"] == "1")
    }

    @Test func anAgentSaysWhyItHasNoEvents() async {
        self.agent.cluster.fail(.noServers)
        #expect(await self.agent.get("/v1/event/list").short == "500 No known Consul servers")
        self.agent.cluster.fail(nil)
        self.server.cluster.fail(.noLeader)
        #expect(await self.agent.get("/v1/event/list").short == "500 No cluster leader")
    }
}

extension FakeCluster {
    fileprivate func raiseLevelForEvents() {
        var command = LogCommand()
        command.setFeatureLevel.level = 2
        self.apply(command)
    }
}

extension APIFixture {
    fileprivate func register(_ name: String, id: String = "", tags: String = "") async {
        let body = #"{"Name":"\#(name)","ID":"\#(id.isEmpty ? name : id)","Tags":[\#(tags)]}"#
        #expect(await self.put("/v1/agent/service/register", body).status == 200)
    }

    /// The names of the events that this node lists.
    fileprivate func eventNames(_ query: String = "") async -> [String] {
        let parts = await self.get("/v1/event/list" + query).body.components(after: #""Name":""#)
        return parts.map { String($0.prefix { $0 != "\"" }) }
    }
}

extension String {
    /// The text after each occurrence of `mark`.
    fileprivate func components(after mark: String) -> [Substring] {
        self.split(separator: mark, omittingEmptySubsequences: false).dropFirst().map { $0 }
    }
}
