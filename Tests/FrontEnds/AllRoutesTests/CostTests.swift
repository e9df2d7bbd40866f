import APIFixtures
import ClusterAPI
import Fairness
import HTTPAPI
import TestSupport
import Testing
import Threads
import Units

/// What one caller can cost, on each route. `AccessTableTests` keeps the list of routes complete.
@Suite(.inBothRoles) struct CostTests {
    private static let rows = AccessRow.all.filter(\.ends)
    private static let reads = rows.filter { $0.route.hasPrefix("GET") }
    /// Each kind of row has one of these fields.
    private static let filters = ["Node", "Node.Node", "Name", "Service", "SourceName"].map {
        "filter=\($0)+matches+%22(%3Fi)(%3F:%5B%5E%23%5D%3F)%7B1000%7D%23%22"
    }

    @Test func eachFilterHasTheBudgetAndSpendsNothingOnHiddenRows() async {
        var settings = HTTPAPISettings()
        settings.maximumFilterSteps = 0
        let world = await AccessWorld(settings: settings)
        let stranger = await world.token(#"service "other" { policy = "read" } node "other" { policy = "read" }"#)
        var filtering = 0
        for row in Self.reads
        where await world.ask(row.with("filter=%28"), as: world.management).body.contains("evaluator") {
            var isStopped = false
            for filter in Self.filters {
                for token in ["", stranger] {
                    #expect(await !world.ask(row.with(filter), as: token).body.contains("steps"), "\(row.route)")
                }
                // A second request would get a wrong list from the cache.
                let first = await world.ask(row.with(filter), as: world.management).short
                #expect(await world.ask(row.with(filter), as: world.management).short == first, "\(row.route)")
                isStopped = isStopped || first.hasPrefix("400 ?filter needs more than 0 steps")
            }
            let isEmpty = await ["[]", "{}", "null"].contains(world.ask(row, as: world.management).body)
            #expect(isStopped || isEmpty, "\(row.route)")
            filtering += isStopped ? 1 : 0
        }
        #expect(filtering >= 15)
    }

    @Test func eachRouteWorksInTheLaneOfItsCallerAndKeepsNothing() async throws {
        var settings = HTTPAPISettings()
        (settings.requestBytes, settings.responseBytes) = (Quota(limit: 8 << 20), Quota(limit: 8 << 20))
        let world = await AccessWorld(settings: settings)
        let fixture = world.access.fixture
        try await fixture.serving { port in
            for row in Self.rows {
                // A route without filters would refuse one before its handler runs.
                var takesFilter: Bool = false
                if row.route.hasPrefix("GET") {
                    takesFilter = await world.ask(row.with("filter=%28"), as: world.management).status == 500
                }
                for token in ["", await world.token(row.rules)] {
                    let began = SystemClock.now()
                    /// The time on worker threads is what exceeds the estimate for the event loop.
                    func work(_ lane: Lane) -> Double {
                        let usage = lane.perSecond(at: began + .seconds(10))
                        return usage.time - usage.requests * 20e-6 - usage.bytes * 1e-9
                    }
                    func all() -> Double {
                        (fixture.api.accounts.lanes + fixture.server.accounts.lanes).map(work).reduce(0, +)
                    }
                    let before = all()
                    var costly = row.with("index=1&wait=1ms&" + (takesFilter ? "" : "no-") + Self.filters[0])
                    // One key is so cheap that the event loop reads it.
                    if row.route == "GET /v1/kv/*" { costly = costly.with("recurse") }
                    costly.body += String(repeating: " ", count: 20_000)
                    let head = try await world.send(costly, as: token, to: port)
                    #expect(!head.contains("Retry-After") || !head.contains(" 429 "), "\(row.route)")
                    #expect(
                        await APIFixtures.eventually { all() > before + 1e-10 }, "\(row.route) ran on an event loop")
                }
            }
        }
        #expect(
            await APIFixtures.eventually {
                settings.requestBytes.used + settings.responseBytes.used + fixture.server.waitingCount == 0
            })
    }

    @Test func onEachRouteTheCallerWithUnfinishedBodiesIsRefusedAndNoOther() async throws {
        var settings = HTTPAPISettings()
        let quota = Quota(limit: 400_000)
        settings.requestBytes = quota
        let world = await AccessWorld(settings: settings)
        try await world.access.fixture.serving { port in
            let greedy = [try await Client(port: port), try await Client(port: port)]
            for (number, client) in greedy.enumerated() {
                try await client.send(
                    "PUT /v1/acl/policy?token=made-up-\(number) HTTP/1.1\r\nHost: x\r\nContent-Length: 200000\r\n\r\n"
                        + String(repeating: " ", count: 100_000))
            }
            #expect(await APIFixtures.eventually { quota.used == 200_000 })
            // A backup is never in memory as a whole.
            for (number, var row) in Self.rows.enumerated() where !row.route.contains("/v1/snapshot") {
                row.body += String(repeating: " ", count: 20_000)
                let refused = try await world.send(row, as: "other-\(number)", to: port)
                #expect(refused.hasPrefix("HTTP/1.1 429") && refused.contains("Retry-After: 1"), "\(row.route)")
                #expect(try await !world.send(row, as: "", to: port).hasPrefix("HTTP/1.1 429"), "\(row.route)")
            }
            for client in greedy { try await client.close() }
        }
        #expect(await APIFixtures.eventually { quota.used == 0 })
    }

    @Test func aCallerAtTheEndOfItsShareGetsNoLargeResponse() async throws {
        var settings = HTTPAPISettings()
        let quota = Quota(limit: 400_000)
        (settings.responseBytes, settings.connectionLimits.repetitions) = (quota, 1)
        let world = await AccessWorld(settings: settings)
        let greedy = await world.token(#"key "web" { policy = "write" }"#)
        _ = await world.access.ask("PUT", "kv/web", String(repeating: "x", count: 20_000), as: greedy)
        let (get, set) = (#"{"KV":{"Verb":"get","Key":"web"}}"#, #"{"KV":{"Verb":"delete","Key":"web"}}"#)
        try await world.access.fixture.serving { port in
            _ = try await world.send(AccessRow("GET /v1/kv/*", ""), as: greedy, to: port)
            let unread = (0..<2).map { _ in
                quota.reserve(100_000, for: Owner(token: greedy, address: "127.0.0.1"), always: true)
            }
            defer { withExtendedLifetime(unread) {} }
            let reads = ["", "raw", "recurse", "index=1"].map { AccessRow("GET /v1/kv/*", "").with($0) }
            for row in reads + [AccessRow("PUT /v1/txn", "", nil, "[\(get)]")] {
                #expect(try await world.send(row, as: greedy, to: port).hasPrefix("HTTP/1.1 429"), "\(row.target)")
                #expect(try await world.send(row, as: world.management, to: port).hasPrefix("HTTP/1.1 200"))
            }
            // A client would repeat a write after a 429, so it must have changed nothing. A client agent learns the size
            // only after the write.
            let isServer = world.access.fixture.api === world.access.fixture.server
            let write = AccessRow("PUT /v1/txn", "", nil, "[\(get),\(set)]")
            #expect(try await world.send(write, as: greedy, to: port).hasPrefix("HTTP/1.1 \(isServer ? 429 : 500)"))
            #expect(await world.access.ask("GET", "kv/web", as: world.management).status == (isServer ? 200 : 404))
        }
    }

    @Test func theWaitsOfOneCallerLeaveHalfOfTheConnections() async throws {
        var settings = HTTPAPISettings()
        settings.maximumConnections = 20
        let world = await AccessWorld(settings: settings)
        try await world.access.fixture.serving { port in
            var clients: [Client] = []
            for _ in 0..<10 { clients.append(try await Client(port: port)) }
            for client in clients {
                try await client.send("GET /v1/kv/?recurse&index=999999 HTTP/1.1\r\nHost: x\r\n\r\n")
            }
            #expect(await APIFixtures.eventually { world.access.fixture.server.waitingCount == 10 })
            let row = AccessRow("GET /v1/kv/*", "").with("recurse&index=999999&wait=1ms")
            #expect(try await world.send(row, as: "", to: port).hasPrefix("HTTP/1.1 429"))
            #expect(try await world.send(row, as: world.management, to: port).hasPrefix("HTTP/1.1 200"))
            for client in clients { try await client.close() }
        }
    }

    @Test func refusedWritesLeaveTheRateToOthers() async {
        let world = await AccessWorld()
        var rates = RequestRates()
        (rates.mode, rates.write) = (.enforcing, 0.001)
        world.access.fixture.server.rateLimiter.reload(rates)
        var statuses: [Int] = []
        for token in ["", "", world.management, world.management] {
            statuses.append(await world.access.ask("PUT", "kv/a", as: token).status)
        }
        #expect(statuses == [403, 403, 200, 503])
    }

    @Test func aQueuedWriteEndsWithItsToken() async throws {
        let world = await AccessWorld()
        let token = await world.token(#"key "a" { policy = "write" }"#)
        let accessor = await world.access.ask("GET", "acl/token/self", as: token).text("AccessorID")
        let lanes = world.access.fixture.server.accounts.lanes
        let window = try #require(lanes.first { $0.account.credential == .token(Secret(token)) }).account.writes
        #expect(window.enter(bytes: 2 << 20))
        async let write = world.access.ask("PUT", "kv/a", as: token)
        try await Task.sleep(for: .milliseconds(200))
        #expect(await world.access.ask("DELETE", "acl/token/\(accessor)", as: world.management).status == 200)
        window.leave(bytes: 2 << 20)
        #expect([403, 429].contains(await write.status))
        #expect(await world.access.ask("GET", "kv/a", as: world.management).status == 404)
    }

    @Test func aRateOfZeroStopsEachRouteOfTheStateButNoHeartbeat() async {
        let world = await AccessWorld()
        var rates = RequestRates()
        (rates.mode, rates.read, rates.write) = (.enforcing, 0, 0)
        world.access.fixture.server.rateLimiter.reload(rates)
        let exempt = [
            "/v1/agent/", "/v1/operator/", "/v1/status/", "/v1/internal/", "/v1/snapshot", "/v1/session/renew/", "/ui/",
            "/datacenters", "/v1/connect/ca/", "DELETE /v1/acl/", "DELETE /v1/peering/",
        ]
        for row in Self.rows where row.route != "GET /" {
            let isRefused = await world.ask(row, as: world.management).body.hasPrefix("rate limit exceeded")
            #expect(isRefused || exempt.contains(where: { row.route.contains($0) }), "\(row.route)")
            if ["/renew/", "/check/pass", "/acl/caller", "/acl/index", "/raft/", "DELETE /v1/acl/token"].contains(
                where: { row.route.contains($0) })
            {
                #expect(!isRefused, "\(row.route)")
            }
        }
    }
}

extension AccessRow {
    fileprivate func with(_ parameters: String) -> AccessRow {
        var row = self
        row.target += (self.target.contains("?") ? "&" : "?") + parameters
        return row
    }
}

extension AccessWorld {
    /// Asks over a socket, and returns the head of the response.
    fileprivate func send(_ row: AccessRow, as token: String, to port: Int) async throws -> String {
        let client = try await Client(port: port)
        try await client.send(
            "\(row.route.prefix { $0 != " " }) \(self.target(of: row)) HTTP/1.1\r\nHost: localhost\r\nX-Consul-Token: \(token)\r\n"
                + "Content-Length: \(row.body.utf8.count)\r\n\r\n\(row.body)")
        let head = try await client.head()
        try await client.close()
        return head
    }
}
