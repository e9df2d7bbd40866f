import Simulation
import TestSupport
import Testing

@Suite struct PastTests {
    @Test func serversSurviveDisksThatGoBack() {
        var total = Tally()
        for seed in scaled(seeds: UInt64(1)...40) {
            let report = Simulation.run(seed: seed, level: 4, traceCapacity: 1)
            #expect(report.outcome == .pass, "seed \(seed): \(report.outcome)")
            total.add(report.tally)
        }
        for (fault, count) in zip(SwarmOptions.Fault.allCases, total.faults)
        where SwarmOptions.Fault.onlyLevelFour.contains(fault) {
            #expect(count >= scaled(1), "\(fault) never happened")
        }
    }

    /// In these runs, the removal of a leader or of its follower is lost or undone.
    @Test(arguments: [1314, 100_009] as [UInt64])
    func noRevocationKeepsAServerFromItsCluster(seed: UInt64) {
        #expect(Simulation.run(seed: seed, level: 4).outcome == .pass)
    }

    /// Two disks go back to before the third server joined. That one has revoked the leader's only follower, and its own
    /// configuration has only two voters.
    @Test func aSuccessorRejoinsAQuorumThatNeedsARevokedFollower() {
        #expect(Simulation.run(seed: 160_002_497, level: 4).outcome == .pass)
    }

    @Test func pastsWithoutAQuorumAreNoFailure() {
        #expect(Simulation.run(seed: 201_011, level: 4).outcome == .vacuous("no past has a quorum"))
    }

    @Test func aSeedPlaysTheSameTwice() {
        for seed in scaled(seeds: UInt64(1)...4) {
            #expect(Simulation.run(seed: seed, level: 4).traceHash == Simulation.run(seed: seed, level: 4).traceHash)
        }
    }

    @Test func theCanaryIsReported() {
        #expect(Simulation.run(seed: 50, level: 4, canary: true).outcome.name == "safety")
    }

    @Test func newServersGoOnRemovingWhatIsOver() {
        #expect(Simulation.run(seed: 91_000_368, level: 3).outcome == .pass)
    }
}
