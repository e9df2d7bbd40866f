import APIFixtures
import AccessPolicy
import Authentication
import ClusterAPI
import HTTPAPI
import PreparedQueries
import Protocol
import Registry
import Synchronization
import TestSupport
import Testing
import Units

private let management = #""Policies":[{"Name":"global-management"}]"#

@Suite(.inBothRoles, .timeLimit(.minutes(3))) struct EndedTokenTests {
    enum Ending: CaseIterable { case deleted, expired, stripped }

    let access = AccessFixture()

    /// Some routes wait only in a cluster with a mesh.
    init() { _ = ConnectFixture(self.access.fixture) }

    private func follow() -> Task<Void, Never> {
        Task { [callers = self.access.fixture.ownCallers] in await (callers as? AgentCallers)?.follow() }
    }

    private static func send(_ target: String, _ token: String, _ port: Int) async throws -> Client {
        let client = try await Client(port: port)
        try await client.send(
            "GET \(target) HTTP/1.1\r\nHost: a\r\nX-Consul-Token: \(token)\r\nConnection: close\r\n\r\n")
        return client
    }

    private static func head(_ target: String, _ token: String, _ port: Int) async throws -> String {
        let client = try await self.send(target, token, port)
        let head = try await client.head()
        try await client.close()
        return head
    }

    private static func header(_ name: String, _ head: String) -> Substring {
        head.split(separator: "\r\n").first { $0.hasPrefix(name + ": ") }?.dropFirst(name.count + 2) ?? "1000000"
    }

    /// A route that goes on waiting runs into the time limit, and is then named.
    @Test("Every route that waits or streams ends with its token", arguments: Ending.allCases)
    func everyRoute(_ ending: Ending) async throws {
        let (access, fixture) = (self.access, self.access.fixture)
        let root = await access.bootstrap()
        _ = await access.ask("PUT", "kv/web", "1", as: root)
        _ = await access.ask("PUT", "agent/service/register", #"{"Name":"web"}"#, as: root)
        let made = await access.ask("PUT", "acl/token", #"{\#(management),"ExpirationTTL":"1h"}"#, as: root)
        let (secret, accessor) = (made.text("SecretID"), made.text("AccessorID"))
        let following = self.follow()
        defer { following.cancel() }
        // Everybody may wait for these.
        let free = [
            "/v1/internal/acl/index", "/v1/connect/ca/roots", "/v1/internal/connect/roots",
            "/v1/agent/connect/ca/roots",
        ]
        let paths = HTTPAPI.routeNames.filter { $0.hasPrefix("GET ") }.map {
            $0.dropFirst(4).replacing("*", with: "web")
        }
        let targets =
            paths.filter { !free.contains(String($0)) }.map { "\($0)?stale" } + ["/v1/kv/web?", "/v1/catalog/nodes?"]
            + (ending == .stripped ? [] : ["/v1/catalog/services?stream"])
        try await fixture.serving { port in
            let waiting = {
                fixture.server.waitingCount + (fixture.api === fixture.server ? 0 : fixture.api.waitingCount)
            }
            var clients: [(target: String, client: Client)] = []
            for target in targets {
                let head = try await Self.head(target, secret, port)
                let (index, hash) = (Self.header("X-Consul-Index", head), Self.header("X-Consul-Contenthash", head))
                let before = waiting()
                let client = try await Self.send("\(target)&wait=10m&index=\(index)&hash=\(hash)", secret, port)
                clients.append((target, client))
                // A request that arrives after the change has the new rights, and may wait with them.
                if head.contains("chunked") {
                    _ = try await client.head()
                } else {
                    _ = await eventually { await client.isGone || waiting() > before }
                }
            }
            #expect(await eventually { waiting() >= 25 }, "\(waiting()) routes wait")
            switch ending {
            case .deleted: #expect(await access.ask("DELETE", "acl/token/\(accessor)", as: root).status == 200)
            case .stripped: #expect(await access.ask("PUT", "acl/token/\(accessor)", "{}", as: root).status == 200)
            case .expired: access.clock.skip(seconds: 3601)
            }
            var refused = 0
            for (target, client) in clients {
                let answer = try await client.rest()
                #expect(!Task.isCancelled, "\(target) has not ended")
                if answer.hasPrefix("HTTP/1.1 403") || answer.hasPrefix("HTTP/1.1 429") { refused += 1 }
            }
            // Lists are not refused for lack of a right: they become empty.
            #expect(refused >= (ending == .stripped ? 5 : 20))
        }
    }

    @Test("A read with a body ends with its token, too")
    func readWithBody() async {
        let root = await self.access.bootstrap()
        let made = await self.access.ask("PUT", "acl/token", "{\(management)}", as: root)
        let following = self.follow()
        defer { following.cancel() }
        async let waiting = self.access.ask(
            "POST", "discovery-chain/web?index=1000000&wait=10m", "{}", as: made.text("SecretID"))
        // An agent has a wait of its own at the server.
        let fixture = self.access.fixture
        #expect(await eventually { fixture.server.waitingCount >= (fixture.api === fixture.server ? 1 : 2) })
        _ = await self.access.ask("DELETE", "acl/token/\(made.text("AccessorID"))", as: root)
        #expect(await waiting.status == 403)
    }

    @Test("A wait goes on when other tokens change, and a stream as long as its token has the right")
    func othersGoOn() async throws {
        let (access, fixture) = (self.access, self.access.fixture)
        let root = await access.bootstrap()
        let rules = #"agent_prefix \"\" { policy = \"read\" }"#
        let policy = await access.ask("PUT", "acl/policy", #"{"Name":"p","Rules":"\#(rules)"}"#, as: root).text("ID")
        let secret = await access.ask("PUT", "acl/token", #"{"Policies":[{"Name":"p"}]}"#, as: root).text("SecretID")
        let following = self.follow()
        defer { following.cancel() }
        try await fixture.serving { port in
            let log = try await Self.send("/v1/agent/monitor", secret, port)
            #expect(try await log.head().hasPrefix("HTTP/1.1 200"))
            let key = try await Self.send("/v1/kv/a?index=1000000&wait=10m", root, port)
            let list = try await Self.send("/v1/catalog/nodes?index=1000000&wait=10m", secret, port)
            #expect(await eventually { fixture.server.waitingCount >= (fixture.api === fixture.server ? 2 : 3) })
            let more = #"{"Name":"p","Rules":"\#(rules)\noperator = \"read\""}"#
            #expect(await access.ask("PUT", "acl/policy/\(policy)", more, as: root).status == 200)
            #expect(try await list.rest().hasPrefix("HTTP/1.1 200"), "the caller may see more now")
            fixture.process.log("after the change")
            #expect(try await log.text(until: "after the change").contains("after the change"))
            #expect(fixture.server.waitingCount >= 1 && fixture.cluster.waiterCount >= 1)
            #expect(await !key.isGone)
            for client in [log, key] { try await client.close() }
        }
    }
}

@Suite("An agent without servers", .inOneRole("it makes its own agents")) struct ForgottenTokenTests {
    @Test("It does not take a token that has ended or lost a right while no client used it, not after a restart either")
    func unusedTokens() async throws {
        let access = AccessFixture()
        let root = await access.bootstrap()
        var made: [Reply] = []
        for _ in 0..<4 { made.append(await access.ask("PUT", "acl/token", "{\(management)}", as: root)) }
        let secrets = made.map { $0.text("SecretID") }
        let link = FakeCluster(isServer: false) { await access.fixture.server.respond(to: $0, origin: "a1") }
        func agent(_ stored: StoredCallers) -> AgentCallers {
            var settings = AccessSettings()
            (settings.isEnabled, settings.defaultPolicy) = (true, .deny)
            return AgentCallers(
                forwarder: link, node: "a1", settings: settings, slots: AccessTokenSlots(), stored: stored,
                clock: { SystemClock.wallTime() })
        }
        let callers = agent(StoredCallers(lifetime: .seconds(86_400)))
        for secret in secrets + [""] { _ = try await callers.find(secret) }
        let following = Task { await callers.follow() }
        defer { following.cancel() }
        #expect(await eventually { link.forwarded.contains { $0.target.contains("outdated") } })
        let paths = made.map { "acl/token/" + $0.text("AccessorID") }
        _ = await access.ask("DELETE", paths[0], as: root)
        _ = await access.ask("PUT", paths[1], "{}", as: root)
        // The same name and rights, with another secret.
        _ = await access.ask("DELETE", paths[2], as: root)
        let twin = #"{\#(management),"AccessorID":"\#(made[2].text("AccessorID"))"}"#
        #expect(await access.ask("PUT", "acl/token", twin, as: root).status == 200)
        #expect(await eventually { (try? JSONValue.parse(callers.stored?.bytes() ?? []))?.fields.count == 2 })
        link.fail(.noServers)
        let stored = try #require(callers.stored)
        let again = try StoredCallers(lifetime: .seconds(86_400), bytes: stored.bytes())
        for callers in [callers, agent(again)] {
            for secret in secrets[..<3] {
                await #expect(throws: CallerFailure.unreachable(.noServers)) { try await callers.find(secret) }
            }
            #expect(try await callers.find(secrets[3]).permits(.write(.acl)))
            #expect(try await callers.find("").kind == .anonymous)
        }
    }
}

@Suite(.inBothRoles) struct QueryTokenTests {
    @Test("A query's token is sealed, also one that old data has readable. It counts in both forms")
    func sealing() async throws {
        let access = AccessFixture()
        let (cluster, root) = (access.fixture.cluster, await access.bootstrap())
        let service = #"{"Node":"n","Address":"10.0.0.9","Service":{"Service":"web"}}"#
        _ = await access.ask("PUT", "catalog/register", service, as: root)
        func create(_ name: String) async {
            let query = #"{"Name":"\#(name)","Token":"\#(root)","Service":{"Service":"web"}}"#
            #expect(await access.ask("POST", "query", query, as: root).status == 200)
        }
        func registry() throws -> Registry { try #require(cluster.currentView).registry }
        func readable() throws -> Int {
            try registry().documents("prepared-query").value.count {
                String(decoding: $0.body, as: UTF8.self).contains(root)
            }
        }
        await create("old")
        let stored: PreparedQuery = try #require(
            registry().documents(PreparedQuery.kind).value.first.flatMap { PreparedQuery($0) })
        cluster.apply(DocumentStore.putting(stored.opened(cluster.tokenSecrets).document))
        #expect(try readable() == 1)
        await create("new")
        #expect(try readable() == 1)
        #expect(await access.ask("GET", "query/old/execute", as: "").body.contains("10.0.0.9"))

        var tokens = ReadableQueryTokens()
        #expect(ReadableQueryTokens.lastSealing(in: try registry()) == nil)
        let sealing = try tokens.sealing(in: try registry(), cluster.tokenSecrets)
        cluster.apply(try #require(sealing))
        #expect(try readable() == 0)
        #expect(try tokens.sealing(in: try registry(), cluster.tokenSecrets) == nil)
        #expect(try ReadableQueryTokens.lastSealing(in: registry()) == registry().appliedIndex)
        for name in ["old", "new"] {
            #expect(await access.ask("GET", "query/\(name)/execute", as: "").body.contains("10.0.0.9"))
            #expect(await access.ask("GET", "query/\(name)/explain", as: root).body.contains(root))
        }
        #expect(await access.ask("GET", "query", as: root).body.ranges(of: root).count == 2)

        #expect(tokens.takeUnusable().isEmpty)
        var elsewhere = ReadableQueryTokens()
        for count in [2, 0] {
            _ = try elsewhere.sealing(in: try registry(), FakeCluster().tokenSecrets)
            #expect(elsewhere.takeUnusable().count == count)
        }
    }
}
