import APIFixtures
import HTTPAPI
import Protocol
import Registry
import TestSupport
import Testing

@Suite(.inBothRoles) struct CoordinateTests {
    let fixture = APIFixture()

    init() async {
        var level = LogCommand()
        level.setFeatureLevel.level = Registry.documentsLevel
        self.fixture.cluster.apply(level)
        for name in ["Web-1", "web-2", "web-3", "web-4"] {
            let registration =
                #"{"Node":"\#(name)","Address":"10.0.0.7","Service":{"Service":"web"},"#
                + #""Check":{"Name":"c","ServiceID":"web"}}"#
            #expect(await self.fixture.put("/v1/catalog/register", registration).status == 200)
        }
    }

    private func place(_ node: String, at x: String) async -> Reply {
        await self.fixture.put(
            "/v1/coordinate/update",
            #"{"Node":"\#(node)","Segment":"","Coord":{"Error":1.5,"Height":0.00001,"Vec":[\#(x),0,0,0,0,0,0,0]}}"#)
    }

    private func nodes(_ target: String, on fixture: APIFixture? = nil) async -> [String] {
        let body = await (fixture ?? self.fixture).get(target).body
        return ["Web-1", "web-2", "web-3", "web-4"].compactMap { name in
            body.firstRange(of: name).map { (name, $0.lowerBound) }
        }.sorted { $0.1 < $1.1 }.map(\.0)
    }

    @Test func aCoordinateIsWrittenAndReadInConsulsShape() async {
        #expect(await self.place("web-1", at: "0.25").short == "200 ")
        let coordinate =
            #""Segment":"","Coord":{"Vec":[0.25,0,0,0,0,0,0,0],"Error":1.5,"Adjustment":0,"Height":1e-05}}]"#
        let all = await self.fixture.get("/v1/coordinate/nodes")
        #expect(all.short == #"200 [{"Node":"web-1",\#(coordinate)"#)
        #expect(all["X-Consul-Index"] == "16" && all["X-Consul-Effective-Consistency"] == nil)
        #expect(await self.fixture.get("/v1/coordinate/node/WEB-1").short == #"200 [{"Node":"WEB-1",\#(coordinate)"#)
    }

    @Test func aListShowsEachMoveAtOnce() async {
        _ = await self.place("web-1", at: "1")
        for x in ["2", "3"] {
            _ = await self.place("web-2", at: x)
            #expect(await self.fixture.get("/v1/coordinate/nodes").body.contains("[\(x),0,"))
        }
    }

    @Test func whoHasNoneIsNotThere() async {
        for target in ["node/web-2", "node/none", "node/", "node/web-1?segment=x"] {
            let reply = await self.fixture.get("/v1/coordinate/\(target)")
            #expect(reply.short == "404 " && reply["X-Consul-Index"] == nil && reply["Content-Type"] == nil)
        }
        #expect(await self.fixture.get("/v1/coordinate/nodes").short == "200 []")
    }

    @Test(arguments: [
        (#"{"Node":"web-1","Coord":{"Vec":[0]}}"#, "500 incompatible coordinate"),
        (#"{"Node":"web-1"}"#, "500 incompatible coordinate"),
        (#"{"Node":"web-1","Datacenter":"dc9"}"#, "500 No path to datacenter"),
        (#"{"Node":"web-1","Segment":"a"}"#, "500 Network segments are not supported in this version of Consul"),
        (#"{"Node":"web-1","Namespace":"a"}"#, #"400 Request decode failed: json: unknown field "Namespace""#),
        ("", "400 Request decode failed: EOF"),
        (
            #"{"Coord":{"Vec":["a"]}}"#,
            "400 Request decode failed: json: cannot unmarshal string into Go struct field .Vec of type float64"
        ),
        (
            #"{"Coord":{"Error":1e999}}"#,
            "400 Request decode failed: json: cannot unmarshal number 1e999 into Go struct field .Error of type float64"
        ),
    ]) func whatCantBeAPlaceIsRefused(_ body: String, _ answer: String) async {
        #expect(await self.fixture.put("/v1/coordinate/update", body).short == answer)
    }

    @Test func nothingIsWrittenForAnUnknownNodeOrTheSamePlace() async {
        _ = await self.place("web-1", at: "1")
        let count = self.fixture.cluster.proposals.count
        #expect(await self.place("web-1", at: "1").short == "200 ")
        #expect(await self.place("nobody", at: "1").short == "200 ")
        #expect(self.fixture.cluster.proposals.count == count)
    }

    @Test func aBlockingQueryIsWokenByAMove() async throws {
        _ = await self.place("web-1", at: "1")
        let index = try #require(await self.fixture.get("/v1/coordinate/nodes")["X-Consul-Index"])
        async let waiting = self.fixture.get("/v1/coordinate/nodes?index=\(index)&wait=20s")
        #expect(await eventually { self.fixture.cluster.waiterCount == 1 })
        _ = await self.place("web-1", at: "2")
        #expect(await waiting.body.contains("[2,0,"))
    }

    @Test func datacentersListTheServers() async {
        #expect(
            await self.fixture.get("/v1/coordinate/datacenters").body
                == #"[{"Datacenter":"dc1","AreaID":"wan","Coordinates":[]}]"#)
        let server = #"{"Node":"s1","Address":"10.0.0.1","Service":{"Service":"consul"}}"#
        _ = await self.fixture.put("/v1/catalog/register", server)
        #expect(
            await self.fixture.get("/v1/coordinate/datacenters").body.contains(
                #"[{"Node":"s1","Segment":"","Coord":{"Vec":[0,0,0,0,0,0,0,0],"Error":1.5,"Adjustment":0,"Height":1e-05}}]"#
            ))
    }

    private static let lists = [
        "/v1/catalog/nodes", "/v1/catalog/service/web", "/v1/health/service/web", "/v1/health/checks/web",
        "/v1/health/state/any",
    ]

    @Test(arguments: lists) func listsAreSortedByNearAndKeptBodiesAreNot(_ list: String) async {
        for (node, x) in [("Web-1", "9"), ("web-2", "0"), ("web-4", "1")] { _ = await self.place(node, at: x) }
        let plain = ["Web-1", "web-2", "web-3", "web-4"]
        // The cached body of the list must be the unsorted one.
        for _ in 0..<2 {
            #expect(await self.nodes(list) == plain)
            #expect(await self.nodes(list + "?near=WEB-2") == ["web-2", "web-4", "Web-1", "web-3"])
            #expect(await self.nodes(list + "?near=web-4&stale") == ["web-4", "web-2", "Web-1", "web-3"])
            #expect(await self.nodes(list + "?near=web-3") == plain)
            #expect(await self.nodes(list + "?near=") == plain)
        }
        _ = await self.place("web-2", at: "20")
        #expect(await self.nodes(list + "?near=web-4") == ["web-4", "Web-1", "web-2", "web-3"])
    }

    @Test func theAgentIsTheOneThatWasAsked() async {
        let body = #"{"Node":"a1","Address":"10.0.0.1"}"#
        _ = await self.fixture.put("/v1/catalog/register", body)
        for (node, x) in [("a1", "5"), ("Web-1", "9"), ("web-2", "0"), ("web-4", "4")] {
            _ = await self.place(node, at: x)
        }
        let server = self.fixture
        let agent = APIFixture(
            cluster: FakeCluster(isServer: false, source: server.cluster) { await server.server.respond(to: $0) })
        for target in ["?near=_agent", "?near=_agent&stale", "?near=_agent&cached"] {
            let found = await self.nodes("/v1/health/service/web" + target, on: agent)
            #expect(found == ["web-4", "Web-1", "web-2", "web-3"])
        }
        // The server itself has no coordinates.
        #expect(await self.nodes("/v1/health/service/web?near=_agent") == ["Web-1", "web-2", "web-3", "web-4"])
    }

    @Test func coordinatesCanBeTurnedOff() async {
        var settings = HTTPAPISettings()
        settings.hasCoordinates = false
        let fixture = APIFixture(settings: settings)
        for target in ["datacenters", "nodes", "node/a"] {
            #expect(await fixture.get("/v1/coordinate/\(target)").short == "401 Coordinate support disabled")
        }
        #expect(await fixture.put("/v1/coordinate/update").short == "401 Coordinate support disabled")
    }
}
