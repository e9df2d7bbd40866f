import APIFixtures
import Foundation
import TestSupport
import Testing

@Suite(.inBothRoles) struct DiscoveryChainTests {
    let fixture = ConnectFixture().fixture

    private func write(_ entries: String...) async {
        for entry in entries { #expect(await self.fixture.put("/v1/config", entry).short == "200 true", "\(entry)") }
    }

    private func writeEverything() async {
        await self.write(
            #"{"Kind":"service-defaults","Name":"web","Protocol":"http"}"#,
            #"{"Kind":"service-defaults","Name":"api","Protocol":"http"}"#,
            #"{"Kind":"service-resolver","Name":"api","Subsets":{"v1":{"Filter":"Service.Meta.v == 1"},"v2":{}},"ConnectTimeout":"2s"}"#,
            #"{"Kind":"service-splitter","Name":"api","Splits":[{"Weight":100,"ServiceSubset":"v1"},{"Weight":0,"ServiceSubset":"v2"}]}"#,
            #"{"Kind":"service-resolver","Name":"web","Failover":{"*":{"Datacenters":["dc2"]}}}"#,
            #"{"Kind":"service-router","Name":"web","Routes":[{"Match":{"HTTP":{"PathPrefix":"/api"}},"Destination":{"Service":"api"}}]}"#
        )
    }

    private func chain(_ reply: Reply) throws -> [String: Any] {
        try #require(try reply.object()["Chain"] as? [String: Any], "\(reply.short)")
    }

    @Test func aChainIsShownAsNewerConsulsShowIt() async throws {
        await self.writeEverything()
        let chain = try self.chain(await self.fixture.get("/v1/discovery-chain/web"))
        #expect(chain["StartNode"] as? String == "router:web.default.default" && chain["Default"] == nil)
        let nodes = try #require(chain["Nodes"] as? [String: [String: Any]])
        let targets = try #require(chain["Targets"] as? [String: [String: Any]])
        #expect(
            nodes.keys.sorted() == [
                "resolver:v1.api.default.default.dc1", "resolver:v2.api.default.default.dc1",
                "resolver:web.default.default.dc1", "router:web.default.default", "splitter:api.default.default",
            ])
        let text = await self.fixture.get("/v1/discovery-chain/web").body
        for part in [
            #"{"Definition":{"Match":{"HTTP":{"PathPrefix":"/api"}},"Destination":{"Service":"api"}},"NextNode":"splitter:api.default.default"}"#,
            #"{"Definition":{"Weight":100,"ServiceSubset":"v1"},"Weight":100,"NextNode":"resolver:v1.api.default.default.dc1"}"#,
            #"{"Definition":{"Weight":0,"ServiceSubset":"v2"},"NextNode":"resolver:v2.api.default.default.dc1"}"#,
            #""Target":"web.default.default.dc1","Failover":{"Targets":["web.default.default.dc2"]}"#,
        ] { #expect(text.contains(part), "\(part)") }
        let target = try #require(targets["v1.api.default.default.dc1"])
        #expect((target["Subset"] as? [String: String]) == ["Filter": "Service.Meta.v == 1"])
        #expect(target["ConnectTimeout"] as? String == "2s" && target["ServiceSubset"] as? String == "v1")
        #expect((target["Name"] as? String)?.hasPrefix("v1.api.default.dc1.internal.") == true)
        #expect(targets["web.default.default.dc2"]?["Datacenter"] as? String == "dc2")
    }

    /// Consul's Go client reads the first only as a number, and the second only as text.
    @Test func theLifetimeOfACookieIsANumberAndATimeoutIsText() async {
        await self.write(
            #"{"Kind":"service-defaults","Name":"web","Protocol":"http"}"#,
            #"{"Kind":"service-resolver","Name":"web","LoadBalancer":{"Policy":"maglev","HashPolicies":[{"Field":"cookie","FieldValue":"id","CookieConfig":{"TTL":"1s"}}]}}"#,
            #"{"Kind":"service-router","Name":"web","Routes":[{"Destination":{"RequestTimeout":2000000000}}]}"#
        )
        let text = await self.fixture.get("/v1/discovery-chain/web").body
        #expect(text.contains(#""CookieConfig":{"TTL":1000000000}"#) && text.contains(#"{"RequestTimeout":"2s"}"#))
    }

    @Test func aChainIsSeenFromAnotherDatacenter() async throws {
        await self.writeEverything()
        let chain = try self.chain(await self.fixture.get("/v1/discovery-chain/api?compile-dc=dc9"))
        #expect(chain["Datacenter"] as? String == "dc9")
        #expect((chain["Targets"] as? [String: Any])?.keys.sorted().first == "v1.api.default.default.dc9")
        #expect(await self.fixture.get("/v1/discovery-chain/api?dc=dc9").short == "500 No path to datacenter")
    }

    @Test func aRequestMayOverrideSettings() async throws {
        await self.writeEverything()
        let reply = await self.fixture.ask(
            "POST", "/v1/discovery-chain/web", #"{"OverrideProtocol":"tcp","OverrideMeshGateway":{"Mode":"local"}}"#)
        let chain = try self.chain(reply)
        #expect(chain["StartNode"] as? String == "resolver:web.default.default.dc1")
        #expect((chain["CustomizationHash"] as? String)?.utf8.count == 8)
        #expect(reply.body.contains(#""MeshGateway":{"Mode":"local"}"#))
        #expect(
            await self.fixture.ask("POST", "/v1/discovery-chain/web", #"{"OverrideMeshGateway":{"Mode":"far"}}"#).short
                == "400 Invalid OverrideMeshGateway.Mode parameter")
    }

    @Test func aReaderIsToldOfEveryChangeOnTheWay() async throws {
        await self.writeEverything()
        let index = try #require(await self.fixture.get("/v1/discovery-chain/web")["X-Consul-Index"])
        async let next = self.fixture.get("/v1/discovery-chain/web?index=\(index)&wait=30s")
        await self.write(#"{"Kind":"service-resolver","Name":"api","Subsets":{"v1":{},"v2":{}},"ConnectTimeout":"3s"}"#)
        let reply = await next
        #expect(reply.body.contains(#""ConnectTimeout":"3s""#) && reply["X-Consul-Index"] != index)
    }

    /// An agent answers this from its own copy of the entries, also while there is no server.
    @Test func aCachedChainIsTheSame() async throws {
        await self.writeEverything()
        let (own, cached) = (
            await self.fixture.get("/v1/discovery-chain/web"), await self.fixture.get("/v1/discovery-chain/web?cached")
        )
        #expect(own.status == 200 && cached.body == own.body)
    }

    @Test func whatAChainNeedsIsKept() async {
        await self.writeEverything()
        #expect(
            await self.fixture.delete("/v1/config/service-resolver/api").short
                == #"500 service "api" does not have a subset named "v1""#)
        #expect(await self.fixture.delete("/v1/config/service-router/web").short == "200 {}")
    }
}
