import Simulation
import TestSupport
import Testing

@Suite struct DatacenterTests {
    @Test func copiesFollowThePrimaryOrHold() {
        var total = Tally()
        for seed in scaled(seeds: UInt64(1)...12) {
            let report: RunReport = Simulation.run(seed: seed, level: 5, traceCapacity: 1)
            #expect(report.outcome == .pass, "seed \(seed): \(report.outcome)")
            total.add(report.tally)
        }
        for (fault, count) in zip(SwarmOptions.Fault.allCases, total.faults)
        where [.wipe, .restore, .crashLeader].contains(fault) {
            #expect(count >= scaled(1), "\(fault) never happened")
        }
    }

    @Test func aSeedPlaysTheSameTwice() {
        for seed in scaled(seeds: UInt64(1)...2) {
            #expect(Simulation.run(seed: seed, level: 5).traceHash == Simulation.run(seed: seed, level: 5).traceHash)
        }
    }

    @Test func theCanaryIsReported() {
        #expect(Simulation.run(seed: 50, level: 5, canary: true).outcome.name == "safety")
    }
}
