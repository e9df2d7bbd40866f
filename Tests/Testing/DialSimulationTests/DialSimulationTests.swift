import DialSimulation
import TestSupport
import Testing

@Suite struct DialSimulationTests {
    @Test func linksAndPeeringsRecoverFromEveryKindOfFault() {
        var runsWith: [DialRun.Event: Int] = [:]
        for seed in 1...UInt64(scaled(150)) {
            let run = DialRun(seed: seed)
            #expect(run.finding == nil, "simulate --dialing --seed \(seed) --verbose")
            for event in run.counts.keys { runsWith[event, default: 0] += 1 }
        }
        for event in DialRun.Event.allCases {
            #expect(runsWith[event, default: 0] >= scaled(10), "too few runs have \(event)")
        }
    }

    @Test(arguments: [1, 2] as [UInt64]) func aSeedAlwaysGivesTheSameRun(seed: UInt64) {
        func trace() -> [String] {
            var lines: [String] = []
            _ = DialRun(seed: seed) { lines.append($0) }
            return lines
        }
        let first = trace()
        #expect(first.count > 100)
        #expect(first.elementsEqual(trace()))
    }
}
