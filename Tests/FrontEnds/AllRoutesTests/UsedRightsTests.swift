import APIFixtures
import AccessPolicy
import ClusterAPI
import HTTPAPI
import Protocol
import TestSupport
import Testing
import Units

extension APIFixture {
    /// What was used since the last call.
    func used() -> [AccessUse] { self.uses.flatMap { $0.collect(at: 1).uses.compactMap(\.use) } }
}

/// What requests use while everything is allowed, and whether that is enough when only it is allowed.
@Suite(.inBothRoles) struct UsedRightsTests {
    /// The routes that need a right and work while access control is off.
    private static let rows = AccessRow.all.filter { row in
        !row.needs.isEmpty && row.ends && !row.route.contains("/acl/") && !row.route.contains("/agent/token/")
    }

    @Test("A policy from what a route uses in an open cluster lets it through in a closed one")
    func everyRoute() async {
        for row in Self.rows {
            let open = await AccessWorld(isOpen: true)
            _ = open.access.fixture.used()
            let before = await open.ask(row, as: "")
            let plan = AccessPlan(open.access.fixture.used())
            let closed = await AccessWorld()
            let after = await closed.ask(row, as: closed.token(plan.rules.text))
            #expect(!plan.rules.rules.isEmpty, "\(row.route) has used nothing: \(before.short)")
            let isSame = after.status == before.status && !after.short.hasPrefix("403 Permission denied")
            #expect(isSame, "\(row.route): \(before.short), then \(after.short) with \(plan.rules.text)")
            if case .hides(let text) = row.refusal {
                #expect(after.body.contains(text) == before.body.contains(text), "\(row.route): \(after.short)")
            }
        }
    }

    @Test("The record has what a route needs, and nothing else")
    func nothingElse() async {
        for row in Self.rows {
            // Lists are recorded as a whole, not by their rows.
            let lists = ["GET /v1/health/", "/gateway-services", "/service-topology/", "/ui/routing/"]
            guard case .named = row.refusal, !lists.contains(where: { row.route.contains($0) }) else { continue }
            let open = await AccessWorld(isOpen: true)
            _ = open.access.fixture.used()
            _ = await open.ask(row, as: "")
            let used = Set(open.access.fixture.used().map(\.question))
            #expect(used == Set(row.needs), "\(row.route) has used \(used.map(\.text).sorted())")
        }
    }

    @Test("Refused requests are not in the record")
    func refused() async {
        let access = AccessFixture()
        let management = await access.bootstrap()
        let token = await access.token(#"key "a" { policy = "read" }"#, by: management)
        _ = access.fixture.used()
        _ = await access.ask("GET", "kv/a", as: token)
        _ = await access.ask("GET", "kv/b", as: token)
        _ = await access.ask("PUT", "kv/a", "1", as: token)
        #expect(access.fixture.used().map(\.question) == [.read(.key, "a")])
    }

    @Test("A dry run names what the default policy deny would refuse, and a token with the rights ends that")
    func dryRun() async throws {
        var settings = AccessSettings()
        settings.isEnabled = true
        let fixture = APIFixture(access: settings)
        let management = await fixture.put("/v1/acl/bootstrap").text("SecretID")
        let headers = [("X-Consul-Token", management)]
        for _ in 0..<3 { _ = await fixture.get("/v1/kv/app/a") }
        _ = await fixture.put("/v1/kv/app/b", "1")
        _ = await fixture.ask("GET", "/v1/kv/app/c", headers: headers)
        self.deliver(fixture)
        let found = await fixture.ask("GET", "/v1/internal/acl/dry-run", headers: headers)
        let refusals = try JSONValue.parse(found.bytes).fields["Refusals"]?.elements.map(\.fields) ?? []
        let seen = refusals.map { "\($0["Access"]?.text ?? "") \($0["Name"]?.text ?? "") \($0["Count"]?.integer ?? 0)" }
        #expect(seen == ["read app/a 3", "write app/b 1"])
        #expect(try JSONValue.parse(found.bytes).fields["RecordedSince"]?.text?.isEmpty == false)
        #expect(refusals.allSatisfy { $0["Node"]?.text == "s1" && $0["AccessorID"]?.text == "" })
        #expect(await fixture.get("/v1/internal/acl/dry-run").status == 403)

        let rules = #"{"Name":"app","Rules":"key_prefix \"app/\" { policy = \"write\" }"}"#
        _ = await fixture.ask("PUT", "/v1/acl/policy", rules, headers: headers)
        let anonymous = #"{"Policies":[{"Name":"app"}]}"#
        let changed = await fixture.ask(
            "PUT", "/v1/acl/token/00000000-0000-0000-0000-000000000002", anonymous, headers: headers)
        #expect(changed.status == 200, "\(changed.short)")
        let after = await fixture.ask("GET", "/v1/internal/acl/dry-run", headers: headers)
        #expect(after.body.contains(#""Refusals":[]"#), "\(after.short)")
    }

    /// What an agent does every few seconds.
    private func deliver(_ fixture: APIFixture) {
        guard let store = fixture.uses[0].store else { return }
        for uses in fixture.uses.dropFirst() { store.merge(uses.collect(at: self.now), from: "s1", at: self.now) }
    }

    private var now: UInt64 { SystemClock.wallTime() / 1_000_000_000 }

    @Test("New tokens are not unused, and only who may read tokens may ask")
    func unused() async throws {
        let access = AccessFixture()
        let management = await access.bootstrap()
        let token = await access.token(#"key "a" { policy = "read" }"#, by: management)
        let answer = await access.ask("GET", "internal/acl/unused?days=1", as: management)
        #expect(answer.body.contains(#""Tokens":[]"#), "\(answer.short)")
        #expect(await access.ask("GET", "internal/acl/unused?days=0", as: management).status == 400)
        #expect(await access.ask("GET", "internal/acl/unused", as: token).status == 403)
    }
}
