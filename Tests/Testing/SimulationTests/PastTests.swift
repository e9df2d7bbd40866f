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
    @Test(arguments: [1286, 1314, 1541] as [UInt64])
    func noRevocationKeepsAServerFromItsCluster(seed: UInt64) {
        #expect(Simulation.run(seed: seed, level: 4).outcome == .pass)
    }

    /// A disk goes back to before the leader's shut-out was undone. The only other voter that it knows was replaced since.
    @Test func theSuccessorOfAVoterVouchesForARevokedLeader() {
        #expect(Simulation.run(seed: 98_000_908, level: 4).outcome == .pass)
    }

    /// Two disks go back to before the third server joined. That one has revoked the leader's only follower.
    /// With the last seed, its own configuration has only two voters.
    @Test(arguments: [101_000_132, 101_000_498, 160_002_497] as [UInt64])
    func aSuccessorRejoinsAQuorumThatNeedsARevokedFollower(seed: UInt64) {
        #expect(Simulation.run(seed: seed, level: 4).outcome == .pass)
    }

    /// The cluster shrinks to one voter, whose disk then goes back.
    @Test func aSingleServerLeadsNoTermTwice() {
        #expect(["pass", "vacuous"].contains(Simulation.run(seed: 97_000_004, level: 4).outcome.name))
    }

    /// One past has lost a voter's disk. The other one needs a voter that has removed its candidate in the first.
    @Test func aRevocationCanHideThatTheVotersAreDivided() {
        #expect(Simulation.run(seed: 96_000_480, level: 4).outcome == .vacuous("no past has a quorum"))
    }

    /// Disks go back three times, so that each of three servers ends with a past of its own.
    @Test func threePastsHaveNoQuorum() {
        #expect(Simulation.run(seed: 92_000_243, level: 4).outcome == .vacuous("no past has a quorum"))
    }

    /// Each past has acknowledged writes and two of its five voters. One server never hears the other past's leader.
    @Test func theOperatorRecoversAClusterThatIsDividedEvenly() {
        #expect(Simulation.run(seed: 99_000_563, level: 4).outcome == .pass)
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
