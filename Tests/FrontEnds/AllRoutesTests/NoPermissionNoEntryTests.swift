import APIFixtures
import AccessPolicy
import HTTPAPI
import TestSupport
import Testing

/// A caller without a write permission adds nothing to the log. `AccessTableTests` makes sure that no route is missing here.
@Suite(.inBothRoles) struct NoPermissionNoEntryTests {
    /// These take another proof than a permission. A logout ends what a login has made. As in Consul, the id of a live
    /// session is also enough for a prepared query without a name.
    private static let exceptions = [
        "PUT /v1/acl/bootstrap", "POST /v1/acl/login", "POST /v1/acl/logout", "POST /v1/acl/oidc/auth-url",
        "POST /v1/acl/oidc/callback",
    ]
    private static let unknown = "99999999-2222-4333-8444-555555555555"
    private static let deletion = #"{"Session":{"Verb":"delete","Session":{"ID":"\#(Self.unknown)"}}}"#
    private static let readsAll = AccessResource.allCases.filter { $0 != .intention }.map {
        $0.isSingle ? "\($0.name) = \"read\"" : "\($0.name)_prefix \"\" { policy = \"read\" }"
    }.joined(separator: "\n")

    /// Bodies that name no row, a missing one, or one that stays as it is.
    private static let bodies = [
        "", "{}", "[]", "[\(Self.deletion)]", #"{"Node":"n1","Address":"10.0.0.1"}"#,
        #"{"Node":"n1","SkipNodeUpdate":true}"#,
        #"{"Node":"n1","ServiceID":"none"}"#, #"{"Node":"n1","CheckID":"none"}"#, #"{"Node":"none"}"#,
        #"{"Service":{"Service":"web"}}"#, #"{"Session":"\#(Self.unknown)","Service":{"Service":"web"}}"#,
        #"[{"Service":{"Verb":"delete","Node":"n1","Service":{"ID":"none"}}}]"#,
        #"[{"Check":{"Verb":"delete","Check":{"Node":"n1","CheckID":"none"}}}]"#,
    ]

    @Test func noRouteProposesAnything() async {
        let world = await AccessWorld()
        let cluster = world.access.fixture.cluster
        for token in ["", await world.token(Self.readsAll)] {
            for row in AccessRow.all where row.ends && !Self.exceptions.contains(row.route) {
                let missing = String(row.route.split(separator: " ").last ?? "").replacing("*", with: Self.unknown)
                for target in Set([row.target, missing]) {
                    for body in [row.body] + (row.route.hasPrefix("GET") ? [] : Self.bodies) {
                        var varied = row
                        (varied.target, varied.body) = (target, body)
                        let before = cluster.proposals.count
                        let reply = await world.ask(varied, as: token)
                        #expect(cluster.proposals.count == before, "\(row.route) \(target) \(body): \(reply.short)")
                    }
                }
            }
        }
    }

    @Test func theResponsesAreThoseOfTheLog() async {
        let world = await AccessWorld()
        let (fixture, reader) = (world.access.fixture, await world.token(Self.readsAll))
        let requests = [
            ("/v1/session/destroy/\(Self.unknown)", ""),
            ("/v1/catalog/register", #"{"Node":"n1","Address":"10.0.0.1"}"#),
            ("/v1/txn", #"[\#(Self.deletion),{"KV":{"Verb":"get","Key":"web"}}]"#),
            ("/v1/txn", #"[\#(Self.deletion),{"KV":{"Verb":"get","Key":"none"}}]"#),
        ]
        for (target, body) in requests {
            let logged = await fixture.ask("PUT", target, body, headers: [("X-Consul-Token", world.management)])
            let before = fixture.cluster.proposals.count
            let reply = await fixture.ask(
                "PUT", target, body, headers: [("X-Consul-Token", reader), ("Idempotency-Key", "abcdefgh/1")])
            #expect(reply.full == logged.full)
            #expect(fixture.cluster.proposals.count == before)
        }
    }
}
