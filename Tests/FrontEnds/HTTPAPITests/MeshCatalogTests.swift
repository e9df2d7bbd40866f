import APIFixtures
import TestSupport
import Testing

@Suite(.inBothRoles) struct MeshCatalogTests {
    let fixture = APIFixture()

    init() async {
        await self.register("n1", #""ID":"web","Service":"web","Port":80"#, "passing")
        await self.register(
            "n1", #""Kind":"connect-proxy","Service":"front","Port":21000,"Proxy":{"DestinationServiceName":"Web"}"#,
            "warning")
        await self.register("n2", #""Service":"web","Port":81,"Connect":{"Native":true}"#, "passing")
        await self.register("n3", #""Kind":"ingress-gateway","Service":"gw","Port":8443"#, "passing")
    }

    private func register(_ node: String, _ service: String, _ status: String) async {
        let check = #"{"Node":"\#(node)","CheckID":"c:\#(service.utf8.count)","Name":"c","Status":"\#(status)"}"#
        let reply = await self.fixture.put(
            "/v1/catalog/register",
            #"{"Node":"\#(node)","Address":"10.0.0.1","Service":{\#(service)},"Check":\#(check)}"#)
        #expect(reply.short == "200 true")
    }

    private func names(_ target: String, _ field: String) async -> [String] {
        await self.fixture.get(target).body.components(between: "\"\(field)\":\"", and: "\"")
    }

    @Test func whoSpeaksForAServiceIsItsProxiesAndItsNativeInstances() async {
        #expect(await self.names("/v1/catalog/connect/web", "ServiceName") == ["front", "web"])
        #expect(await self.names("/v1/catalog/connect/WEB?tag=", "Node") == ["n1", "n2"])
        #expect(await self.names("/v1/catalog/connect/web?tag=x", "Node") == [])
        #expect(await self.names("/v1/health/connect/web", "Service") == ["front", "web"])
        #expect(await self.names("/v1/health/connect/web?passing", "Service") == ["web"])
        #expect(await self.fixture.get("/v1/health/connect/front").short == "200 []")
        #expect(await self.fixture.get("/v1/health/connect/").short == "400 Missing service name")
        #expect(await self.fixture.get("/v1/catalog/connect/").short == "400 Missing service name")
    }

    @Test func aGatewaysServicesAreWhatItsEntrySays() async {
        #expect(await self.fixture.get("/v1/catalog/gateway-services/gw").short == "200 []")
        let listeners =
            #"[{"Port":8080,"Services":[{"Name":"db"}]},{"Port":9000,"Protocol":"http","Services":[{"Name":"*"}]}]"#
        _ = await self.fixture.put("/v1/config", #"{"Kind":"ingress-gateway","Name":"gw","Listeners":\#(listeners)}"#)
        let database =
            #"{"Gateway":{"Name":"gw"},"Service":{"Name":"db"},"GatewayKind":"ingress-gateway","Port":8080,"#
            + #""Protocol":"tcp","CreateIndex":15,"ModifyIndex":15}"#
        #expect(await self.fixture.get("/v1/catalog/gateway-services/gw").short == "200 [\(database)]")
        // `*` means all services with the listener's protocol.
        _ = await self.fixture.put("/v1/config", #"{"Kind":"service-defaults","Name":"web","Protocol":"http"}"#)
        let services = await self.fixture.get("/v1/catalog/gateway-services/gw").body
        #expect(services.contains(#""Service":{"Name":"web"}"#) && services.contains(#""FromWildcard":true"#))
        #expect(await self.names("/v1/health/ingress/web", "Service") == ["gw"])
        #expect(await self.fixture.get("/v1/health/ingress/other").short == "200 []")
    }

    @Test func aTerminatingGatewaysServicesAreWhatItsEntrySays() async {
        await self.register("n4", #""Service":"redis","Port":6379"#, "passing")
        await self.register("n5", #""Service":"ready","Connect":{"Native":true}"#, "passing")
        let files = #""CAFile":"a.ca","CertFile":"a.crt","KeyFile":"a.key","SNI":"a""#
        let links = #"[{"Name":"api",\#(files)},{"Name":"*","SNI":"b"}]"#
        let entry = #"{"Kind":"terminating-gateway","Name":"out","Services":\#(links)}"#
        #expect(await self.fixture.put("/v1/config", entry).short == "200 true")
        func row(_ service: String, _ more: String) -> String {
            #"{"Gateway":{"Name":"out"},"Service":{"Name":"\#(service)"},"GatewayKind":"terminating-gateway",\#(more),"#
                + #""CreateIndex":17,"ModifyIndex":17}"#
        }
        let bank = #"{"Kind":"service-defaults","Name":"bank","Destination":{"Addresses":["bank.example"],"Port":443}}"#
        #expect(await self.fixture.put("/v1/config", bank).short == "200 true")
        // The `*` includes nothing that has an endpoint in the mesh, because no call to it goes through the gateway.
        let rows = [
            row("api", files), row("bank", #""SNI":"b","FromWildcard":true"#),
            row("redis", #""SNI":"b","FromWildcard":true"#),
        ]
        #expect(
            await self.fixture.get("/v1/catalog/gateway-services/out").short == "200 [\(rows.joined(separator: ","))]")
        // There are no DNS names for such a gateway.
        #expect(await self.fixture.get("/v1/health/ingress/redis").short == "200 []")
        let lines = await self.fixture.get("/v1/internal/ui/gateway-services-nodes/out").body
        #expect(lines.contains(#""Name":"redis""#) && !lines.contains(#""Name":"ready""#))
        #expect(lines.contains(#""GatewayConfig":{}"#) && lines.contains(#""ConnectedWithGateway":true"#))
    }
}
