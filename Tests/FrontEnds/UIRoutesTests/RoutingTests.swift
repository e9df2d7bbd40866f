import APIFixtures
import HTTPAPI
import TestSupport
import Testing

/// `GET /v1/internal/ui/routing/…`, and the marks of routing in `GET /v1/health/overview`.
@Suite(.inBothRoles) struct RoutingTests {
    let fixture = APIFixture()

    init() async {
        await self.write(#"{"Kind":"proxy-defaults","Name":"global","Config":{"protocol":"http"}}"#)
        for (version, status) in [("v1", "passing"), ("v2", "warning"), ("v3", "passing")] {
            let proxy = #""Proxy":{"DestinationServiceName":"api","DestinationServiceID":"api-\#(version)"}"#
            let service = #""Service":"proxy","Kind":"connect-proxy","Port":1,"Meta":{"v":"\#(version)"},\#(proxy)"#
            let check = #""Check":{"Name":"up","Status":"\#(status)"}"#
            let body = #"{"Node":"n-\#(version)","Address":"1.1.1.1","Service":{\#(service)},\#(check)}"#
            #expect(await self.fixture.put("/v1/catalog/register", body).short == "200 true")
        }
    }

    private func write(_ entry: String) async {
        #expect(await self.fixture.put("/v1/config", entry).short == "200 true")
    }

    private func routing(_ name: String) async -> String {
        await self.fixture.get("/v1/internal/ui/routing/\(name)").body
    }

    private func split() async {
        let subsets = #""v1":{"Filter":"Service.Meta.v==v1"},"v2":{"Filter":"Service.Meta.v==v2","OnlyPassing":true}"#
        let failover = #""v2":{"Targets":[{"Datacenter":"dc2"},{"Service":"spare"}]}"#
        await self.write(#"{"Kind":"service-resolver","Name":"api","Subsets":{\#(subsets)},"Failover":{\#(failover)}}"#)
        let splits = #"{"Weight":90,"ServiceSubset":"v1"},{"Weight":10,"ServiceSubset":"v2"}"#
        await self.write(#"{"Kind":"service-splitter","Name":"api","Splits":[\#(splits)]}"#)
    }

    @Test func aResolverWithOnlyATimeoutIsNoRouting() async {
        let meta = #""Meta":{"Subsets":"\"Redirect\":{\"a"}"#
        await self.write(#"{"Kind":"service-resolver","Name":"api","ConnectTimeout":"2s","Subsets":{},\#(meta)}"#)
        #expect(await self.routing("api") == #"{"Listeners":[],"Targets":[]}"#)
        #expect(await !self.fixture.get("/v1/health/overview").body.contains("Virtual"))
        #expect(await self.fixture.get("/v1/internal/ui/routing/").short == "400 Missing service name")
    }

    @Test func eachTargetHasTheInstancesThatProxiesUse() async {
        await self.split()
        let body = await self.routing("API")
        #expect(body.contains(#""Routes":[{"Legs":[{"Share":90,"Target":0},{"Share":10,"Target":1}]}]"#))
        #expect(body.contains(#""Instances":1,"Usable":1,"Worst":[{"Node":"n-v1","ID":"api-v1","Status":"passing"}]"#))
        #expect(body.contains(#""OnlyPassing":true,"Failover":[2,3],"Instances":1,"Warning":1,"Worst""#))
        #expect(
            body.contains(#""dc2","Health":"unhealthy","Worst":[]},{"Service":"spare","Worst":[]}],"Unreached":1}"#))
        #expect(await self.routing("spare") == #"{"Listeners":[],"Targets":[],"LedFrom":["api"]}"#)
    }

    @Test func whoWaitsForTheOverviewHearsOfARedirect() async {
        let index = await self.fixture.get("/v1/health/overview")["X-Consul-Index"] ?? ""
        async let waiting = self.fixture.get("/v1/health/overview?index=\(index)&wait=60s")
        #expect(await eventually { self.fixture.cluster.waiterCount == 1 })
        await self.write(#"{"Kind":"service-resolver","Name":"shop","Redirect":{"Service":"api"}}"#)
        #expect(await waiting.body.hasSuffix(#""Virtual":[{"Name":"shop","Instances":0,"Routing":["redirect"]}]}"#))
        #expect(await self.routing("shop").contains(#"{"Share":100,"Target":0,"RedirectedFrom":"shop"}"#))
    }

    @Test func theWeightsOfAGatewayAndOfItsServicesMultiply() async {
        await self.split()
        let listeners = #"{"Name":"a","Port":80,"Protocol":"http"},{"Name":"b","Port":81,"Protocol":"tcp"}"#
        await self.write(#"{"Kind":"api-gateway","Name":"g","Listeners":[\#(listeners)]}"#)
        let rule = #"{"Services":[{"Name":"api","Weight":1},{"Name":"spare","Weight":3}]}"#
        await self.write(
            #"{"Kind":"http-route","Name":"r","Parents":[{"Kind":"api-gateway","Name":"g"}],"Rules":[\#(rule)]}"#)
        let body = await self.routing("g")
        #expect(body.contains(#"[{"Share":22.5,"Target":0},{"Share":2.5,"Target":1},{"Share":75,"Target":3}]"#))
        #expect(body.contains(#"{"Port":81,"Name":"b","Protocol":"tcp","Routes":[]}"#))
    }

    @Test func aLongRouterIsCutAndSaysSo() async {
        let routes = (0..<400).map { #"{"Match":{"HTTP":{"PathExact":"/\#($0)"}}}"# }.joined(separator: ",")
        await self.write(#"{"Kind":"service-router","Name":"api","Routes":[\#(routes)]}"#)
        let body = await self.routing("api")
        #expect(body.contains(#""path /299""#) && !body.contains(#""path /300""#) && body.hasSuffix(#""Cut":true}"#))
    }
}
