import APIFixtures
import APIModel
import Registry
import TestSupport
import Testing

/// Services with several ports, in registrations and in lists.
@Suite(.inBothRoles) struct ServicePortTests {
    let fixture = APIFixture()
    private static let written = #"[{"Name":"http","Port":80},{"Name":"admin","Port":81}]"#
    private static let shown = #"[{"Name":"http","Port":80,"Default":true},{"Name":"admin","Port":81,"Default":false}]"#
    private static let register = "/v1/agent/service/register"

    @Test(
        arguments: [
            ("/v1/catalog/register", #"{"Node":"n1","Address":"10.0.0.7","Service":SERVICE}"#),
            ("/v1/txn", #"[{"Service":{"Verb":"set","Node":"n1","Service":SERVICE}}]"#),
        ])
    func theCatalogShowsThePorts(_ path: String, _ body: String) async {
        _ = await self.fixture.put("/v1/catalog/register", #"{"Node":"n1","Address":"10.0.0.7"}"#)
        let service = #"{"ID":"web","Service":"web","Ports":\#(Self.written)}"#
        #expect(await self.fixture.put(path, body.replacing("SERVICE", with: service)).status == 200)
        let listed = await self.fixture.get("/v1/catalog/service/web").body
        #expect(listed.contains(#""ServicePort":80,"ServicePorts":\#(Self.shown),"#))
        #expect(listed.contains(#""ServiceConnect":{}"#))
        for path in ["/v1/health/service/web", "/v1/catalog/node/n1"] {
            #expect(await self.fixture.get(path).body.contains(#""Port":80,"Ports":\#(Self.shown),"#), "\(path)")
        }
        for (port, isThere) in [("admin", true), ("old", false)] {
            let found = await self.fixture.get("/v1/health/service/web?filter=Service.Ports.Name==\(port)")
            #expect(found.status == 200 && found.body.contains("admin") == isThere, "\(found)")
        }
    }

    @Test func definitionsHaveThemInBothSpellings() async {
        let wanted = [ServicePort(name: "http", port: 80), ServicePort(name: "admin", port: 81, isDefault: true)]
        let ports = #"[{"Name":"http","Port":80},{"Name":"admin","Port":81,"Default":true}]"#
        #expect(await self.fixture.put(Self.register, #"{"Name":"a","Ports":\#(ports)}"#).short == "200 ")
        #expect(
            await self.fixture.put(Self.register, #"{"name":"a","port":81,"ports":\#(ports.lowercased())}"#).short
                == "200 ")
        #expect(self.fixture.agent.definitions.map(\.ports) == [wanted, wanted])
        #expect(self.fixture.agent.definitions.map(\.port) == [81, 81])
    }

    @Test(
        arguments: [
            (#"[{"Port":80}]"#, "1 to 63 letters, digits, hyphens or underscores, not \"\""),
            (#"[{"Name":"a.b","Port":80}]"#, "1 to 63 letters, digits, hyphens or underscores, not \"a.b\""),
            (#"[{"Name":"a","Port":80},{"Name":"A","Port":81}]"#, "two ports have the name \"A\""),
            (#"[{"Name":"a"}]"#, "the port \"a\" must be between 1 and 65535"),
            (
                #"[{"Name":"a","Port":80,"Default":true},{"Name":"b","Port":81,"Default":true}]"#,
                "only one port can be the default"
            ),
            (#"[{"Name":"a","Port":80}],"Port":81"#, "Port and Ports can't both be set"),
        ])
    func wrongPortsAreRefused(_ ports: String, _ reason: String) async {
        let agent = await self.fixture.put(Self.register, #"{"Name":"s","Ports":\#(ports)}"#).short
        #expect(agent.hasPrefix("400 Validation failed: ") && agent.hasSuffix(reason), "\(agent)")
        let row = #"{"Node":"n","Address":"1.1.1.1","Service":{"Service":"s","Ports":\#(ports)}}"#
        let catalog = await self.fixture.put("/v1/catalog/register", row).short
        #expect(catalog.hasPrefix("400 ") && catalog.hasSuffix(reason), "\(catalog)")
        #expect(self.fixture.cluster.proposals.isEmpty && self.fixture.agent.definitions.isEmpty)
    }

    @Test(arguments: ["[]", "null"]) func noListOfPortsIsFine(_ ports: String) async {
        #expect(await self.fixture.put(Self.register, #"{"Name":"s","Port":1,"Ports":\#(ports)}"#).status == 200)
        let row = #"{"Node":"n","Address":"1.1.1.1","Service":{"Service":"s","Ports":\#(ports)}}"#
        #expect(await self.fixture.put("/v1/catalog/register", row).status == 200)
    }
}
