import SuccessionSimulation
import Testing

struct SuccessionRunTests {
    @Test func onlyCommandsStopServersAndEverybodyEndsAtTheChosenCluster() {
        var counts: [String: Int] = [:]
        for seed in UInt64(1)...150 {
            let run = SuccessionRun(seed: seed)
            #expect(run.finding == nil, "simulate --succession --seed \(seed) --verbose")
            counts.merge(run.counts, uniquingKeysWith: +)
        }
        for event in ["restore", "recover", "take-over", "take-back", "off", "walled"] {
            #expect(counts[event, default: 0] >= 10, "\(event)")
        }
    }
}
