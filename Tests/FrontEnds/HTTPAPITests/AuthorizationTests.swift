import APIFixtures
import AccessPolicy
import AllRoutes
import ClusterAPI
import FakeServer
import HTTPAPI
import Logging
import Protocol
import TestSupport
import Testing
import Units

@Suite(.inBothRoles) struct AuthorizationTests {
    let access = AccessFixture()

    // MARK: - Routes with one right

    @Test("Each guarded route refuses every caller but those with its right")
    func guardedRoutes() async {
        let root = await self.access.bootstrap()
        let routes = HTTPAPI.guardedRoutes(name: "thing", node: "s1")
        #expect(routes.count > 40)
        var tokens: [AccessQuestion: String] = [:]
        for (method, path, need) in routes where !path.contains("/leave") && !path.contains("metrics/stream") {
            if path.contains("/monitor") || path.contains("/v1/snapshot") || path.contains("/reload") { continue }
            let what = "\(method) \(path)"
            #expect(await self.access.ask(method, path: path, as: "").status == 403, "\(what) without a token")
            let unknown = await self.access.ask(method, path: path, as: "11111111-0000-4000-8000-000000000001")
            #expect(unknown.short == "403 ACL not found", "\(what) with an unknown token")
            if tokens[need] == nil { tokens[need] = await self.access.token(Self.rule(need), by: root) }
            let allowed = await self.access.ask(method, path: path, as: tokens[need] ?? "")
            #expect(allowed.status != 403 && allowed.status != 405, "\(what) with the right: \(allowed.short)")
            let all = await self.access.token(Self.allBut(need), by: root)
            let lacking = await self.access.ask(method, path: path, as: all)
            #expect(lacking.status == 403, "\(what) with all other rights: \(lacking.short)")
            #expect(lacking.body.contains("'\(need.resource.name):\(need.action.name)'"), "\(what): \(lacking.body)")
        }
    }

    private static func rule(_ need: AccessQuestion) -> String {
        let (word, level) = (need.resource.name, need.action.name)
        if case .named(let name) = need.scope { return "\(word) \"\(name)\" { policy = \"\(level)\" }" }
        return "\(word) = \"\(level)\""
    }

    /// Every right except this one, and what stands for it.
    private static func allBut(_ need: AccessQuestion) -> String {
        let below = need.action == .write ? "read" : "deny"
        return AccessResource.allCases.filter { $0 != .intention }.map { resource in
            let level = resource == need.resource ? below : "write"
            return resource.isSingle
                ? "\(resource.name) = \"\(level)\"" : "\(resource.name)_prefix \"\" { policy = \"\(level)\" }"
        }.joined(separator: "\n")
    }

    @Test("A token is valid even if rights change each time while this node asks for it")
    func rightsThatChangeMeanwhile() async {
        let root = await self.access.bootstrap()
        let fixture = self.access.fixture
        let api = HTTPAPI(
            cluster: fixture.cluster, routes: .complete(agent: fixture.agent, snapshot: fixture.snapshot),
            callers: ForgetfulCallers(fixture.callers), logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
        var request = PeerHTTPRequest()
        (request.method, request.target) = ("PUT", "/v1/kv/a?token=\(root)")
        #expect(Reply(await api.respond(to: request)).short == "200 true")
        request.target = "/v1/kv/a?token=11111111-0000-4000-8000-000000000001"
        #expect(Reply(await api.respond(to: request)).short == "403 ACL not found")
    }

    @Test("Who sends many wrong tokens gets 429, and a valid token from the same address still works")
    func wrongTokens() async {
        let root = await self.access.bootstrap()
        func ask(_ path: String, _ token: String, from address: String) async -> Reply {
            await self.access.fixture.ask(
                "GET", path, headers: [("X-Consul-Token", token), (ForwardedHeader.client, address)])
        }
        let wrong = "11111111-0000-4000-8000-000000000001"
        // The first is the cluster's, the second is the node's own.
        for (path, address) in [("/v1/kv/a", "10.0.0.1"), ("/v1/agent/self", "10.0.0.2")] {
            for _ in 0..<100 { #expect(await ask(path, wrong, from: address).short == "403 ACL not found") }
            // A slow machine may have earned some more.
            var limited = await ask(path, wrong, from: address)
            for _ in 0..<100 where limited.status == 403 { limited = await ask(path, wrong, from: address) }
            #expect(limited.short == "429 too many unknown tokens from this address: ACL not found")
            #expect(limited["Retry-After"] == "1")
            #expect(await ask(path, wrong, from: "10.0.0.3").status == 403, "another client")
            #expect(await ask(path, "", from: address).short.hasPrefix("403 Permission denied: anonymous"))
            #expect(await ask(path, root, from: address).status != 429)
            // No node has seen this one before.
            let new = await self.access.token(#"key "a" { policy = "read" }"#, by: root)
            #expect(await ask("/v1/kv/a", new, from: address).status == 404)
        }
    }

    @Test("A server that has just started accepts writes with a right, and no others")
    func writesAtAStartingServer() async {
        let root = await self.access.bootstrap()
        let web = await self.access.token(#"key_prefix "web/" { policy = "write" }"#, by: root)
        self.access.fixture.cluster.starts()
        #expect(await self.access.ask("PUT", "kv/web/a", "1", as: web).short == "200 true")
        #expect(await self.access.ask("PUT", "kv/db/a", "1", as: web).status == 403)
    }

    // MARK: - What depends on the content

    @Test("Keys need the right for each key, and lists leave out the others")
    func keys() async {
        let root = await self.access.bootstrap()
        for key in ["web/a", "web/b", "db/a"] { _ = await self.access.ask("PUT", "kv/\(key)", "1", as: root) }
        let web = await self.access.token(
            #"key_prefix "web/" { policy = "read" } key "web/a" { policy = "write" }"#, by: root)
        #expect(await self.access.ask("GET", "kv/web/b?raw", as: web).short == "200 1")
        #expect(await self.access.ask("GET", "kv/db/a", as: web).status == 403)
        #expect(await self.access.ask("GET", "kv/none", as: web).status == 403)
        let list = await self.access.ask("GET", "kv/?keys", as: web)
        #expect(list.short == #"200 ["web/a","web/b"]"# && list["X-Consul-Results-Filtered-By-Acls"] == "true")
        #expect(await self.access.ask("GET", "kv/db/?recurse", as: web).status == 404)
        #expect(await self.access.ask("PUT", "kv/web/a", "2", as: web).short == "200 true")
        #expect(await self.access.ask("PUT", "kv/web/b", "2", as: web).status == 403)
        #expect(await self.access.ask("DELETE", "kv/web/?recurse", as: web).status == 403)
        let transaction = #"[{"KV":{"Verb":"set","Key":"web/a","Value":"Mw=="}},{"KV":{"Verb":"set","Key":"db/a"}}]"#
        let refused = await self.access.ask("PUT", "txn", transaction, as: web)
        #expect(refused.status == 409 && refused.body.contains(#""OpIndex":1,"What":"Permission denied"#))
        #expect(await self.access.ask("GET", "kv/web/a?raw", as: web).short == "200 2")
        #expect(await self.access.ask("DELETE", "kv/?recurse", as: root).short == "200 true")
    }

    @Test("A service identity registers its service and finds others, and nothing more")
    func serviceIdentity() async {
        let root = await self.access.bootstrap()
        let web = await self.access.ask("PUT", "acl/token", #"{"ServiceIdentities":[{"ServiceName":"web"}]}"#, as: root)
            .text("SecretID")
        func register(_ name: String, _ address: String = "") async -> Int {
            let body = #"{"Node":"n1","Address":"10.0.0.9\#(address)","Service":{"Service":"\#(name)"}}"#
            return await self.access.ask("PUT", "catalog/register", body, as: web).status
        }
        #expect(await register("web") == 403, "the node is new")
        let node = #"{"Node":"n1","Address":"10.0.0.9","Service":{"Service":"db"}}"#
        #expect(await self.access.ask("PUT", "catalog/register", node, as: root).status == 200)
        #expect(await register("web") == 200)
        #expect(await register("web", "9") == 403, "the node's address changes")
        #expect(await register("db") == 403)
        #expect(await self.access.ask("GET", "health/service/db", as: web).body.contains("10.0.0.9"))
        #expect(await self.access.ask("GET", "health/service/db", as: "").short == "200 []")
        #expect(await self.access.ask("GET", "catalog/services", as: "").short == "200 {}")
        let gone = #"{"Node":"n1","ServiceID":"db"}"#
        #expect(await self.access.ask("PUT", "catalog/deregister", gone, as: web).status == 403)
    }

    @Test("A query template without a name matches every name, so it needs the right for all queries")
    func templateForEveryName() async {
        let root = await self.access.bootstrap()
        let template = #"{"Template":{"Type":"name_prefix_match"},"Service":{"Service":"web"}}"#
        let one = await self.access.token(#"query "web" { policy = "write" }"#, by: root)
        for token in ["", one] { #expect(await self.access.ask("POST", "query", template, as: token).status == 403) }
        let all = await self.access.token(#"query_prefix "" { policy = "write" }"#, by: root)
        let id = await self.access.ask("POST", "query", template, as: all).text("ID")
        #expect(id.utf8.count == 36)
        for target in ["query/\(id)", "query/other/explain"] {
            #expect(await self.access.ask("GET", target, as: "").status == 403)
            #expect(await self.access.ask("GET", target, as: all).status == 200)
        }
        #expect(await self.access.ask("DELETE", "query/\(id)", as: one).status == 403)
        #expect(await self.access.ask("DELETE", "query/\(id)", as: all).status == 200)
    }

    @Test("Whoever may not change a query is not told whether its name is taken")
    func takenNames() async {
        let root = await self.access.bootstrap()
        let query = #"{"Name":"web","Service":{"Service":"web"}}"#
        #expect(await self.access.ask("POST", "query", query, as: root).status == 200)
        #expect(await self.access.ask("POST", "query", query, as: root).status == 500)
        #expect(await self.access.ask("POST", "query", query, as: "").status == 403)
    }

    @Test("A deleted token loses its rights at once")
    func deletedToken() async {
        let root = await self.access.bootstrap()
        let made = await self.access.ask("PUT", "acl/token", #"{"Policies":[{"Name":"global-management"}]}"#, as: root)
        let secret = made.text("SecretID")
        #expect(await self.access.ask("PUT", "kv/a", "1", as: secret).status == 200)
        async let waiting = self.access.ask("GET", "kv/a?index=1000000&wait=20s", as: secret)
        try? await Task.sleep(for: .milliseconds(200))
        #expect(await self.access.ask("DELETE", "acl/token/\(made.text("AccessorID"))", as: root).short == "200 true")
        #expect(await self.access.ask("PUT", "kv/a", "1", as: secret).short == "403 ACL not found")
        #expect(await waiting.status == 403)
    }
}

extension AccessFixture {
    /// With the whole path, such as `/v1/kv/a`.
    func ask(_ method: String, path: String, as token: String) async -> Reply {
        await self.ask(method, String(path.dropFirst(4)), "{}", as: token)
    }
}

/// Knows no token any longer when it is asked again.
private final class ForgetfulCallers: FakeCallers {
    private let callers: any CallerDirectory

    init(_ callers: any CallerDirectory) { self.callers = callers }

    var isEnabled: Bool { self.callers.isEnabled }
    var slots: AccessTokenSlots { self.callers.slots }
    func known(_ token: String) -> Caller? { nil }
    func find(_ token: String, from sender: TokenSender) async throws(CallerFailure) -> Caller {
        try await self.callers.find(token, from: sender)
    }
}
