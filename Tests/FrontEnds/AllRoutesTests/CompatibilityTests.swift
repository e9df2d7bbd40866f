import APIFixtures
import Compatibility
import HTTPAPI
import TestSupport
import Testing

/// Checks that `docs/reference/compatibility.tsv` is right about routes and parameters.
@Suite(.inBothRoles) struct CompatibilityTests {
    private let fixture: APIFixture

    init() {
        var settings = HTTPAPISettings()
        settings.webUI = WebUISettings()
        self.fixture = APIFixture(settings: settings)
    }

    /// A line such as `GET PUT /v1/kv/*` means two routes.
    private static func routes(of line: CompatibilityList.Line) -> [(method: String, path: String)] {
        let words = line.name.split(separator: " ").map(String.init)
        return words.dropLast().map { ($0, words.last ?? "") }
    }

    @Test func everyRouteStandsInTheList() throws {
        let listed = try CompatibilityList.read(.route).flatMap(Self.routes).map { "\($0.method) \($0.path)" }
        #expect(Set(listed).count == listed.count)
        #expect(HTTPAPI.routeNames.subtracting(listed).sorted() == [])
    }

    @Test func whatIsOfferedIsAnsweredAndWhatIsNotSaysSo() async throws {
        for line in try CompatibilityList.read(.route) {
            for (method, path) in Self.routes(of: line) {
                let target = path.replacing("*", with: "x")
                if line.isOffered {
                    let allowed = await self.fixture.ask("OPTIONS", target)["Allow"] ?? ""
                    #expect(allowed.split(separator: ",").map(String.init).contains(method), "\(method) \(path)")
                    #expect(!HTTPAPI.refusedRouteNames.contains("\(method) \(path)"))
                } else {
                    let reply = await self.fixture.ask(method, target, "{}").short
                    let isRefused = reply == "401 ACL support disabled" || reply.hasPrefix("404 Invalid URL path: ")
                    #expect(isRefused, "\(method) \(path): \(reply)")
                    // Without access control, working routes below /v1/acl answer 401 too.
                    #expect(reply.hasPrefix("404") || HTTPAPI.refusedRouteNames.contains("\(method) \(path)"))
                }
            }
        }
    }

    /// For parameters that need one, a value that changes the answer of `list`.
    private static let values = [
        "?dc": "dc9", "?filter": "Service.Port%3D%3D81", "?index": "x", "?max_stale": "x", "?near": "n2",
        "?node-meta": "rack:2", "?ns": "team", "?partition": "team", "?peer": "other", "?sg": "group", "?tag": "v2",
        "?token": "secret", "?wait": "x",
    ]
    private static let list = "/v1/health/service/web"

    @Test func whatIsOfferedAsAParameterChangesTheAnswer() async throws {
        for number in 1...2 {
            let service = #""Service":{"Service":"web","Tags":["v\#(number)"],"Port":8\#(number)}"#
            let check = #""Check":{"Name":"c","ServiceID":"web","Status":"\#(number == 1 ? "critical" : "passing")"}"#
            let node = #""Node":"n\#(number)","Address":"10.0.0.\#(number)","NodeMeta":{"rack":"\#(number)"}"#
            #expect(await self.fixture.put("/v1/catalog/register", "{\(node),\(service),\(check)}").short == "200 true")
            // The second node is closer to itself than the first one is.
            let place = #"{"Node":"n\#(number)","Coord":{"Error":1,"Height":0.00001,"Vec":[\#(number),0,0,0,0,0,0,0]}}"#
            _ = await self.fixture.put("/v1/coordinate/update", place)
        }
        // `?merge-central-config` would change only a proxy, and only if there are defaults.
        let proxy =
            #""ID":"proxy","Service":"web","Kind":"connect-proxy","Port":90,"Proxy":{"DestinationServiceName":"api"}"#
        let registration = #"{"Node":"n1","SkipNodeUpdate":true,"Service":{\#(proxy)}}"#
        #expect(await self.fixture.put("/v1/catalog/register", registration).short == "200 true")
        let defaults = #"{"Kind":"proxy-defaults","Name":"global","Config":{"protocol":"http"}}"#
        #expect(await self.fixture.put("/v1/config", defaults).short == "200 true")
        let plain = await self.fixture.get(Self.list).full
        for line in try CompatibilityList.read(.parameter) {
            let value = Self.values[line.name].map { "=" + $0 } ?? ""
            let reply = await self.fixture.get(Self.list + line.name + value)
            if line.isOffered {
                #expect(reply.full != plain, "\(line.name)")
            } else {
                #expect(reply.full == plain || reply.status == 400, "\(line.name)")
            }
        }
    }
}
