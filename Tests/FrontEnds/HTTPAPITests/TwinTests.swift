import APIFixtures
import AccessPolicy
import Audit
import ClusterAPI
import Foundation
import HTTPAPI
import Logging
import Protocol
import Registry
import Synchronization
import TestSupport
import Testing
import Units

/// The fast paths only save work. Whatever a client sends, it gets the answers of the general path, with the same effects.
@Suite(.inBothRoles, .timeLimit(.minutes(5))) struct TwinTests {
    private static let last = "OPTIONS /v1/kv/a HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"

    private func ask(_ twin: TwinFixture, _ requests: String) async throws -> String {
        try await twin.converse([Array((requests + Self.last).utf8)[...]])
    }

    private func request(_ line: String, _ body: String = "", as token: String = TwinFixture.everything) -> String {
        "\(line) HTTP/1.1\r\nHost: x\r\nX-Consul-Token: \(token)\r\nContent-Length: \(body.utf8.count)\r\n\r\n\(body)"
    }

    // MARK: - Options, headers and tokens

    @Test func cachedBodiesKeepDatacentersAndTheirHistoriesApart() async throws {
        let (fast, usual) = (await TwinFixture(isFast: true), await TwinFixture(isFast: false))
        let targets: [String] = ["", "&dc=dc2", "&dc=dc1", "&dc=dc2"].map { "GET /v1/health/service/web?stale" + $0 }
        // Both histories have the same indexes.
        for port in [7001, 7002] {
            let far = await TwinFixture(isFast: false)
            await far.register("web", on: 1, port: port, status: "passing")
            for twin in [fast, usual] { twin.fixture.cluster.link(to: far.fixture.cluster.committed) }
            for (token, _) in TwinFixture.rules {
                for target in targets {
                    let text: String = self.request(target, as: token)
                    let (answer, expected): (String, String) = (
                        try await self.ask(fast, text), try await self.ask(usual, text)
                    )
                    #expect(answer == expected)
                    #expect(
                        answer.contains("\"Port\":\(port)") == (target.hasSuffix("dc2") && token != TwinFixture.id(2)))
                }
            }
        }
        #expect(fast.counts[.cachedAnswer] > 0)
    }

    @Test func cachedBodiesKeepPeersAndTheirReadersApart() async throws {
        let (fast, usual) = (await TwinFixture(isFast: true), await TwinFixture(isFast: false))
        let queries: [String] = ["stale", "peer=east", "stale&peer=east", "peer=west", "peer=", "cached&peer=east"]
        for port in [7001, 7002] {
            let far = await TwinFixture(isFast: false)
            await far.register("web", on: 1, port: port, status: "passing")
            for twin in [fast, usual] { twin.fixture.cluster.setImports(.success(far.fixture.cluster.committed)) }
            for token in [4, 3, 2, 4].map({ TwinFixture.id($0) }) {
                for query in queries {
                    let text: String = self.request("GET /v1/health/service/web?" + query, as: token)
                    let answer: String = try await self.ask(fast, text)
                    let expected: String = try await self.ask(usual, text)
                    let isShown: Bool = query.hasSuffix("east") && token == TwinFixture.id(4)
                    #expect(answer == expected)
                    #expect(answer.contains("\"Port\":\(port)") == isShown, "\(query)")
                }
            }
        }
        #expect(fast.counts[.cachedAnswer] > 0)
    }

    @Test(arguments: [1, 2] as [UInt64]) func randomRequestsHaveTheSameAnswersAndEffects(_ seed: UInt64) async throws {
        let folder = FileManager.default.temporaryDirectory.appendingPathComponent("twins-" + UUID().uuidString).path
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let trails = try ["fast", "usual"].map { seed == 1 ? nil : try self.trail(folder + "/" + $0) }
        let fast = await TwinFixture(isFast: true, audit: trails[0]) { $0.kvMaximumValue = ByteCount(64) }
        let usual = await TwinFixture(isFast: false, audit: trails[1]) { $0.kvMaximumValue = ByteCount(64) }
        let before = fast.fixture.cluster.proposals.count
        var requests = TwinRequests(seed: seed)
        for step in 0..<360 {
            await self.change([fast, usual], isStarting: step == 340, &requests.random)
            let index = fast.fixture.cluster.committed.appliedIndex.rawValue
            let text = (0...requests.random.below(4)).map { _ in requests.request(at: index) }.joined()
            let answers = (fast: try await self.ask(fast, text), usual: try await self.ask(usual, text))
            try #require(answers.fast == answers.usual, "step \(step):\n\(text)")
        }
        #expect(fast.fixture.cluster.proposals[before...] == usual.fixture.cluster.proposals[before...])
        #expect(fast.fixture.api.counters.snapshot().map(\.count) == usual.fixture.api.counters.snapshot().map(\.count))
        #expect(self.uses(fast) == self.uses(usual))
        #expect(self.changes(in: trails[0]) == self.changes(in: trails[1]))

        #expect(fast.counts[.plainRequest] > 400 && fast.counts[.key] > 200)
        if Role.current == .server {
            #expect(fast.counts[.cachedAnswer] > 10 && fast.counts[.parkedRead] > 10)
        } else {
            #expect(fast.forwardedOnLoop.value.load(ordering: .relaxed) > 100)
        }
        for path in [.plainRequest, .key, .cachedAnswer, .parkedRead] as [FastPathCounts.Path] {
            #expect(usual.counts[path] == 0)
        }
    }

    /// What happens in a cluster between two requests.
    private func change(_ twins: [TwinFixture], isStarting: Bool, _ random: inout SeededGenerator) async {
        let (event, number) = (random.below(100), random.below(6))
        for twin in twins {
            let cluster = twin.fixture.cluster
            let earlier = cluster.committed
            cluster.fail(nil)
            if isStarting { cluster.starts() }
            switch event {
            case 0..<6:
                await twin.register(
                    "web", on: 1 + number % 2, port: 80 + number / 2, status: number == 3 ? "critical" : "passing")
                if event < 3 { cluster.lag(at: earlier) }
            case 6..<30:
                await twin.put("kv/a", "\(number)")
                cluster.lag(at: earlier)
            case 30..<36: cluster.fail([.noLeader, .overloaded(leaderOnly: true), .outcomeUnknown("lost")][number % 3])
            default: break
            }
        }
    }

    /// The rights that were used, but not how often: a blocking query may be checked more than once.
    private func uses(_ twin: TwinFixture) -> Set<String> {
        let rows = twin.fixture.uses.flatMap { $0.collect(at: 0).uses }
        // The accessor of the first token is random.
        return Set(
            rows.filter { $0.accessor?.contains("-0000-4000-8000-") ?? true }.map {
                "\($0.accessor ?? "") \($0.access) \($0.resource) \($0.match ?? "") \($0.name ?? "")"
            })
    }

    private func trail(_ path: String) throws -> AuditTrail {
        var settings = AuditSettings()
        settings.path = path
        return try AuditTrail(settings, node: "s1", logger: Logger(label: "") { _ in SwiftLogNoOpLogHandler() })
    }

    /// The lines about written keys. Repeated refusals are joined by their time, so they differ from run to run.
    private func changes(in trail: AuditTrail?) -> [[JSONValue?]] {
        guard let trail else { return [] }
        trail.close()
        let text = String(decoding: FileManager.default.contents(atPath: trail.settings.path) ?? Data(), as: UTF8.self)
        let lines = text.split(separator: "\n").compactMap { try? JSONValue.parse(String($0)).fields }
            .filter { $0["outcome"]?.text != "refused" && $0["action"]?.text?.hasSuffix("/v1/kv/") == true }
        #expect(lines.count > 20)
        return lines.map { line in ["outcome", "action", "resource", "index", "status"].map { line[$0] } }
    }

    // MARK: - Where a request begins and ends

    private func openTwins() async throws -> (fast: TwinFixture, usual: TwinFixture) {
        let twins = (await TwinFixture(isFast: true), await TwinFixture(isFast: false))
        // The requests stay short, so that a cut at every byte is quick.
        for twin in [twins.0, twins.1] {
            await twin.put("agent/token/default", #"{"Token":"\#(TwinFixture.everything)"}"#)
        }
        return twins
    }

    /// The answers and the written values. The state is the same as before afterwards.
    private func outcome(_ twin: TwinFixture, _ pieces: [ArraySlice<UInt8>]) async throws -> [String] {
        let cluster = twin.fixture.cluster
        let (state, before) = (cluster.committed, cluster.proposals.count)
        defer { cluster.replace(state) }
        let answers = try await twin.converse(pieces, ends: true)
        return [answers] + cluster.proposals[before...].map { String(decoding: $0.kvPut.value, as: UTF8.self) }
    }

    @Test(.inOneRole("a connection reads alike on all nodes"), arguments: scaled(seeds: 1...5 as ClosedRange<UInt64>))
    func requestsThatFollowEachOtherAreReadAlikeWithACutAtEveryByte(_ seed: UInt64) async throws {
        let (fast, usual) = try await self.openTwins()
        var requests = TwinRequests(seed: seed)
        let spellings = [true, false, seed % 2 == 0].map { requests.spelling(isPlain: $0) }
        let bytes = Array(spellings.map(\.text).joined().utf8)
        let expected = try await self.outcome(usual, [bytes[...]])
        #expect(Array(expected.dropFirst()) == spellings.compactMap(\.value), "\(spellings)")
        for cut in bytes.indices {
            try #require(
                try await self.outcome(fast, [bytes[..<cut], bytes[cut...]]) == expected, "\(cut): \(spellings)")
        }
        #expect(fast.counts[.plainRequest] > bytes.count / 2 && usual.counts[.plainRequest] == 0)
    }

    @Test(.inOneRole("a connection reads alike on all nodes"))
    func damagedRequestsAreReadAlikeHoweverTheyAreCut() async throws {
        let (fast, usual) = try await self.openTwins()
        var requests = TwinRequests(seed: 1)
        var refused = 0
        for _ in 0..<scaled(200) {
            var bytes = Array(
                (0..<3).map { _ in requests.spelling(isPlain: requests.random.chance(60)).text }.joined().utf8)
            requests.damage(&bytes)
            let expected = try await self.outcome(usual, [bytes[...]])
            if expected[0].hasSuffix("400 Bad Request") { refused += 1 }
            let cut = requests.random.below(bytes.count)
            let text = String(decoding: bytes, as: UTF8.self).debugDescription
            for pieces in [[bytes[...]], [bytes[..<cut], bytes[cut...]], bytes.indices.map { bytes[$0...$0] }] {
                try #require(try await self.outcome(fast, pieces) == expected, "\(pieces.count), \(cut): \(text)")
            }
        }
        #expect(refused > scaled(40) && refused < scaled(180) && fast.counts[.plainRequest] > scaled(150))
    }

    // MARK: - What both ways must do

    @Test(arguments: [true, false]) func aStaleReadIsNeverOlderThanItAllows(_ isFast: Bool) async throws {
        let twin = await TwinFixture(isFast: isFast)
        let earlier = twin.fixture.cluster.committed
        await twin.put("kv/a", "second")
        // A client agent gets to know the token.
        _ = try await self.ask(twin, self.request("GET /v1/kv/a"))
        twin.fixture.cluster.lag(at: earlier)
        #expect(try await self.ask(twin, self.request("GET /v1/kv/a?raw&stale&max_stale=1h")).contains("\r\n\r\nfirst"))
        #expect(
            try await self.ask(twin, self.request("GET /v1/kv/a?raw&stale&max_stale=1s")).contains("\r\n\r\nsecond"))
    }

    @Test(.inOneRole("only servers lag"), arguments: [true, false])
    func aBlockingQueryShowsAllWritesThatWereAcknowledgedBeforeIt(_ isFast: Bool) async throws {
        let twin = await TwinFixture(isFast: isFast)
        let cluster = twin.fixture.cluster
        var states: [Registry] = []
        for value in ["second", "third", "fourth"] {
            await twin.put("kv/a", value)
            states.append(cluster.committed)
        }
        cluster.lag(at: states[0])
        let (index, views) = (states[0].appliedIndex.rawValue, cluster.views.count)
        async let answer = self.ask(twin, self.request("GET /v1/kv/a?raw&consistent&index=\(index)"))
        #expect(await eventually { cluster.waiterCount == 1 || cluster.views.count > views })
        // A server that has not asked the leader applies the next write now.
        if cluster.views.count == views { cluster.lag(at: states[1]) }
        #expect(try await answer.contains("\r\n\r\nfourth"))
        #expect(twin.counts[.parkedRead] == (isFast ? 1 : 0))
    }

    @Test(.inOneRole("only servers have a state"), arguments: [true, false])
    func aWriteWaitsForTheStateOfAServerThatStarts(_ isFast: Bool) async throws {
        let twin = await TwinFixture(isFast: isFast)
        twin.fixture.cluster.starts()
        let answer = try await self.ask(twin, self.request("PUT /v1/kv/a", as: TwinFixture.recovery))
        #expect(answer.hasPrefix("HTTP/1.1 403 "), "\(answer)")
    }

    @Test(arguments: ["/v1/kv/a", "/v1/%6Bv/a", "/%761/kv/a", "http://x/v1/kv/a"])
    func theLimitOfAValueHoldsForEverySpellingOfItsPath(_ target: String) async throws {
        let twin = await TwinFixture(isFast: true) { $0.kvMaximumValue = ByteCount(8) }
        let answer = try await self.ask(twin, self.request("PUT \(target)", "123456789"))
        #expect(answer.hasPrefix("HTTP/1.1 413 ") && answer.contains("kv_max_value_size"), "\(answer)")
    }

    @Test(arguments: [true, false]) func anAnswerThatIsTooLargeForOneMessageArrives(_ isFast: Bool) async throws {
        let twin = await TwinFixture(isFast: isFast) { $0.maximumForwardedBody = ByteCount(4096) }
        await twin.put("kv/a", String(repeating: "v", count: 4000))
        _ = try await self.ask(twin, self.request("GET /v1/kv/b"))
        let answer = try await self.ask(twin, self.request("GET /v1/kv/a"))
        #expect(answer.hasPrefix("HTTP/1.1 200 ") && answer.contains(String(repeating: "dnZ2", count: 1333)))
    }
}
