import APIFixtures
import HTTPAPI
import NIOCore
import TestSupport
import Testing

/// The endpoints of Consul's web interface and its operators, beyond the documented ones.
@Suite(.inBothRoles) struct UITests {
    let fixture = APIFixture()

    init() async {
        for body in [
            #"{"Node":"n1","Address":"1.1.1.1","Service":{"Service":"web","ID":"w1","Tags":["b","a"],"Meta":{"external-source":"nomad"}},"Checks":[{"Name":"up","Status":"passing"},{"Name":"slow","Status":"warning","ServiceID":"w1"}]}"#,
            #"{"Node":"n2","Address":"1.1.1.2","Service":{"Service":"web","ID":"w2"},"Check":{"Name":"down","Status":"critical","ServiceID":"w2"}}"#,
            #"{"Node":"n2","Address":"1.1.1.2","Service":{"Service":"proxy","Kind":"connect-proxy","Port":1,"Proxy":{"DestinationServiceName":"web"}}}"#,
        ] {
            #expect(await self.fixture.put("/v1/catalog/register", body).short == "200 true")
        }
    }

    @Test func servicesAreSummedUp() async {
        let reply = await self.fixture.get("/v1/internal/ui/services")
        #expect(reply["X-Consul-Index"] == "13")
        #expect(
            reply.body
                == #"[{"Kind":"connect-proxy","Name":"proxy","Datacenter":"dc1","Tags":null,"Nodes":["n2"],"InstanceCount":1,"ProxyFor":["web"],"ChecksPassing":0,"ChecksWarning":0,"ChecksCritical":0,"ExternalSources":null,"GatewayConfig":{},"TransparentProxy":false,"ConnectNative":false,"ConnectedWithProxy":false,"ConnectedWithGateway":false},"#
                + #"{"Name":"web","Datacenter":"dc1","Tags":["a","b"],"Nodes":["n1","n2"],"InstanceCount":2,"ChecksPassing":1,"ChecksWarning":1,"ChecksCritical":1,"ExternalSources":["nomad"],"GatewayConfig":{},"TransparentProxy":false,"ConnectNative":false,"ConnectedWithProxy":true,"ConnectedWithGateway":false}]"#
        )
    }

    /// This also covers a node without services, and a change without a critical check.
    @Test func whoWaitsForNodesHearsOfEachCheck() async {
        func put(_ status: String) async {
            let body = #"{"Node":"n3","Address":"1.1.1.3","Check":{"Name":"up","Status":"\#(status)"}}"#
            #expect(await self.fixture.put("/v1/catalog/register", body).short == "200 true")
        }
        await put("passing")
        let index = await self.fixture.get("/v1/internal/ui/nodes")["X-Consul-Index"] ?? ""
        async let waiting = self.fixture.get("/v1/internal/ui/nodes?index=\(index)&wait=60s")
        #expect(await eventually { self.fixture.cluster.waiterCount == 1 })
        await put("warning")
        // The answer comes long before the wait time is over.
        #expect(await eventually { self.fixture.cluster.waiterCount == 0 })
        #expect(await waiting.body.contains(#""Status":"warning","Notes":"","Output":"","ServiceID":"""#))
    }

    @Test func aNodeComesWithAllThatIsOnIt() async {
        let one = await self.fixture.get("/v1/internal/ui/node/n1").body
        #expect(
            one.hasPrefix(
                #"{"ID":"","Node":"n1","Address":"1.1.1.1","TaggedAddresses":null,"Meta":null,"Services":[{"ID":"w1""#))
        #expect(one.contains(#""Checks":[{"Node":"n1","CheckID":"slow""#))
        #expect(await self.fixture.get("/v1/internal/ui/nodes").body.hasPrefix("[" + one + ",{"))
        #expect(await self.fixture.get("/v1/internal/ui/node/none").short == "404 ")
        #expect(await self.fixture.get("/v1/internal/ui/node/").short == "400 Missing node name")
        #expect(await self.fixture.get("/v1/internal/ui/gateway-services-nodes/g").short == "200 []")
        #expect(await self.fixture.get("/v1/internal/ui/gateway-services-nodes/").short == "400 Missing gateway name")
    }

    @Test func aGatewaysServicesComeWithTheirAddresses() async {
        let entry =
            #"{"Kind":"ingress-gateway","Name":"g","Listeners":[{"Port":80,"Protocol":"tcp","Services":[{"Name":"web"}]}]}"#
        #expect(await self.fixture.put("/v1/config", entry).short == "200 true")
        let reply = await self.fixture.get("/v1/internal/ui/gateway-services-nodes/g").body
        #expect(reply.hasPrefix(#"[{"Name":"web""#) && reply.hasSuffix(#""ConnectedWithGateway":true}]"#))
        #expect(reply.contains(#""GatewayConfig":{"Addresses":["web.ingress.dc1.consul.:80"]}"#))
    }

    @Test func aServiceKnowsItsNeighbours() async {
        let proxy = #"{"DestinationServiceName":"cron","Upstreams":[{"DestinationName":"web","LocalBindPort":9}]}"#
        let service = #"{"Service":"cron-proxy","Kind":"connect-proxy","Port":2,"Proxy":\#(proxy)}"#
        let body = #"{"Node":"n2","Address":"1.1.1.2","Service":\#(service)}"#
        #expect(await self.fixture.put("/v1/catalog/register", body).short == "200 true")
        let path = "/v1/internal/ui/service-topology"
        let web = await self.fixture.get("\(path)/web?kind=").body
        #expect(web.hasPrefix(#"{"Protocol":"tcp","TransparentProxy":false,"Upstreams":[],"#))
        #expect(web.contains(#""Downstreams":[{"Name":"cron""#))
        let denied = #""Intention":{"DefaultAllow":false,"Allowed":false,"HasPermissions":false,"HasExact":false"#
        #expect(web.contains(denied) && web.hasSuffix(#"],"FilteredByACLs":false}"#))
        let intention = "/v1/connect/intentions/exact?source=cron&destination=web"
        #expect(await self.fixture.put(intention, #"{"Action":"allow"}"#).short == "200 true")
        #expect(await self.fixture.get("\(path)/web?kind=").body.contains(#""Allowed":true,"HasPermissions":false"#))
        let cron = await self.fixture.get("\(path)/cron").body
        #expect(cron.contains(#""Upstreams":[{"Name":"web","Datacenter":"dc1","Tags":["a","b"]"#))
        #expect(cron.contains(#""Allowed":true,"HasPermissions":false,"HasExact":true"#))
        #expect(await self.fixture.get("\(path)/").short == "400 Missing service name")
        let transparent = body.replacing(#""Upstreams""#, with: #""Mode":"transparent","Upstreams""#)
        #expect(await self.fixture.put("/v1/catalog/register", transparent).short == "200 true")
        #expect(await self.fixture.get("\(path)/cron").body.hasPrefix(#"{"Protocol":"tcp","TransparentProxy":true,"#))
    }

    @Test func metricsComeOnlyFromAllowedPathsAndWithoutTheToken() async {
        let path = "/v1/internal/ui/metrics-proxy"
        #expect(await self.fixture.get("\(path)/api/v1/query").status == 404)
        var settings = HTTPAPISettings()
        settings.metrics = MetricsSource(paths: ["/api/v1/query"]) { target in (200, .init(string: #""\#(target)""#)) }
        let fixture = APIFixture(settings: settings)
        let reply = await fixture.get("\(path)/api/v1/query?query=rate(a%5B1m%5D)&token=secret")
        #expect(reply.short == #"200 "/api/v1/query?query=rate%28a%5B1m%5D%29""#)
        #expect(reply["Content-Type"] == "application/json")
        for other in ["api/v1/admin/tsdb/delete_series", "api/v1/query/", "api/v1/../v1/query", ""] {
            #expect(await fixture.get("\(path)/\(other)").status != 200, "\(other)")
        }
    }

    @Test func usageCountsTheCatalog() async {
        #expect(
            await self.fixture.get("/v1/operator/usage").body.hasPrefix(
                #"{"Usage":{"dc1":{"Nodes":2,"Services":2,"ServiceInstances":3,"ConnectServiceInstances":{"api-gateway":0,"connect-native":0,"connect-proxy":1,"ingress-gateway":0,"mesh-gateway":0,"terminating-gateway":0},"BillableServiceInstances":2}},"Index":13,"#
            ))
    }

    @Test(arguments: ["GET", "POST", "PUT", "DELETE"])
    func thereIsNoKeyring(_ method: String) async {
        let reply = await self.fixture.ask(method, "/v1/operator/keyring", "{}")
        #expect(reply.status == 500 && reply.body.hasPrefix("Keyring is empty (encryption not enabled)"))
        #expect(await self.fixture.ask(method, "/v1/operator/keyring?relay-factor=9", "{}").status == 400)
        let empty = await self.fixture.ask(method, "/v1/operator/keyring", "")
        #expect(method == "GET" ? empty.status == 500 : empty.short == "400 Request decode failed: EOF")
    }

    @Test func aCachedAnswerSaysSo() async {
        for target in ["/v1/catalog/services", "/v1/catalog/service/web", "/v1/health/service/web"] {
            let reply = await self.fixture.get(target + "?cached")
            #expect(reply["X-Cache"] == "HIT" && reply["Age"] == "0")
            #expect(await self.fixture.get(target)["X-Cache"] == nil)
        }
        for target in ["/v1/catalog/nodes", "/v1/catalog/node/n1", "/v1/health/node/n1", "/v1/kv/a"] {
            #expect(await self.fixture.get(target + "?cached")["X-Cache"] == nil)
        }
    }
}
