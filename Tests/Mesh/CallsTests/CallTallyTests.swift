import CallRecord
import Calls
import LocalAgent
import Synchronization
import Testing

@Suite("The calls of one node")
struct CallTallyTests {
    private final class Clock: Sendable { let seconds = Atomic<UInt64>(1_000) }

    private let pair = CallPair(source: "web", destination: "api")

    private func calls(_ pair: CallPair, id: UInt64 = 0) -> ProxyCalls {
        var calls = ProxyCalls()
        calls.id = id
        calls.news.add(CallCounts([.requests: 1]), to: pair, at: 0)
        return calls
    }

    @Test func aSeriesEndsSoonAfterItsProxyOrADayAfterItsLastCall() async {
        let clock = Clock()
        let tally = CallTally { clock.seconds.load(ordering: .relaxed) }
        for pair in [self.pair, CallPair(source: "job", destination: "api")] {
            tally.add(self.calls(pair), by: pair.source, isStreamed: true)
        }
        tally.end("job")
        for (seconds, left) in [(UInt64(60), ["job", "web"]), (300, ["web"]), (86_400, [])] {
            clock.seconds.store(1_000 + seconds, ordering: .relaxed)
            await tally.report { _ in nil }
            #expect(tally.metrics.filter { $0.name == "serai.mesh.requests" }.map { $0.labels[0].value } == left)
        }
    }

    @Test func aProxyThatEndsFallsSilentOrOutlastsItsAgentIsNotedAsStopped() async {
        let clock = Clock()
        let tally = CallTally { clock.seconds.load(ordering: .relaxed) }
        var ledger = CallLedger(CallPages([:]), history: 1, at: 5_000)
        for name in ["ended", "silent", "left"] {
            var calls = ProxyCalls()
            calls.services = [name]
            tally.add(calls, by: name, isStreamed: name != "silent")
        }
        tally.end("ended")
        clock.seconds.store(1_030, ordering: .relaxed)
        for (isLast, names) in [(false, ["ended", "silent"]), (true, ["ended", "left", "silent"])] {
            await tally.report(isLast: isLast) { ledger.take($0, of: "n", at: 5_000) }
            let pairs = ledger.calls(since: 0, at: 5_000).calls.all.map(\.pair).sorted()
            #expect(pairs == names.map { CallPair(stopOf: $0) })
        }
    }

    @Test func aRepeatedReportCountsOnceAndAStopAfterAnOutageLosesNothing() async {
        let tally = CallTally()
        var ledger = CallLedger(CallPages([:]), history: 1, at: 5_000)
        tally.add(self.calls(self.pair, id: 7), by: "proxy", isStreamed: false)
        await tally.report { report in
            _ = ledger.take(report, of: "n", at: 5_000)
            return nil
        }
        for id: UInt64 in [7, 8, 8] { tally.add(self.calls(self.pair, id: id), by: "proxy", isStreamed: false) }
        await tally.report(isLast: true) { ledger.take($0, of: "n", at: 5_000) }
        #expect(ledger.calls(since: 0, at: 5_000).calls[self.pair]?.counts.calls == 2)
    }
}
