import APIFixtures
import ClusterAPI
import Registry
import Synchronization
import TestSupport
import Testing
import Units

private final class RecordedPeerings: PeeringAPI {
    private let log: Mutex<[String]> = .init([])

    var orders: [String] { self.log.withLock { $0 } }
    var keyWaits: [KeyStatus.Wait] { [] }
    var viewAges: [String: UInt64] { [:] }

    func catalog(of datacenter: String) throws(ClusterError) -> any FarCatalog { throw .noPath }

    func statuses(in registry: Registry) -> [PeeringStatus] {
        var east: PeeringStatus = .init(id: "1", name: "east", state: .active)
        (east.dials, east.peerID, east.datacenter, east.trustDomain) = (true, "2", "dc1", "t.consul")
        (east.roots, east.addresses, east.imported, east.exported) = (["PEM"], ["e:8300"], ["api", "db"], ["web"])
        east.meta = ["b": "2", "a": "1"]
        return [east, PeeringStatus(id: "3", name: "west", state: .pending)]
    }

    func untoldDeletions(in registry: Registry) -> Int { 0 }

    func makeToken(
        for name: String, meta: [String: String], addresses: [String], _ store: DocumentStore
    ) async throws(ClusterError) -> String {
        self.log.withLock { $0.append("token \(name) \(meta) \(addresses)") }
        return "secret"
    }

    func establish(_ name: String, token: Secret, meta: [String: String], _ store: DocumentStore)
        async throws(ClusterError)
    {
        self.log.withLock { $0.append("establish \(name) \(meta)") }
    }

    func delete(_ name: String, _ store: DocumentStore) async throws(ClusterError) {
        self.log.withLock { $0.append("delete \(name)") }
    }

    func resume(_ name: String, _ store: DocumentStore) async throws(ClusterError) {
        throw .refused(.failed, "not \(name)")
    }
}

@Suite(.inBothRoles) struct PeeringTests {
    private let fixture: APIFixture = .init()
    private let peerings: RecordedPeerings = .init()

    init() { self.fixture.cluster.set(peerings: self.peerings) }

    private func post(_ route: String, _ body: String) async -> String {
        await self.fixture.ask("POST", "/v1/peering/" + route, body).short
    }

    @Test func readsHaveConsulsFields() async {
        let east: String = """
            {"ID":"1","Name":"east","Meta":{"a":"1","b":"2"},"State":"ACTIVE","PeerID":"2","PeerCAPems":["PEM"],\
            "PeerServerName":"server.dc1.peering.t.consul","PeerServerAddresses":["e:8300"],\
            "StreamStatus":{"ImportedServices":["api","db"],"ExportedServices":["web"]},"CreateIndex":0,"ModifyIndex":0,\
            "Remote":{"Partition":"default","Datacenter":"dc1"},"Problem":""}
            """
        let list: String = #"[\#(east),{"ID":"3","Name":"west","State":"PENDING","StreamStatus":"#
        #expect(await self.fixture.get("/v1/peering/east").body == east)
        #expect(await self.fixture.get("/v1/peerings").body.hasPrefix(list))
        let missing: Reply = await self.fixture.get("/v1/peering/north")
        #expect(missing.status == 404 && missing["X-Consul-Index"] != nil)
        let imported: Reply = await self.fixture.get("/v1/imported-services?filter=Service==db")
        #expect(imported.body == #"[{"Service":"db","SourcePeer":"east"}]"#)
    }

    @Test func ordersArriveAsTheyWereWritten() async {
        let wish: String = #"{"PeerName":"w","Partition":"default","Meta":{"a":"1"},"ServerExternalAddresses":["h:1"]}"#
        #expect(await self.post("token", wish) == #"200 {"PeeringToken":"secret"}"#)
        #expect(await self.post("establish", #"{"PeerName":"e","PeeringToken":"t","Meta":null}"#) == "200 {}")
        #expect(await self.post("resume", #"{"PeerName":"e"}"#) == "500 not e")
        #expect(await self.fixture.delete("/v1/peering/e").short == "200 ")
        #expect(self.peerings.orders == [#"token w ["a": "1"] ["h:1"]"#, "establish e [:]", "delete e"])
    }

    @Test(arguments: [
        ("token", "{}", "PeerName is required"), ("establish", #"{"PeerName":"e"}"#, "PeeringToken is required"),
        ("token", #"{"PeerName":"resume"}"#, "not a valid peer name"),
        ("token", #"{"PeerName":"e","Partition":"p"}"#, "Enterprise"),
        ("token", #"{"PeerName":"e","Meta":{"a b":""}}"#, "invalid characters"),
        ("resume", #"{"PeerName":"e","Meta":{"a":"b"}}"#, "unknown field"),
    ])
    func aBadOrderChangesNothing(_ route: String, _ body: String, _ reason: String) async {
        let reply: String = await self.post(route, body)
        #expect(reply.hasPrefix("400 ") && reply.contains(reason), "\(reply)")
        #expect(self.peerings.orders.isEmpty)
    }

    @Test func aNewServiceEndsTheWaitForExports() async {
        let entry: String = """
            {"Kind":"exported-services","Name":"default","Services":[{"Name":"*","Consumers":[{"Peer":"w"},{"Peer":"e"}]}]}
            """
        let fixture: APIFixture = self.fixture
        #expect(await fixture.put("/v1/config", entry).short == "200 true")
        let index: String = await fixture.get("/v1/exported-services")["X-Consul-Index"] ?? ""
        let waiting: Task<Reply, Never> = Task { await fixture.get("/v1/exported-services?index=\(index)") }
        #expect(await eventually { fixture.cluster.waiterCount > 0 })
        _ = await fixture.put("/v1/catalog/register", #"{"Node":"n","Address":"10.0.0.1","Service":{"Service":"db"}}"#)
        #expect(await waiting.value.body == #"[{"Service":"db","Consumers":{"Peers":["e","w"]}}]"#)
    }
}
