import Leases
import Registry
import Testing
import Units

struct AgentCensusTests {
    private func at(_ second: Int) -> Instant { .start + .seconds(UInt64(second)) }

    /// An agent that has moved counts at its former server for five more seconds.
    @Test(arguments: [[5000, 5000, 0], [10_000, 0, 0], [0, 129, 71], [6, 6, 0], [40, 40, 40, 0, 0]])
    func agentsSpreadWithinFiveMinutesAndThenStay(start: [Int]) {
        var (census, counts, moved) = (AgentCensus(), start, [[Int]]())
        var credit = start.map { _ in 0.0 }
        for second in 0..<600 {
            moved.append(start.map { _ in 0 })
            for server in counts.indices {
                let count = counts[server] + moved.suffix(5).reduce(0) { $0 + $1[server] }
                census.note(Array(repeating: "n", count: count), at: "\(server)", now: self.at(second))
                guard let surplus = census.surplus(of: "\(server)", at: self.at(second)) else { continue }
                credit[server] += surplus.rate
                moved[second][server] = Int(credit[server])
                credit[server] -= Double(moved[second][server])
                counts[server] -= moved[second][server]
                counts[Int(surplus.target) ?? 0] += moved[second][server]
            }
        }
        let (least, most) = (counts.min() ?? 0, counts.max() ?? 0)
        #expect(most - least <= max(2, least / 5), "\(counts)")
        #expect((moved[..<30] + moved[300...]).joined().allSatisfy { $0 == 0 })
    }

    @Test func anAgentThatALearnerReportsNeedsNoGrace() {
        var census = AgentCensus()
        census.begin(with: ["n", "other"], at: self.at(0))
        census.note(["n"], at: "", now: self.at(1))
        #expect(census.stranded(at: self.at(9), grace: .seconds(30)) == ["other"])
    }

    /// Both agents ask a server during its election. One is refused and pauses, and the other stays.
    @Test(arguments: [0, 2])
    func anAgentThatHasOnlyAskedOnceKeepsItsGrace(leaderIsReadyAt: Int) {
        var (census, leases) = (AgentCensus(), AgentLeases())
        for name in ["refused", "stays"] { leases.note(name, isOwner: true, isFirst: true, .origin, at: self.at(0)) }
        for second in 0...20 {
            let now = self.at(second)
            if second == leaderIsReadyAt { census.begin(with: ["refused", "stays"], at: now) }
            if second > 0, second % 4 == 0 { leases.note("stays", isOwner: true, isFirst: false, .origin, at: now) }
            census.note(leases.alive(at: now), newcomers: Set(leases.newcomers), at: "a", now: now)
        }
        #expect(census.stranded(at: self.at(20), grace: .seconds(30)) == ["refused"])
    }

    @Test func theAgentsOfASilentServerKeepTheirLeasesForAWhileAlsoIfItReturnsWithoutThem() {
        var census = AgentCensus()
        census.note(["n"], at: "a", now: self.at(0))
        #expect(census.stranded(at: self.at(2), grace: .seconds(30)).isEmpty)
        #expect(census.stranded(at: self.at(3), grace: .seconds(30)) == ["n"])
        census.note([], at: "a", now: self.at(29))
        #expect(census.stranded(at: self.at(29), grace: .seconds(30)) == ["n"])
        #expect(census.stranded(at: self.at(30), grace: .seconds(30)).isEmpty)
    }

    @Test func theGraceLastsWhileAgentsComeBackAndEndsForEachThatHas() {
        var census = AgentCensus()
        census.note(["early"], at: "a", now: self.at(0))
        census.begin(with: ["early", "late", "dead"], at: self.at(0))
        #expect(census.stranded(at: self.at(1), grace: .seconds(30)) == ["dead", "late"])
        for second in 1...55 {
            census.note(second < 25 ? ["early"] : ["early", "late"], at: "a", now: self.at(second))
            let expected = second < 25 ? ["dead", "late"] : second < 55 ? ["dead"] : []
            #expect(census.stranded(at: self.at(second), grace: .seconds(30)) == expected)
        }
    }

    @Test func agentsThatDieTogetherGetNoGrace() {
        var census = AgentCensus()
        census.note(["m", "n"], at: "a", number: 50, now: self.at(0))
        census.note([], at: "a", number: 51, now: self.at(1))
        #expect(census.stranded(at: self.at(1), grace: .seconds(30)).isEmpty)
    }

    @Test func aServerThatRestartsBetweenTwoReportsLeavesItsAgentsStranded() {
        var census = AgentCensus()
        census.note(["m", "n"], at: "a", number: 50, now: self.at(0))
        census.note([], at: "a", number: 1, now: self.at(2))
        #expect(census.stranded(at: self.at(2), grace: .seconds(30)) == ["m", "n"])
        #expect(census.stranded(at: self.at(2), grace: .zero).isEmpty)
    }
}
