import Raft
import RaftInvariants
import Simulation
import TestSupport
import Testing

@Suite struct SimulationTests {
    /// Short runs of everything. The program `simulate` runs campaigns with thousands of seeds.
    @Test(arguments: 0..<10 as Range<UInt64>)
    func clustersSurviveTheirSeedsAtLevelZero(_ stretch: UInt64) {
        for seed in scaled(seeds: (1 + stretch * 15)..<(16 + stretch * 15)) {
            let report = Simulation.run(seed: seed, level: 0, traceCapacity: 60)
            #expect(
                !report.outcome.isViolation, "seed \(seed): \(report.outcome)\n\(report.trace.joined(separator: "\n"))")
        }
    }

    @Test func aStalledDiskMayCutOffWhatALaterLeaderHasCommittedWithoutIt() {
        #expect(Simulation.run(seed: 112_527, level: 0).outcome == .pass)
    }

    @Test func aSeedPlaysTheSameTwice() {
        for seed in scaled(seeds: 1_000..<1_020 as Range<UInt64>) {
            let first = Simulation.run(seed: seed, level: 0)
            let second = Simulation.run(seed: seed, level: 0)
            #expect(first.traceHash == second.traceHash)
            #expect(first.tally == second.tally)
            #expect(first.outcome == second.outcome)
        }
    }

    @Test func seedsPlayDifferently() {
        let seeds = UInt64(1)...UInt64(max(2, scaled(19)))
        let hashes = Set(seeds.map { Simulation.run(seed: $0, level: 0).traceHash })
        #expect(hashes.count == seeds.count)
    }

    @Test func theCanaryIsReported() {
        for seed in scaled(seeds: [50, 100, 150] as [UInt64]) {
            #expect(Simulation.isCanary(seed))
            let report = Simulation.run(seed: seed, level: 0, canary: true)
            guard case .safety(let finding) = report.outcome else {
                Issue.record("seed \(seed): \(report.outcome)")
                continue
            }
            #expect(finding.invariant == "I5")
            #expect(!report.trace.isEmpty)
        }
    }

    @Test func aRunInWhichNothingHappensIsVacuousNotGreen() {
        var options = SwarmOptions.drawn(from: 1, level: 0)
        options.clients = 1
        options.thinkTime = 200 * SwarmOptions.second
        options.readShare = 1
        options.safetyPhase = SwarmOptions.second
        // After the repair, a single reader never writes, so the run proves nothing.
        let report = Simulation.run(seed: 1, level: 0, options: options)
        #expect(report.outcome != .pass)
    }

    @Test func aQuietRunPasses() {
        var options = SwarmOptions()
        options.safetyPhase = 10 * SwarmOptions.second
        let report = Simulation.run(seed: 7, level: 0, options: options)
        #expect(report.outcome == .pass)
        #expect(report.tally.elections == 1)
        #expect(report.tally.crashes == 0 && report.tally.dropped == 0)
        #expect(report.tally.writes > 100)
    }

    @Test func aMessageThatIsLongUnderWayHoldsNothingBackOnceTheNetworkIsHealed() {
        // Each link preserves the order, and about one in 30 messages takes a minute.
        var options = SwarmOptions()
        options.safetyPhase = 20 * SwarmOptions.second
        options.tailChance = 0.03
        options.tailDelay = 60 * SwarmOptions.second
        options.isOrdered = true
        for seed in scaled(seeds: 1...5 as ClosedRange<UInt64>) {
            let report = Simulation.run(seed: seed, level: 0, options: options)
            #expect(!report.outcome.isViolation, "seed \(seed): \(report.outcome)")
        }
    }

    @Test func atLevelOneSessionsEndLocksChangeHandsAndFailedDisksCostNothing() {
        var options = SwarmOptions()
        options.safetyPhase = 8 * SwarmOptions.second
        options.clients = 2
        options.thinkTime = 100 * SwarmOptions.millisecond
        options.holders = 3
        options.lockKeys = 2
        options.faults = [.failedWrite, .failedSync]
        options.faultGap = 2 * SwarmOptions.second
        let report = Simulation.run(seed: 3, level: 1, options: options, traceCapacity: 40)
        #expect(report.outcome == .pass, "\(report.outcome)\n\(report.trace.joined(separator: "\n"))")
        #expect(report.tally.locks > 3 && report.tally.expirations > 0)
        #expect(report.tally.crashes > 0)
    }

    @Test(arguments: [1, 2]) func serversThatGetNewAddressesFindEachOther(level: Int) {
        var options = SwarmOptions()
        options.safetyPhase = 15 * SwarmOptions.second
        options.faults = [.move]
        options.faultGap = 3 * SwarmOptions.second
        let report = Simulation.run(seed: 4, level: level, options: options, traceCapacity: 60)
        #expect(report.outcome == .pass, "\(report.outcome)\n\(report.trace.joined(separator: "\n"))")
        #expect(report.tally.crashes > 3)
    }

    @Test(arguments: scaled(seeds: 0..<4 as Range<UInt64>))
    func clustersSurviveTheirSeedsAtLevelTwo(_ stretch: UInt64) {
        for seed in scaled(seeds: (1 + stretch * 3)..<(4 + stretch * 3)) {
            let report = Simulation.run(seed: seed, level: 2, traceCapacity: 60)
            #expect(
                !report.outcome.isViolation, "seed \(seed): \(report.outcome)\n\(report.trace.joined(separator: "\n"))")
        }
    }

    @Test func atLevelTwoASeedPlaysTheSameTwiceTasksAndAll() {
        for seed in scaled(seeds: 1_000..<1_004 as Range<UInt64>) {
            let first = Simulation.run(seed: seed, level: 2)
            let second = Simulation.run(seed: seed, level: 2)
            #expect(first.traceHash == second.traceHash)
            #expect(first.tally == second.tally)
        }
    }

    @Test func atLevelTwoWritesReadsLocksAndBlockingQueriesGoThroughHTTP() {
        var options = SwarmOptions()
        options.safetyPhase = 10 * SwarmOptions.second
        options.holders = 3
        options.waiters = 6
        options.unnumberedShare = 0.3
        options.hop = SwarmOptions.millisecond
        // Any change of the servers can make a seed take another course.
        let tallies = (5...8).map { (seed: UInt64) in
            let report = Simulation.run(seed: seed, level: 2, options: options, traceCapacity: 40)
            #expect(report.outcome == .pass, "\(report.outcome)\n\(report.trace.joined(separator: "\n"))")
            return report.tally
        }
        #expect(tallies.contains { $0.writes > 100 && $0.reads > 50 && $0.locks > 3 && $0.wakeups > 20 }, "\(tallies)")
    }

    @Test func atLevelTwoTheCanaryIsReportedToo() {
        let report = Simulation.run(seed: 50, level: 2, canary: true)
        guard case .safety(let finding) = report.outcome else {
            Issue.record("\(report.outcome)")
            return
        }
        #expect(finding.invariant == "I5")
    }

    @Test func atLevelThreeAgentsSurviveEveryKindOfTheirFaults() {
        var total = Tally()
        for seed in scaled(seeds: 1...12 as ClosedRange<UInt64>) {
            let report = Simulation.run(seed: seed, level: 3, traceCapacity: 60)
            #expect(report.outcome == .pass, "seed \(seed): \(report.outcome)")
            total.add(report.tally)
        }
        for (fault, count) in zip(SwarmOptions.Fault.allCases, total.faults)
        where SwarmOptions.Fault.onlyLevelThree.contains(fault) {
            #expect(count >= scaled(1), "\(fault) never happened")
        }
    }

    /// In this run the servers are away for as long as `longest_extension`.
    @Test func rightsCountFromTheRenewalThatConfirmedThem() {
        #expect(Simulation.run(seed: 1042, level: 3).outcome == .pass)
    }

    @Test func atLevelThreeASeedPlaysTheSameTwice() {
        for seed in scaled(seeds: 1_000..<1_003 as Range<UInt64>) {
            let (first, second) = (Simulation.run(seed: seed, level: 3), Simulation.run(seed: seed, level: 3))
            #expect(first.traceHash == second.traceHash && first.tally == second.tally)
        }
    }

    @Test func everyFaultIsDrawnAndInstalledBySomeSeed() {
        var total = Tally()
        for seed in scaled(seeds: 2_000..<2_080 as Range<UInt64>) {
            total.add(Simulation.run(seed: seed, level: 0, traceCapacity: 1).tally)
        }
        for (fault, count) in zip(SwarmOptions.Fault.allCases, total.faults)
        where !(SwarmOptions.Fault.onlyLevelOne + SwarmOptions.Fault.aboveLevelTwo).contains(fault) {
            #expect(count >= scaled(1), "\(fault) never happened")
        }
        #expect(min(total.snapshotsInstalled, total.membershipChanges, total.transfers) >= scaled(1))
    }

    @Test func optionsAreAFunctionOfTheSeed() {
        #expect(SwarmOptions.drawn(from: 5, level: 0) == SwarmOptions.drawn(from: 5, level: 0))
        #expect(SwarmOptions.drawn(from: 5, level: 0) != SwarmOptions.drawn(from: 6, level: 0))
        for seed in 0..<500 as Range<UInt64> {
            #expect(SwarmOptions.drawn(from: seed, level: 0).raft.complaint == nil)
        }
    }
}
