import APIFixtures
import ClusterAPI
import Fairness
import HTTPAPI
import TestSupport
import Testing
import Threads
import Units

@Suite(.inBothRoles) struct SharedResponseTests {
    @Test func aReadWaitsUntilMemoryIsFree() async throws {
        var settings = HTTPAPISettings()
        let quota = Quota(limit: 4_000_000)
        settings.responseBytes = quota
        let fixture = APIFixture(settings: settings)
        _ = await fixture.put("/v1/kv/a", String(repeating: "x", count: 200_000))
        try await fixture.serving { port in
            let taken = (0..<4).map { _ in quota.reserve(1_000_000, for: Owner(address: "other"), always: true) }
            let client = try await Client(port: port)
            try await client.send("GET /v1/kv/a?index=1 HTTP/1.1\r\nHost: x\r\n\r\n")
            let now = fixture.server.surroundings.now
            #expect(await eventually { !fixture.server.accounts.slowed(at: now()).isEmpty })
            for part in taken { _ = part?.resize(to: 0) }
            #expect(try await client.response().head.hasPrefix("HTTP/1.1 200"))
            try await client.close()
        }
    }

    @Test(arguments: ["a/1", "a/1?raw", "a/1?pretty", "a/?recurse", "a/?recurse&stale"])
    func aSharedBodyFollowsEachChange(_ target: String) async {
        var settings = HTTPAPISettings()
        settings.answerCacheSize = .init(0)
        let (shared, plain) = (APIFixture(), APIFixture(settings: settings))
        let steps = ["PUT a/1", "PUT a/2", "PUT a/1?flags=3", "DELETE a/2", "PUT b", "DELETE a/1", "PUT a/1"]
        for (number, step) in steps.enumerated() {
            let words = step.split(separator: " ").map(String.init)
            for fixture in [shared, plain] {
                _ = await fixture.ask(words[0], "/v1/kv/" + words[1], String(repeating: "\(number)", count: 40_000))
            }
            for _ in 0..<2 {
                let isEqual = await shared.get("/v1/kv/" + target).full == plain.get("/v1/kv/" + target).full
                #expect(isEqual, "\(step)")
            }
        }
    }

    @Test func aWaitForAFutureIndexEndsWithTheFirstChangeAfterIt() async {
        let fixture = APIFixture()
        _ = await fixture.put("/v1/kv/a", "11")
        let waiting = Task { await fixture.get("/v1/kv/a?raw&index=15&wait=10m") }
        for index in 12...16 {
            #expect(await eventually { fixture.cluster.waiterCount == 1 })
            _ = await fixture.put("/v1/kv/a", "\(index)")
        }
        #expect(await waiting.value.short == "200 16")
    }
}
