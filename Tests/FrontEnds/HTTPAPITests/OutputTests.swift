import APIFixtures
import AllRoutes
import ClusterAPI
import HTTPAPI
import Logging
import Protocol
import Synchronization
import TestSupport
import Testing
import Units

/// Check outputs that did not come through the log.
@Suite(.inBothRoles) struct OutputTests {
    let fixture = APIFixture()

    private func register() async {
        let body =
            #"{"Node":"n1","Address":"10.0.0.7","Service":{"Service":"web","Port":80},"#
            + #""Check":{"CheckID":"c","Name":"c","ServiceID":"web","Status":"passing","Output":"one"}}"#
        #expect(await self.fixture.put("/v1/catalog/register", body).short == "200 true")
    }

    private func tell(_ text: String, status: String = "passing") {
        var output = PeerCheckOutput()
        output.check = "c"
        output.output = text
        output.status = status
        guard let registry = self.fixture.cluster.currentView?.registry else { return }
        _ = self.fixture.cluster.outputStore.store([output], ofNode: "n1", in: registry)
    }

    @Test(
        arguments: [
            "/v1/health/service/web", "/v1/health/node/n1", "/v1/health/checks/web", "/v1/health/state/passing",
            "/v1/internal/ui/nodes", "/v1/internal/ui/node/n1",
        ])
    func everyListOfChecksShowsTheNewestOutputAtTheSameIndex(_ path: String) async {
        await self.register()
        let before = await self.fixture.get(path)
        #expect(before.body.contains(#""Output":"one""#))
        self.tell("two")
        // A different body than the cached one.
        let after = await self.fixture.get(path + "?passing=false")
        #expect(after.body == before.body.replacing(#""Output":"one""#, with: #""Output":"two""#))
        #expect(after["X-Consul-Index"] == before["X-Consul-Index"])
        let body = #"{"Node":"n1","Address":"10.0.0.7","Check":{"CheckID":"c","Name":"c","ServiceID":"web","#
        #expect(
            await self.fixture.put("/v1/catalog/register", body + #""Status":"critical","Output":"gone"}}"#).status
                == 200)
        self.tell("three")
        #expect(await self.fixture.get(path.replacing("passing", with: "critical")).body.contains(#""Output":"gone""#))
    }

    @Test func transactionsAndQueriesShowItToo() async {
        await self.register()
        self.tell("two")
        let read = #"[{"Check":{"Verb":"get","Check":{"Node":"n1","CheckID":"c"}}}]"#
        #expect(await self.fixture.put("/v1/txn", read).body.contains(#""Output":"two""#))
        let query = #"{"Name":"q","Service":{"Service":"web"}}"#
        #expect(await self.fixture.ask("POST", "/v1/query", query).status == 200)
        #expect(await self.fixture.get("/v1/query/q/execute").body.contains(#""Output":"two""#))
    }

    @Test func aFilterSeesWhatIsShown() async {
        await self.register()
        self.tell("two")
        let path = "/v1/health/checks/web?filter=Output=="
        #expect(await self.fixture.get(path + "two").body.contains(#""CheckID":"c""#))
        #expect(await self.fixture.get(path + "one").short == "200 []")
    }

    /// A body that contains outputs is cached for one second, or until there is a newer output.
    @Test func aKeptBodyShowsNoOldOutputForLong() async {
        let time = Clock(1_000_000_000)
        let api = HTTPAPI(
            cluster: self.fixture.cluster,
            routes: .complete(agent: self.fixture.agent, snapshot: self.fixture.snapshot),
            logger: Logger(label: "test", factory: { _ in SwiftLogNoOpLogHandler() }),
            surroundings: ClusterSurroundings(
                now: { time.now }, pause: { try await Task.sleep(nanoseconds: $0.rawValue) }, random: { _ in 0 },
                executor: nil))
        let ask: @Sendable (String) async -> Reply = { query in
            var request = PeerHTTPRequest()
            request.method = "GET"
            request.target = "/v1/health/service/web" + query
            return Reply(await api.respond(to: request))
        }
        func body() async -> String { await ask("").body }
        await self.register()
        #expect(await body().contains(#""Output":"one""#))
        self.tell("two")
        // A request whose wait ended without a change gets the same body. It is not written again.
        let index = await ask("")["X-Consul-Index"] ?? ""
        let waiting = Task { await ask("?index=\(index)&wait=500ms") }
        while self.fixture.cluster.waiterCount == 0 { await Task.yield() }
        time.advance(.milliseconds(999))
        #expect(await waiting.value.body.contains(#""Output":"one""#))
        #expect(await body().contains(#""Output":"one""#))
        time.advance(.milliseconds(1))
        #expect(await body().contains(#""Output":"two""#))
    }

    private final class Clock: Sendable {
        private let time: Mutex<UInt64>
        init(_ start: UInt64) { self.time = Mutex(start) }
        var now: Instant { Instant(nanoseconds: self.time.withLock { $0 }) }
        func advance(_ by: Nanoseconds) { self.time.withLock { $0 += by.rawValue } }
    }
}
