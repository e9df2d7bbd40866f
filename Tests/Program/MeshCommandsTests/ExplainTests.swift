import APIAnswers
import Foundation
import MeshCommands
import MeshPolicy
import Testing

/// The chain of `api`: requests with a header go to v2, those to /old/ lose this prefix, and all others are split.
private let chain = """
    {"Chain":{"ServiceName":"api","Datacenter":"dc1","Protocol":"http","StartNode":"router:api",
    "Nodes":{
    "router:api":{"Type":"router","Name":"api","Routes":[
    {"Definition":{"Match":{"HTTP":{"Header":[{"Name":"X-Canary","Exact":"1"}]}},"Destination":{"ServiceSubset":"v2"}},
    "NextNode":"resolver:v2"},
    {"Definition":{"Match":{"HTTP":{"PathPrefix":"/old/"}},"Destination":{"PrefixRewrite":"/"}},"NextNode":"splitter:api"},
    {"Definition":{"Match":{"HTTP":{"PathPrefix":"/"}},"Destination":{"Service":"api"}},"NextNode":"splitter:api"}]},
    "splitter:api":{"Type":"splitter","Name":"api","Splits":[
    {"Weight":95,"Definition":{"Weight":95,"RequestHeaders":{"Set":{"x-version":"1"}}},"NextNode":"resolver:v1"},
    {"Weight":5,"NextNode":"resolver:v2"},{"NextNode":"resolver:v1"}]},
    "resolver:v1":{"Type":"resolver","Name":"v1","Resolver":{"ConnectTimeout":"5s","Target":"v1"}},
    "resolver:v2":{"Type":"resolver","Name":"v2","Resolver":{"ConnectTimeout":"5s","Target":"v2",
    "Failover":{"Targets":["v1"]}}}},
    "Targets":{
    "v1":{"ID":"v1","Service":"api","ServiceSubset":"v1","Datacenter":"dc1","Subset":{"Filter":"v1"},"MeshGateway":{}},
    "v2":{"ID":"v2","Service":"api","ServiceSubset":"v2","Datacenter":"dc1","Subset":{"Filter":"v2"},"MeshGateway":{}}}}}
    """

@Suite struct ExplainTests {
    private func walk(_ path: String, _ headers: [(name: String, value: String)] = []) throws -> ChainWalk {
        let reply = try JSONDecoder().decode(AgentChain.Reply.self, from: Data(chain.utf8))
        return ChainWalk(reply.Chain, RequestFacts(method: "GET", path: path, headers: headers))
    }

    @Test func theFirstMatchingRouteDecides() throws {
        let walk = try self.walk("/old/cart", [("x-canary", "1")])
        #expect(walk.route?.place == 1)
        #expect(walk.route?.match.text == "header X-Canary is 1")
        #expect(walk.branches.map(\.share) == [100])
        #expect(walk.branches.first?.targets.map(\.ServiceSubset) == ["v2", "v1"])
        #expect(walk.branches.first?.request?.path == "/old/cart")
    }

    @Test func eachPartOfASplitIsAWayWithItsOwnRequest() throws {
        let walk = try self.walk("/old/cart?id=7")
        #expect(walk.route?.place == 2)
        #expect(walk.branches.map(\.share) == [95, 5, 0])
        #expect(walk.branches.allSatisfy { $0.request?.path == "/cart?id=7" })
        #expect(walk.branches.map { $0.request?.header("x-version") } == [["1"], [], []])
    }

    @Test func theReportSaysWhichPartFailsAndWhy() throws {
        let json = """
            {"Source":"web","Destination":"api","Protocol":"http","Request":{"Method":"GET","Path":"/v1/cart"},
            "Route":{"Place":2,"Count":3,"Match":"path begins with /v1/"},"Works":false,
            "Notes":["no sidecar of web has the upstream api"],"Ways":[
            {"Share":99.5,"Path":"/cart","Allowed":true,"Reason":"An intention decides.","Targets":[
            {"Service":"api","Subset":"v1","Datacenter":"dc1","Filter":"a == b","Problem":"",
            "Instances":[{"Node":"n1","Address":"10.0.0.1:21000"}]}]},
            {"Share":0.5,"Reason":"","Targets":[{"Service":"api","Subset":"v2","Datacenter":"dc1","Filter":"",
            "Problem":"none of 2 instances is healthy","Instances":[]}]}]}
            """
        #expect(
            try JSONDecoder().decode(ConnectionReport.self, from: Data(json.utf8)).text == """
                GET /v1/cart from web to api, protocol http
                Route 2 of 3: path begins with /v1/
                99.5 % to api, subset v1 (a == b): 1 instance, 10.0.0.1:21000 on n1
                  The service gets the path /cart
                  Allowed: An intention decides.
                0.5 % to api, subset v2: none of 2 instances is healthy
                Note: no sidecar of web has the upstream api
                Result: 0.5 % of these requests fail.
                """)
    }
}
