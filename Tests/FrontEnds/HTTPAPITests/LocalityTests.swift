import APIFixtures
import APIModel
import Registry
import TestSupport
import Testing

/// The locality of services, in registrations and in lists.
@Suite(.inBothRoles) struct LocalityTests {
    let fixture = APIFixture()
    private let place = #"{"Region":"us-west-1","Zone":"us-west-1a"}"#

    @Test func theCatalogShowsAServicesLocality() async {
        let service = #"{"Service":"web","Port":80,"Connect":{"Native":true},"Locality":\#(self.place)}"#
        let body = #"{"Node":"n1","Address":"10.0.0.7","Service":\#(service)}"#
        #expect(await self.fixture.put("/v1/catalog/register", body).short == "200 true")
        let listed = await self.fixture.get("/v1/catalog/service/web").body
        #expect(listed.contains(#""ServiceConnect":{"Native":true},"ServiceLocality":\#(self.place),"CreateIndex""#))
        for path in ["/v1/health/service/web", "/v1/catalog/node/n1", "/v1/internal/ui/node/n1"] {
            let shown = await self.fixture.get(path).body
            #expect(shown.contains(#""Connect":{"Native":true},"Locality":\#(self.place),"CreateIndex""#), "\(path)")
        }
        // A new registration without a locality removes it.
        _ = await self.fixture.put(
            "/v1/catalog/register", #"{"Node":"n1","Address":"10.0.0.7","Service":{"Service":"web","Port":80}}"#)
        #expect(await !self.fixture.get("/v1/catalog/service/web").body.contains("Locality"))
    }

    @Test func aLocalityIsNoPartOfTheConnectBlock() async {
        let service = #"{"Service":"web","Connect":{"Locality":{"Region":"x"}}}"#
        _ = await self.fixture.put(
            "/v1/catalog/register", #"{"Node":"n1","Address":"10.0.0.7","Service":\#(service)}"#)
        let listed = await self.fixture.get("/v1/catalog/service/web").body
        #expect(listed.contains(#""ServiceConnect":{},"CreateIndex""#))
    }

    @Test func definitionsNameItInBothSpellings() async {
        let register = "/v1/agent/service/register"
        #expect(await self.fixture.put(register, #"{"Name":"a","Locality":\#(self.place)}"#).short == "200 ")
        let snake = #"{"name":"a","locality":{"region":"us-west-1","zone":"us-west-1a"}}"#
        #expect(await self.fixture.put(register, snake).short == "200 ")
        let wanted = Locality(region: "us-west-1", zone: "us-west-1a")
        #expect(self.fixture.agent.definitions.map(\.locality) == [wanted, wanted])
        #expect(
            await self.fixture.put(register, #"{"Name":"a","Locality":{"Zone":"z"}}"#).short
                == "400 Validation failed: zone cannot be set without region")
    }
}
