import APIFixtures
import HTTPAPI
import TestSupport
import Testing

/// `GET /v1/health/overview`.
@Suite(.inBothRoles) struct HealthOverviewTests {
    let fixture = APIFixture()

    private func register(_ body: String) async {
        #expect(await self.fixture.put("/v1/catalog/register", body).short == "200 true")
    }

    private func web(_ node: Int, _ checks: String) async {
        let service = #""Service":{"Service":"web","ID":"w\#(node)","Tags":["t\#(node)"]}"#
        await self.register(#"{"Node":"n\#(node)","Address":"10.0.0.\#(node)",\#(service),"Checks":[\#(checks)]}"#)
    }

    private func overview(_ query: String = "") async -> String {
        await self.fixture.get("/v1/health/overview" + query).body
    }

    @Test func aServiceHasTheNumbersOfItsInstancesAndWhatTheirChecksSay() async {
        await self.web(1, #"{"Name":"up","Status":"passing","ServiceID":"w1"}"#)
        for node in 2...3 {
            await self.web(
                node, #"{"Name":"up","Status":"critical","ServiceID":"w\#(node)","Output":"no \"database\""}"#)
        }
        await self.web(4, #"{"Name":"slow","Status":"warning","ServiceID":"w4","Output":"3 s"}"#)
        #expect(
            await self.overview()
                == #"{"NodeCount":4,"ServiceCount":1,"Nodes":[],"Services":[{"Name":"web","Instances":4,"#
                + #""Tags":["t1","t2","t3","t4"],"Critical":2,"Warning":1,"Maintenance":0,"ByNode":0,"CalledBy":[],"Says":["#
                + #"{"Check":"up","Status":"critical","Output":"no \"database\"","Count":2},"#
                + #"{"Check":"slow","Status":"warning","Output":"3 s","Count":1}],"SaysMore":0}]}"#)
    }

    /// The second answer is made of what the first one has read, and of what has changed since then.
    @Test func anAnswerAfterChangesIsLikeTheFirstAnswerOfAnother() async {
        for node in 1...9 { await self.web(node, #"{"Name":"up","Status":"passing","ServiceID":"w\#(node)"}"#) }
        _ = await self.overview()
        await self.web(3, #"{"Name":"up","Status":"critical","ServiceID":"w3","Output":"gone"}"#)
        await self.register(#"{"Node":"N5","Address":"10.0.0.5","Service":{"Service":"mail","Tags":["new"]}}"#)
        for gone in [#"{"Node":"n7"}"#, #"{"Node":"n8","ServiceID":"w8"}"#] {
            #expect(await self.fixture.put("/v1/catalog/deregister", gone).short == "200 true")
        }
        let answer = await self.overview()
        let tags = #""Tags":["t1","t2","t3","t4","t5","t6","t9"]"#
        #expect(answer.hasPrefix(#"{"NodeCount":8,"ServiceCount":2,"Nodes":[],"Services":[{"Name":"mail","#))
        #expect(answer.contains(#"{"Name":"web","Instances":7,\#(tags),"Critical":1,"#))
        await self.web(3, #"{"Name":"up","Status":"passing","ServiceID":"w3"}"#)
        #expect(await self.overview().contains(#"\#(tags)}]}"#))
    }

    @Test func aNodeIsTheCauseWhenItsServicesOnlyFailBecauseOfIt() async {
        await self.web(1, #"{"Name":"alive","Status":"critical","Output":"gone"}"#)
        await self.web(2, "")
        let answer = await self.overview()
        #expect(
            answer.contains(
                #""Nodes":[{"Name":"n1","Status":"critical","Says":[{"Check":"alive","Status":"critical","#
                    + #""Output":"gone","Count":1}],"SaysMore":0,"Services":["web"]}]"#))
        #expect(answer.contains(#""Critical":1,"Warning":0,"Maintenance":0,"ByNode":1,"CalledBy":[],"Says":[]"#))
    }

    @Test func aSidecarsChecksCountForTheInstanceBehindIt() async {
        await self.web(1, "")
        await self.register(
            #"{"Node":"n1","Address":"10.0.0.1","Service":{"Service":"web-proxy","Kind":"connect-proxy","Port":1,"#
                + #""Proxy":{"DestinationServiceName":"web","DestinationServiceID":"w1"}},"#
                + #""Check":{"Name":"port","ServiceID":"web-proxy","Status":"critical","Output":"refused"}}"#)
        let answer = await self.overview()
        #expect(answer.contains(#""ServiceCount":1"#))
        #expect(
            answer.contains(
                #""Critical":1,"Warning":0,"Maintenance":0,"ByNode":0,"CalledBy":[],"Says":[{"Check":"port""#))
        // Without its instance, the sidecar has a line itself.
        #expect(
            await self.fixture.put("/v1/catalog/deregister", #"{"Node":"n1","ServiceID":"w1"}"#).short == "200 true")
        #expect(
            await self.overview().contains(#"{"Name":"web-proxy","Kind":"connect-proxy","Instances":1,"Critical":1"#))
    }

    @Test func aFailingServiceNamesTheServicesThatCallIt() async {
        await self.web(1, #"{"Name":"up","Status":"critical","ServiceID":"w1"}"#)
        for (name, upstream) in [("shop", "web"), ("mail", "other"), ("api", "web")] {
            await self.register(
                #"{"Node":"n2","Address":"10.0.0.2","Service":{"Service":"\#(name)-proxy","Kind":"connect-proxy","Port":1,"#
                    + #""Proxy":{"DestinationServiceName":"\#(name)","Upstreams":["#
                    + #"{"DestinationName":"\#(upstream)","LocalBindPort":2},"#
                    + #"{"DestinationName":"web","DestinationType":"prepared_query","LocalBindPort":3}]}}}"#)
        }
        #expect(await self.overview().contains(#""ByNode":0,"CalledBy":["api","shop"],"Says""#))
    }

    @Test func maintenanceIsNoFailure() async {
        let failing = #"{"Name":"up","Status":"critical","ServiceID":"w1"}"#
        await self.web(1, failing + #",{"CheckID":"_service_maintenance:w1","Status":"critical","ServiceID":"w1"}"#)
        #expect(await self.overview().contains(#""Critical":0,"Warning":0,"Maintenance":1,"ByNode":0"#))
    }

    @Test func onlyTheFirstDifferentOutputsAreShownAndFailuresBeforeWarnings() async {
        for node in 1...7 {
            await self.web(node, #"{"Name":"c","Status":"warning","ServiceID":"w\#(node)","Output":"w\#(node)"}"#)
        }
        await self.web(8, #"{"Name":"c","Status":"critical","ServiceID":"w8","Output":"c8"}"#)
        let answer = await self.overview()
        #expect(answer.contains(#""Says":[{"Check":"c","Status":"critical","Output":"c8","Count":1},"#))
        #expect(answer.contains(#""SaysMore":3"#))
        await self.web(
            9, #"{"Name":"c","Status":"critical","ServiceID":"w9","Output":"\#(String(repeating: "x", count: 9000))"}"#)
        #expect(await self.overview().contains(String(repeating: "x", count: 4096) + "…\""))
    }

    @Test func withFailingOnlyThoseServicesAreListed() async {
        await self.web(1, "")
        #expect(
            await self.overview("?failing") == #"{"NodeCount":1,"ServiceCount":1,"Nodes":[],"Services":[]}"#)
        #expect(await self.fixture.get("/v1/health/overview?failing=x").short == "400 Invalid value for ?failing")
    }

    @Test func whoWaitsHearsOfEachChangedCheck() async {
        await self.web(1, #"{"Name":"up","Status":"passing","ServiceID":"w1"}"#)
        let index = await self.fixture.get("/v1/health/overview")["X-Consul-Index"] ?? ""
        async let waiting = self.fixture.get("/v1/health/overview?index=\(index)&wait=60s")
        #expect(await eventually { self.fixture.cluster.waiterCount == 1 })
        await self.web(1, #"{"Name":"up","Status":"critical","ServiceID":"w1"}"#)
        #expect(await waiting.body.contains(#""Critical":1"#))
    }
}

@Suite(.inBothRoles) struct HealthOverviewAccessTests {
    private let access = AccessFixture()

    @Test func aCallerSeesAndCountsOnlyWhatTheTokenMayRead() async throws {
        let root = await self.access.bootstrap()
        for name in ["web", "vault"] {
            let body = #"{"Node":"n-\#(name)","Address":"10.0.0.1","Service":{"Service":"\#(name)"}}"#
            #expect(await self.access.ask("PUT", "catalog/register", body, as: root).status == 200)
        }
        let rules = #"node "n-web" { policy = "read" } service_prefix "" { policy = "read" }"#
        let token = await self.access.token(rules, by: root)
        let answer = await self.access.ask("GET", "health/overview", as: token)
        #expect(answer.body.contains(#""NodeCount":1,"ServiceCount":1"#))
        #expect(answer.body.contains(#""Name":"web""#))
        #expect(!answer.body.contains("vault"))
        #expect(answer["X-Consul-Results-Filtered-By-Acls"] == "true")
    }
}
