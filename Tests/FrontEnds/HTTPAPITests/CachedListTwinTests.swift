import APIFixtures
import Authentication
import ClusterAPI
import HTTPAPI
import TestSupport
import Testing

/// A kept list never outlives a change of its instances or of the caller's rights, and never reaches another caller.
@Suite(.inBothRoles, .timeLimit(.minutes(5))) struct CachedListTwinTests {
    private static let rules = [
        #"node_prefix \"\" { policy = \"read\" } service_prefix \"\" { policy = \"read\" }"#,
        #"node_prefix \"\" { policy = \"read\" } service \"web\" { policy = \"read\" }"#,
        #"node \"n1\" { policy = \"read\" } service \"web\" { policy = \"read\" }"#,
        #"node_prefix \"\" { policy = \"read\" } service \"db\" { policy = \"read\" }"#,
    ]
    private static let lists = [
        "health/service/web?cached", "health/service/web?cached&passing", "health/service/web?stale",
        "health/service/web?stale&max_stale=1ms", "health/service/web", "catalog/service/web?cached",
        "catalog/services?stale",
    ]

    @Test(arguments: scaled(seeds: [1, 2] as [UInt64])) func listsAreTheSameWhileInstancesAndRightsChange(
        _ seed: UInt64
    ) async throws {
        let twins = [await TwinFixture(isFast: true), await TwinFixture(isFast: false)]
        for twin in twins {
            for (number, rules) in Self.rules.enumerated() {
                await twin.put("acl/policy", #"{"Name":"list\#(number)","Rules":"\#(rules)"}"#)
            }
        }
        var random = SeededGenerator(seed: seed)
        var different = Set<String>()
        for step in 0..<400 {
            let (event, number, token) = (random.below(100), random.below(4), random.below(2))
            for twin in twins where event < 4 {
                await twin.register("web", on: 1 + token, port: 80, status: number < 2 ? "critical" : "passing")
            }
            for twin in twins where event >= 94 {
                await twin.put(
                    "acl/token/" + TwinFixture.id(1 + token, "a"), #"{"Policies":[{"Name":"list\#(number)"}]}"#)
                // No server tells this agent of the change.
                (twin.fixture.ownCallers as? AgentCallers)?.handle(.newHistory)
            }
            let request =
                "GET /v1/\(random.pick(Self.lists)) HTTP/1.1\r\nHost: x\r\nConnection: close\r\n"
                + "X-Consul-Token: \(TwinFixture.id(3 + random.below(2)))\r\n\r\n"
            let fast = try await twins[0].converse([Array(request.utf8)[...]])
            try #require(try await twins[1].converse([Array(request.utf8)[...]]) == fast, "step \(step): \(request)")
            different.insert(fast)
        }
        #expect(twins[0].counts[.cachedAnswer] > 30 && twins[1].counts[.cachedAnswer] == 0 && different.count > 30)
    }
}
