import APIFixtures
import ClusterAPI
import HTTPAPI
import Logging
import Protocol
import Synchronization
import TestSupport
import Testing

/// Sends each parameter that narrows a request to each route.
@Suite("A request is never taken in a wider sense", .inBothRoles) struct ConditionTests {
    private static let instances: [String] = ["health/service/*", "health/connect/*", "health/ingress/*"]
    private static let tagged: [String] = instances + ["catalog/service/*", "catalog/connect/*"]
    private static let ofNodes: [String] =
        tagged + [
            "catalog/nodes", "catalog/services", "catalog/node/*", "catalog/node-services/*", "health/node/*",
            "health/checks/*", "health/state/*",
        ]
    private static let ofInterface: [String] = ["internal/ui/nodes", "internal/ui/services"]
    private static let otherLists: [String] = [
        "session/list", "session/node/*", "agent/members", "agent/services", "agent/checks", "config/*",
        "connect/intentions", "exported-services", "imported-services",
    ]

    private static func reads(_ paths: [String]) -> [String] { paths.map { "GET /v1/" + $0 } }

    /// The routes that obey each parameter.
    private static let obeyed: [String: [String]] = [
        "filter=%28": reads(ofNodes + ofInterface + otherLists),
        "node-meta=rack:none": reads(ofNodes),
        "tag=none": reads(tagged) + ["PUT /v1/event/fire/*"],
        "passing": reads(instances),
        "peer=none": reads(ofNodes + ofInterface + ["internal/ui/node/*", "catalog/gateway-services/*"]),
        "separator=/": ["GET /v1/kv/*"], "seperator=/": ["GET /v1/kv/*"],
        "if-index=7": ["acl/policy", "acl/role", "acl/binding-rule", "query"].flatMap {
            ["PUT /v1/\($0)/*", "DELETE /v1/\($0)/*"]
        },
        "cas=7": [
            "PUT /v1/kv/*", "DELETE /v1/kv/*", "PUT /v1/config", "DELETE /v1/config/*",
            "PUT /v1/operator/autopilot/configuration",
        ],
        "dry_run": [], "dryrun": [],
        "acquire=x": ["PUT /v1/kv/*"], "release=x": ["PUT /v1/kv/*"], "dry-run": ["PUT /v1/config"],
    ]

    /// The routes that choose their rows by each parameter.
    private static let selected: [String: [String]] = [
        "address": ["DELETE /v1/operator/raft/peer"],
        "after": ["GET /v1/internal/ui/keys/*", "GET /v1/operator/journal"],
        "authmethod": ["GET /v1/acl/tokens", "GET /v1/acl/binding-rules"],
        "by": ["GET /v1/connect/intentions/match", "GET /v1/operator/journal", "GET /v1/operator/journal/undo"],
        "connect": ["GET /v1/query/*"],
        "destination": [
            "GET /v1/connect/intentions/check", "GET /v1/connect/intentions/exact", "PUT /v1/connect/intentions/exact",
            "DELETE /v1/connect/intentions/exact", "GET /v1/connect/outdated-proxies", "GET /v1/connect/calls",
        ],
        "id": [
            "DELETE /v1/operator/raft/peer", "POST /v1/operator/raft/transfer-leader",
            "PUT /v1/operator/raft/transfer-leader",
        ],
        "key": [
            "GET /v1/operator/journal", "POST /v1/snapshot/plan", "GET /v1/operator/journal/undo",
            "GET /v1/operator/journal/history", "DELETE /v1/operator/journal/history",
        ],
        "kind": ["GET /v1/internal/ui/service-topology/*", "GET /v1/operator/journal"],
        "limit": [
            "GET /v1/query/*", "GET /v1/agent/top", "GET /v1/internal/ui/keys/*", "GET /v1/operator/journal",
            "GET /v1/operator/journal/history",
        ],
        "name": ["GET /v1/connect/intentions/match", "GET /v1/event/list"],
        "node": ["GET /v1/operator/journal", "PUT /v1/event/fire/*"],
        "policy": ["GET /v1/acl/tokens", "GET /v1/acl/roles"],
        "prefix": [],
        "role": ["GET /v1/acl/tokens", "DELETE /v1/operator/join-token/*"],
        "segment": ["GET /v1/coordinate/nodes", "GET /v1/coordinate/node/*", "GET /v1/agent/members"],
        "service": ["GET /v1/operator/journal", "PUT /v1/event/fire/*"],
        "servicename": ["GET /v1/acl/tokens"],
        "since": [
            "GET /v1/internal/acl/dry-run", "GET /v1/operator/journal", "GET /v1/operator/journal/undo",
            "GET /v1/connect/calls", "POST /v1/connect/calls/plan", "GET /v1/internal/traffic",
        ],
        "source": [
            "GET /v1/connect/intentions/check", "GET /v1/connect/intentions/exact", "PUT /v1/connect/intentions/exact",
            "DELETE /v1/connect/intentions/exact", "GET /v1/connect/calls",
        ],
        "until": ["GET /v1/operator/journal", "GET /v1/operator/journal/undo"],
    ]

    /// Takes all routes, as a Consul does that ignores what it does not know.
    private final class Careless: Relay {
        let count: Atomic<Int> = Atomic(0)

        func takes(_ route: Route) -> Bool { true }

        func answer(_ request: APIRequest, _ api: HTTPAPI) async throws(APIError) -> APIResponse? {
            self.count.add(1, ordering: .relaxed)
            return .empty
        }
    }

    private static func target(_ route: Route, _ query: String) -> String {
        route.pattern.description.replacing("*", with: "web") + "?" + query
    }

    private static func ask(_ api: HTTPAPI, _ route: Route, _ query: String) async -> Reply {
        var request = PeerHTTPRequest()
        (request.method, request.target) = (route.method.name, self.target(route, query))
        return Reply(await api.respond(to: request))
    }

    private static func relaying(to relay: Careless) -> HTTPAPI {
        HTTPAPI(
            cluster: FakeCluster(), routes: RouteTable(HTTPAPI.allRoutes), relay: relay,
            logger: Logger(label: "test", factory: { _ in SwiftLogNoOpLogHandler() }))
    }

    @Test func aRouteRefusesWhatItWouldIgnoreAlsoDuringAMigration() async {
        let (fixture, relay): (APIFixture, Careless) = (APIFixture(), Careless())
        for api in [fixture.api, Self.relaying(to: relay)] {
            for (query, names) in Self.obeyed {
                #expect(HTTPAPI.routeNames.isSuperset(of: names))
                for route in HTTPAPI.allRoutes where !names.contains(route.name) {
                    let reply: Reply = await Self.ask(api, route, query)
                    let name: Substring = query.prefix { $0 != "=" }
                    #expect(reply.short.hasPrefix("400 ?\(name) is not supported"), "\(route.name): \(reply.short)")
                }
            }
        }
        #expect(fixture.cluster.proposals.isEmpty && relay.count.load(ordering: .relaxed) == 0)
    }

    @Test func aRouteRefusesTheSelectorsOfOthersAlsoDuringAMigration() async {
        #expect(Set(Self.selected.keys) == Set(Route.selectors))
        let (fixture, relay): (APIFixture, Careless) = (APIFixture(), Careless())
        let migrating: HTTPAPI = Self.relaying(to: relay)
        let passedOn: [String] = NodePath.all.map(\.description) + ["/v1/internal/ui/metrics-proxy/*"]
        for route in HTTPAPI.allRoutes where !passedOn.contains(route.pattern.description) {
            if case .agents = route.needs { continue }
            for (name, takers) in Self.selected {
                let isTaken: Bool = takers.contains(route.name)
                for api in isTaken ? [fixture.api] : [fixture.api, migrating] {
                    let reply: Reply = await Self.ask(api, route, "\(name)=x")
                    let isRefused: Bool = reply.short.hasPrefix("400 ?\(name) is not supported")
                    #expect(isRefused != isTaken, "\(route.name)?\(name): \(reply.short)")
                }
            }
        }
        #expect(relay.count.load(ordering: .relaxed) == 0)
    }

    @Test(arguments: ["separator", "seperator"])
    func aSeparatorNeedsAListOfNames(_ name: String) async {
        let fixture = APIFixture()
        for key in ["a/1", "a/b/2"] { _ = await fixture.put("/v1/kv/\(key)", "1") }
        #expect(await fixture.get("/v1/kv/a/?recurse&\(name)=/").short.hasPrefix("400 ?separator"))
        #expect(await fixture.get("/v1/kv/a/?recurse&\(name)=").status == 200)
        #expect(await fixture.get("/v1/kv/a/?recurse=1&keys=True&\(name)=/").body == #"["a/1","a/b/"]"#)
        #expect(await fixture.get("/v1/kv/a/1?raw&\(name)=/").short == "200 1")
    }

    @Test func aListThatTakesAConditionObeysIt() async {
        let world = await AccessWorld(isOpen: true)
        let gateway: String = #"{"Kind":"ingress-gateway","Service":"in"}"#
        for (target, body) in [
            ("config", #"{"Kind":"ingress-gateway","Name":"in","Listeners":[{"Port":1,"Services":[{"Name":"web"}]}]}"#),
            ("catalog/register", #"{"Node":"n1","SkipNodeUpdate":true,"Service":\#(gateway)}"#),
        ] {
            #expect(await world.access.ask("PUT", target, body, as: "").status == 200)
        }
        for query in ["filter=%28", "node-meta=rack:none", "tag=none"] {
            for name in Self.obeyed[query] ?? [] where name.hasPrefix("GET") {
                let rest: String =
                    name.contains("node")
                    ? "n1" : name.contains("state") ? "any" : name.contains("config") ? "mesh" : "web"
                let path: String = name.dropFirst(4).replacing("*", with: rest).description
                let (plain, narrow): (Reply, Reply) = (
                    await world.access.fixture.get(path), await world.access.fixture.get(path + "?" + query)
                )
                #expect(plain.status == 200 && plain.short != narrow.short, "\(path)?\(query): \(narrow.short)")
                #expect(!narrow.body.contains("not supported"), "\(path)?\(query)")
                guard query.hasPrefix("filter") else { continue }
                #expect(await world.access.fixture.get(path + "?filter=&" + query).status == 400, "\(path)")
            }
        }
        #expect(await world.access.fixture.get("/v1/config/service-defaults/web?filter=Name==x").status == 400)
    }

    @Test func noRouteActsHereForAnotherDatacenter() async {
        let anywhere: [String] = Self.reads([
            "agent/self", "agent/version", "catalog/datacenters", "coordinate/datacenters", "agent/connect/ca/roots",
            "agent/connect/ca/leaf/*",
        ])
        let fixture = APIFixture()
        for route in HTTPAPI.allRoutes {
            // Only nodes can use these.
            if case .agents = route.needs { continue }
            let reply: Reply = await Self.ask(fixture.api, route, "dc=dc9")
            let isRefused: Bool = ["400 ?dc: ", "500 No path to datacenter", "401 "].contains {
                reply.short.hasPrefix($0)
            }
            #expect(isRefused != anywhere.contains(route.name), "\(route.name): \(reply.short)")
        }
        #expect(fixture.cluster.proposals.isEmpty)
    }

    @Test func noWriteTakesTheRowsOfAnotherPlaceForItsOwn() async {
        let fixture = APIFixture()
        let node: String = #""Node":"n","Address":"10.0.0.1""#
        let peer: String = #""PeerName":"west""#
        for (path, body) in [
            ("catalog/register", "{\(node),\(peer)}"), ("catalog/deregister", "{\(node),\(peer)}"),
            ("catalog/register", #"{\#(node),"Service":{"Service":"web",\#(peer)}}"#),
            ("txn", #"[{"Node":{"Verb":"delete","Node":{\#(node),\#(peer)}}}]"#),
            ("txn", #"[{"Service":{"Verb":"delete","Node":"n","Service":{"ID":"web",\#(peer)}}}]"#),
            ("txn", #"[{"Check":{"Verb":"delete","Check":{"Node":"n","CheckID":"up",\#(peer)}}}]"#),
        ] {
            let reply: Reply = await fixture.put("/v1/\(path)", body)
            #expect(reply.status == 400 && reply.body.contains("PeerName"), "\(body): \(reply.short)")
        }
        let deletion: String = #"[{"Node":{"Verb":"delete","Node":{\#(node),"Datacenter":"dc2"}}}]"#
        #expect(await fixture.put("/v1/txn", deletion).status == 409)
        for query in [
            "dc=&dc=dc2", "dc=dc1&dc=dc2", "DC=dc2", "Filter=Key==a", "dryRun", "Acquire=a", "If-Index=1", "filter[]=a",
        ] {
            #expect(await fixture.delete("/v1/kv/a?recurse&\(query)").status == 400, "\(query)")
        }
        #expect(fixture.cluster.proposals.isEmpty)
        #expect(await fixture.put("/v1/txn?dc=dc1&dc=dc1", deletion.replacing("dc2", with: "dc1")).status == 200)
        #expect(await fixture.put("/v1/catalog/deregister", #"{"Node":"n","PeerName":""}"#).status == 200)
    }

    @Test("Empty parameters and the agent's own datacenter are no conditions")
    func honestClients() async {
        let world = await AccessWorld()
        let blanks: String = "dc=dc1&filter=&node-meta=&peer=&separator=&passing=false&dry-run=0&node=&connect=false"
        for row in AccessRow.all where row.ends {
            var row: AccessRow = row
            row.target += (row.target.contains("?") ? "&" : "?") + blanks
            let reply: Reply = await world.ask(row, as: world.management)
            #expect(!reply.short.hasPrefix("400 ?") && !reply.body.contains("No path"), "\(row.route): \(reply.short)")
        }
    }

    @Test(arguments: ["recurse=false", "recurse=0", "recurse=No", "keys=false"])
    func aFlagThatIsFalseMeansOneKey(_ query: String) async {
        let fixture = APIFixture()
        for key in ["a", "ab"] { _ = await fixture.put("/v1/kv/\(key)", "1") }
        #expect(await fixture.get("/v1/kv/a?raw&\(query)").short == "200 1")
        #expect(await fixture.delete("/v1/kv/a?\(query)").short == "200 true")
        #expect(await fixture.get("/v1/kv/a?keys").body == #"["ab"]"#)
    }

    @Test(arguments: [("proxy-defaults", "global"), ("exported-services", "default"), ("mesh", "mesh")])
    func anotherNameNeverMeansTheOnlyEntryOfAKind(_ kind: String, _ only: String) async {
        let fixture = APIFixture()
        for name in ["", only, only.uppercased()] {
            let body: String = #"{"Kind":"\#(kind)","Name":"\#(name)","Meta":{"of":"all"}}"#
            #expect(await fixture.put("/v1/config", body).short == "200 true")
        }
        let refused: Reply = await fixture.put("/v1/config", #"{"Kind":"\#(kind)","name":"web"}"#)
        #expect(refused.status == 400 && refused.body.contains(only))
        #expect(await fixture.delete("/v1/config/\(kind)/web").status == 400)
        #expect(await fixture.get("/v1/config/\(kind)/\(only)").body.contains("all"))
    }
}
