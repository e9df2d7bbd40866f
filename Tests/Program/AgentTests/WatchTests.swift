import APIClient
import Agent
import AgentConfig
import Foundation
import TestSupport
import Testing
import Units

private func watch(_ change: (inout WatchDefinition) -> Void) -> WatchDefinition {
    var definition = WatchDefinition()
    change(&definition)
    return definition
}

private func answer(_ index: UInt64, _ body: String, status: Int = 200) -> AgentReply {
    AgentReply(status: status, headers: [("X-Consul-Index", "\(index)")], body: Array(body.utf8))
}

@Suite("Watches")
struct WatchTests {
    @Test(
        "A watch asks the route of its type",
        arguments: [
            (
                watch {
                    $0.kind = .key; $0.key = "a b/ü"
                }, "/v1/kv/a%20b/%C3%BC"
            ),
            (
                watch {
                    $0.kind = .keyprefix; $0.prefix = "a/"
                }, "/v1/kv/a/?recurse"
            ),
            (watch { $0.kind = .services }, "/v1/catalog/services"),
            (
                watch {
                    $0.kind = .nodes; $0.isStale = true
                }, "/v1/catalog/nodes?stale"
            ),
            (
                watch {
                    $0.kind = .service; $0.service = "web/1"; $0.tags = ["a", "b&c"]; $0.passingOnly = true
                },
                "/v1/health/service/web%2F1?tag=a&tag=b%26c&passing"
            ),
            (watch { $0.kind = .checks }, "/v1/health/state/any"),
            (
                watch {
                    $0.kind = .checks; $0.state = "critical"
                }, "/v1/health/state/critical"
            ),
            (
                watch {
                    $0.kind = .checks; $0.service = "web"
                }, "/v1/health/checks/web"
            ),
            (
                watch {
                    $0.kind = .event; $0.name = "deploy"
                }, "/v1/event/list?name=deploy"
            ),
            (watch { $0.kind = .connectRoots }, "/v1/agent/connect/ca/roots"),
            (
                watch {
                    $0.kind = .connectLeaf; $0.service = "web"
                }, "/v1/agent/connect/ca/leaf/web"
            ),
            (
                watch {
                    $0.kind = .agentService; $0.serviceID = "web-1"
                }, "/v1/agent/service/web-1"
            ),
        ])
    func aWatchAsksTheRouteOfItsType(definition: WatchDefinition, target: String) {
        #expect(definition.target == target)
    }

    @Test func onlyAnAnswerThatSaysSomethingElseIsHandedOver() throws {
        var progress = WatchProgress(.services)
        #expect(try progress.handle(answer(5, "{\"a\":[]}\n"))?.json == Array("{\"a\":[]}".utf8))
        #expect(progress.index == 5)
        #expect(try progress.handle(answer(9, "{\"a\":[]}\n")) == nil)
        #expect(progress.index == 9)
        #expect(try progress.handle(answer(10, "{}\n"))?.index == 10)
        // The servers' state was restored, so the index starts again from 0.
        #expect(try progress.handle(answer(3, "{\"b\":[]}\n"))?.index == 3)
        #expect(progress.index == 0)
    }

    /// An agent's own registrations have no index.
    @Test func aRegistrationIsWaitedForBehindItsHash() throws {
        var progress = WatchProgress(.agentService)
        #expect(progress.position == nil)
        let first = AgentReply(status: 200, headers: [("X-Consul-ContentHash", "a+b")], body: Array("{}".utf8))
        #expect(try progress.handle(first) != nil)
        #expect(progress.position == "hash=a%2Bb")
        #expect(throws: WatchFailure.self) { try progress.handle(answer(0, "unknown service ID: web", status: 404)) }
    }

    @Test func aKeyIsOnePairOrNull() throws {
        var progress = WatchProgress(.key)
        #expect(try progress.handle(answer(1, "", status: 404))?.json == Array("null".utf8))
        #expect(
            try progress.handle(answer(2, "[{\"Key\":\"a\"}]\n"))?.json
                == Array("{\"Key\":\"a\",\"Session\":\"\"}".utf8))
        #expect(throws: WatchFailure.self) { try progress.handle(answer(2, "No cluster leader", status: 500)) }
    }

    @Test func aKeyThatNobodyHoldsHasAnEmptySession() throws {
        var progress = WatchProgress(.keyprefix)
        let json = try progress.handle(answer(1, #"[{"Key":"a","Session":"s"}, {"Key":"b"}]"#))?.json
        #expect(json == Array(#"[{"Key":"a","Session":"s"},{"Key":"b","Session":""}]"#.utf8))
    }

    private func event(_ name: String, _ time: Int) -> String {
        #"{"ID":"\#(name)","Name":"\#(name)","Payload":null,"LTime":\#(time)}"#
    }

    @Test func eachNewEventIsHandedOverOnce() throws {
        var progress = WatchProgress(.event)
        let (a, b, c, d) = (self.event("a", 3), self.event("b", 5), self.event("c", 8), self.event("d", 9))
        #expect(try progress.handle(answer(70, "[\(a)]")) == nil)
        #expect(progress.index == 70)
        // The indexes of events are in no particular order.
        let news = try #require(try progress.handle(answer(9, "[\(a),\(b),\(c)]\n")))
        #expect(news.index == 9 && String(decoding: news.json, as: UTF8.self) == "[\(b),\(c)]")
        #expect(progress.index == 9)
        // The last event disappears and comes back.
        #expect(try progress.handle(answer(50, "[\(a),\(b)]")) == nil)
        #expect(try progress.handle(answer(9, "[\(a),\(b),\(c)]")) == nil)
        #expect(try progress.handle(answer(1, "[]")) == nil && progress.index == 1)
        #expect(try progress.handle(answer(2, "[\(d)]"))?.json == Array("[\(d)]".utf8))
        #expect(throws: WatchFailure.self) { try progress.handle(answer(2, "{}")) }
    }

    @Test func eventsOfANewHistoryAreHandedOverAndRestoredOnesAreNot() throws {
        var progress: WatchProgress = .init(.event)
        #expect(try progress.handle(answer(70, "[\(self.event("old", 500))]")) == nil)
        #expect(try progress.handle(answer(1, "[]")) == nil)
        let (restored, new): (String, String) = (self.event("old", 20), self.event("new", 25))
        #expect(try progress.handle(answer(9, "[\(restored),\(new)]"))?.json == Array("[\(new)]".utf8))
    }

    @Test func whoeverWantsOldEventsGetsTheListAsItIs() throws {
        var progress = WatchProgress(.event, takesOldEvents: true)
        #expect(try progress.handle(answer(7, "[\n]\n"))?.json == Array("[\n]\n".utf8))
    }

    @Test func failuresAreWaitedForLongerEachTime() throws {
        var progress = WatchProgress(.nodes)
        #expect((Nanoseconds.seconds(5) ... .seconds(7)).contains(progress.fail()))
        #expect((Nanoseconds.seconds(10) ... .seconds(13)).contains(progress.fail()))
        for _ in 0..<100 { _ = progress.fail() }
        #expect((Nanoseconds.seconds(144) ... .seconds(180)).contains(progress.fail()))
        _ = try progress.handle(answer(1, "[]"))
        #expect(progress.fail() < .seconds(7))
    }

    @Test func theLoopAsksBehindTheIndexThatItHasSeen() async {
        let asked = Asked()
        let loop = WatchLoop(
            watch {
                $0.kind = .service; $0.service = "web"; $0.passingOnly = true
            },
            ask: { target in
                let count = await asked.add(target)
                return answer(UInt64(count * 10), "[\(count)]")
            },
            handle: { index, json in index < 30 },
            complain: { _, _ in false })
        await loop.run()
        let route = "/v1/health/service/web?passing"
        #expect(await asked.all == [route, route + "&index=10", route + "&index=20"])
    }

    private actor Asked {
        private(set) var all: [String] = []
        func add(_ target: String) -> Int {
            self.all.append(target)
            return self.all.count
        }
    }
}

@Suite("Watch scripts")
struct WatchScriptTests {
    private func run(_ line: String, index: UInt64 = 7, _ json: String = "{\"a\":1}") async throws -> WatchScript.Result
    {
        try await WatchScript(["/bin/sh", "-c", line]).run(index: index, json: Array(json.utf8))
    }

    @Test func aScriptGetsTheAnswerOnStandardInputAndTheIndexInItsEnvironment() async throws {
        let result = try await self.run("cat; echo $CONSUL_INDEX; echo err >&2", index: 12)
        #expect(result.failure == nil)
        #expect(result.output == "{\"a\":1}\n12\nerr\n")
    }

    @Test func aScriptGetsNoneOfTheAgentsFiles() async throws {
        let file = open("/dev/null", O_RDONLY)
        defer { close(file) }
        // The fourth descriptor is the directory that `ls` lists.
        #expect(try await self.run("ls /proc/self/fd").output == "0\n1\n2\n3\n")
    }

    @Test func anAnswerThatNobodyReadsHoldsNobodyUp() async throws {
        let large = String(repeating: "x", count: 4 << 20)
        #expect(try await self.run("exit 0", large).failure == nil)
        #expect(try await self.run("wc -c", large).output.contains("4194305"))
    }

    @Test func howAScriptEndsIsTold() async throws {
        #expect(try await self.run("exit 3").failure == "exit status 3")
        #expect(try await self.run("kill -9 $$").failure == "signal: killed")
        let failure = await #expect(throws: (any Error).self) {
            _ = try await WatchScript(["/nowhere/program"]).run(index: 1, json: [])
        }
        #expect(failure.map { "\($0)" } == "fork/exec /nowhere/program: no such file or directory")
    }

    @Test func onlyTheEndOfLongOutputIsKept() async throws {
        let result = try await self.run("i=0; while [ $i -lt 3000 ]; do echo line $i; i=$((i+1)); done")
        #expect(result.output.utf8.count == WatchScript.outputLimit && result.output.hasSuffix("line 2999\n"))
    }

    @Test("What a script leaves running with its output open is not waited for", .timeLimit(.minutes(1)))
    func whatAScriptLeavesRunningIsNotWaitedFor() async throws {
        let left = try #require(Int32(try await self.run("sleep 3600 & echo $!").output.dropLast()))
        #expect(kill(left, SIGKILL) == 0)
    }

    @Test(.timeLimit(.minutes(1))) func whatAScriptLeavesWritingForEverIsNotReadForEver() async throws {
        let result = try await self.run("yes & sleep 0.2; exit 3")
        #expect(result.failure == "exit status 3" && result.output.utf8.count == WatchScript.outputLimit)
    }

    @Test(.timeLimit(.minutes(1))) func cancellingEndsTheScriptAndWhatItHasStarted() async throws {
        let mark = FileManager.default.temporaryDirectory.appendingPathComponent("serai-" + UUID().uuidString).path
        defer { try? FileManager.default.removeItem(atPath: mark) }
        let running = Task { try await self.run("sleep 3600 | { : > \(mark); cat; }") }
        try await eventually("the script runs") { FileManager.default.fileExists(atPath: mark) }
        running.cancel()
        #expect(try await running.value.failure == "signal: terminated")
    }

    @Test func aScriptThatWillNotEndIsKilled() async throws {
        let mark = FileManager.default.temporaryDirectory.appendingPathComponent("serai-" + UUID().uuidString).path
        defer { try? FileManager.default.removeItem(atPath: mark) }
        let running = Task { try await self.run("trap '' TERM; touch \(mark); while :; do sleep 1; done") }
        for _ in 0..<600 where !FileManager.default.fileExists(atPath: mark) {
            try await Task.sleep(nanoseconds: 50_000_000)
        }
        running.cancel()
        #expect(try await running.value.failure == "signal: killed")
    }
}
