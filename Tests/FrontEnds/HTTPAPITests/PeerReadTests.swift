import APIFixtures
import ClusterAPI
import HTTPAPI
import Registry
import TestSupport
import Testing

/// Both clusters have the same names and indexes. Only a word in each row differs.
@Suite(.inBothRoles) struct PeerReadTests {
    private let fixture = APIFixture()
    private let east = APIFixture()

    init() async {
        for (side, word) in [(self.fixture, "ours"), (self.east, "theirs")] {
            let body: String = """
                {"Node":"n1","Address":"\(word)","Check":{"Name":"\(word)","ServiceID":"web","Status":"passing"},
                "Service":{"Service":"web","Port":80,"Tags":["\(word)"],"Connect":{"Native":true}}}
                """
            #expect(await side.put("/v1/catalog/register", body).status == 200)
        }
        self.fixture.cluster.setImports(.success(self.east.cluster.committed))
    }

    @Test(arguments: [
        "health/service/web", "health/checks/web", "health/node/n1", "health/state/any", "health/connect/web",
        "catalog/service/web", "catalog/services", "catalog/nodes", "catalog/node/n1", "catalog/node-services/n1",
        "catalog/connect/web",
    ])
    func eachReadHasOnlyTheRowsOfItsPlace(_ path: String) async {
        for option in ["", "stale", "consistent", "cached", "near=n1", "merge-central-config", "dc=dc1", "index=1"] {
            for peer in ["", "east", "west", "east", ""] {
                let target: String = "/v1/\(path)?peer=\(peer)&wait=1ms&\(option)"
                let reply: Reply = await self.fixture.get(target)
                let isNamed: Bool = peer == "east" && path != "catalog/services"
                #expect(reply.status == 200, "\(target)")
                #expect(reply.body.contains("ours") == peer.isEmpty, "\(target)")
                #expect(reply.body.contains("theirs") == (peer == "east"), "\(target)")
                #expect(reply.body.contains(#""PeerName":"east""#) == isNamed, "\(target)")
            }
        }
        for query in ["dc=east.peer&stale", "dc=dc9&peer=east&stale"] {
            #expect(await self.fixture.get("/v1/\(path)?\(query)").status == 500)
        }
    }

    @Test(arguments: ["nodes", "node/n1", "services"], ["", "stale"])
    func theListsOfTheWebInterfaceHaveNoLocalRows(_ path: String, option: String) async {
        let reply = await self.fixture.get("/v1/internal/ui/\(path)?peer=east&\(option)")
        #expect(reply.status == 200 && !reply.body.contains("ours"))
        // These routes read the view of the peer's nodes, which has no services.
        #expect(reply.body.contains(#""PeerName":"east""#) == (path != "services"))
    }

    @Test func gatewaysAreEmptyAndSummariesRefuseThePeer() async {
        for path in ["health/ingress/web", "catalog/gateway-services/web"] {
            #expect(await self.fixture.get("/v1/\(path)?peer=east").short == "200 []")
        }
        for path in ["nodes", "overview"] {
            let plain: String = await self.fixture.get("/v1/health/\(path)").short
            #expect(plain.hasPrefix("200"))
            #expect(await self.fixture.get("/v1/health/\(path)?peer=east").status == 400)
        }
    }

    @Test func rowsThatAreTooOldOrUnknownAreAnError() async {
        let target: String = "/v1/health/service/web?peer=east"
        #expect(await self.fixture.get(target + "&stale&max_stale=1ms").status == 200)
        self.fixture.cluster.setImports(.success(self.east.cluster.committed), isSilent: true)
        #expect(await self.fixture.get(target + "&consistent").body.contains("theirs"))
        #expect(await self.fixture.get(target + "&stale&max_stale=1ms").status == 500)
        self.fixture.cluster.setImports(.failure(.unreachablePeer))
        #expect(await self.fixture.get(target).status >= 500)
    }

    @Test func aWatchWaitsForThePeeringAndItsFirstRows() async {
        let (fixture, cluster): (APIFixture, FakeCluster) = (self.fixture, self.fixture.cluster)
        cluster.setImports(.failure(.noPath))
        let watch: Task<Reply, Never> = Task { await fixture.get("/v1/health/service/web?peer=east&index=1&wait=60s") }
        #expect(await eventually { cluster.peerLooks >= 4 })
        cluster.setImports(.failure(.unreachablePeer))
        let looks: Int = cluster.peerLooks
        #expect(await eventually { cluster.peerLooks > looks })
        cluster.setImports(.success(self.east.cluster.committed))
        #expect(await watch.value.body.contains("theirs"))
        #expect(cluster.peerLooks < 70)
    }

    @Test(arguments: [
        (#""Peer":"east""#, 0),
        (#""Tags":["theirs"],"Failover":{"Targets":[{"Datacenter":"east.peer"},{"Peer":"west"},{"Peer":"east"}]}"#, 2),
    ])
    func aQueryFindsAPeersInstancesButNotForTheMesh(fields: String, failovers: Int) async {
        let query: String = #"{"Name":"q","Service":{"Service":"web",\#(fields)}}"#
        #expect(await self.fixture.ask("POST", "/v1/query", query).status == 200)
        let body: String = await self.fixture.get("/v1/query/q/execute").body
        #expect(body.contains("theirs") && !body.contains("ours"))
        #expect(body.contains(#""Datacenter":"","PeerName":"east","Failovers":\#(failovers),"#))
        #expect(await self.fixture.get("/v1/query/q/execute?connect=true").body.contains(#""Nodes":[]"#))
        self.fixture.cluster.setImports(.failure(.unreachablePeer))
        let reply: Reply = await self.fixture.get("/v1/query/q/execute")
        #expect(reply[QueryFailover.incompleteHeader] == "true")
    }
}
