import ClusterAPI
import Server
import Testing
import Units

/// Tests which dead server a leader removes. Letters represent the servers of a cluster:
/// - `h`: healthy from the beginning; `u`: unhealthy; `d`: dead since entry 100; `D`: dead since entry 300;
/// - `r`: joined at entry 200 and healthy for long enough; `n`: joined at entry 200, but not healthy for long enough.
@Suite struct DeadServerTests {
    private static let letters: [Character] = ["h", "u", "d", "D", "r", "n"]

    private func servers(_ text: String) -> [DeadServers.Candidate] {
        text.enumerated().map { position, letter in
            let state: DeadServers.State =
                switch letter {
                case "h", "r": .healthy(.seconds(10))
                case "n": .healthy(.seconds(9))
                case "d": .dead(since: 100)
                case "D": .dead(since: 300)
                default: .unwell
                }
            return DeadServers.Candidate(
                id: UInt64(position + 1), name: "s\(position + 1)", isVoter: true,
                joined: "rn".contains(letter) ? 200 : 1,
                state: state)
        }
    }

    /// The position of the removed server.
    private func removed(_ text: String, _ change: (inout AutopilotSettings) -> Void = { _ in }) -> Int? {
        var settings = AutopilotSettings()
        change(&settings)
        return DeadServers.toRemove(from: self.servers(text), settings).map { Int($0.id) - 1 }
    }

    @Test(
        arguments: [
            ("dhhr", 0), ("hhdhhr", 2), ("dhhhddrrr", 0),
            // The order of the join and the failure does not matter.
            ("dhhh", 0), ("Dhhr", 0), ("DDhrr", 0), ("Ddhrr", 1),
            // The newest server is not stable yet, or three voters would not remain.
            ("dhhn", nil), ("dhr", nil), ("dr", nil),
            // Five voters shrink only by two.
            ("dhhhh", nil), ("ddhhrr", 0),
            // Most of the remaining servers would be unhealthy.
            ("duhr", nil), ("duhhhr", 0), ("hhhr", nil), ("", nil),
        ] as [(String, Int?)])
    func aDeadServerGoesOnceAnotherHasTakenItsPlace(_ text: String, _ expected: Int?) {
        #expect(self.removed(text) == expected)
    }

    @Test func theSettingsSayWhetherAndHowManyStay() {
        #expect(self.removed("dhhr") { $0.cleanupDeadServers = false } == nil)
        #expect(self.removed("dhhr") { $0.minQuorum = 4 } == nil)
        #expect(self.removed("dhhr") { $0.minQuorum = 3 } == 0)
        #expect(self.removed("dhhn") { $0.serverStabilizationTime = .zero } == 0)
    }

    @Test func theIntendedNumberRemains() {
        for (text, expected) in [("dhhhr", nil), ("ddhrr", nil), ("Ddhhhr", 2)] as [(String, UInt64?)] {
            #expect(DeadServers.toRemove(from: self.servers(text), AutopilotSettings(), intended: 5)?.id == expected)
        }
    }

    @Test func aReplacementDoesNotChangeTheIntendedNumber() {
        func next(_ stored: Int?, expected: Int, voters: Int, healthy: Nanoseconds = .seconds(10)) -> Int {
            var servers = self.servers(String(repeating: "h", count: voters))
            for place in servers.indices { servers[place].state = .healthy(healthy) }
            return IntendedVoters.next(after: stored, expected: expected, servers: servers)
        }
        // A new cluster, and upgraded ones: grown, shrunk, and in a replacement.
        #expect((1...7).map { next(nil, expected: $0, voters: $0) } == [3, 3, 3, 4, 5, 6, 7])
        #expect(next(nil, expected: 3, voters: 5) == 5 && next(nil, expected: 5, voters: 3) == 3)
        #expect(next(nil, expected: 0, voters: 4) == 3 && next(nil, expected: 3, voters: 6) == 3)
        // Joins and removals.
        #expect((1...7).map { next(5, expected: 5, voters: $0) } == [3, 3, 3, 5, 5, 5, 5])
        #expect(next(3, expected: 3, voters: 4, healthy: .seconds(86_400)) == 3)
        #expect(next(3, expected: 5, voters: 5) == 3)
        #expect(next(3, expected: 3, voters: 5, healthy: IntendedVoters.growthTime) == 5)
    }

    @Test func aNewIncarnationTakesItsOwnPlace() {
        var servers = self.servers("dhhr")
        servers[3].name = "s1"
        #expect(DeadServers.toRemove(from: servers, AutopilotSettings()) == nil)
    }

    @Test func aServerThatDiedBeforeItVotedGoesToo() {
        var servers = self.servers("hhhdr")
        servers[3].isVoter = false
        #expect(DeadServers.toRemove(from: servers, AutopilotSettings())?.id == 4)
    }

    /// Tests every cluster of up to six servers. Servers are removed one by one until no more may be removed.
    @Test func aMajorityOfHealthyVotersStaysWhateverTheClusterLooksLike() {
        for minimum in [0, 3, 5] as [UInt64] {
            var settings = AutopilotSettings()
            settings.minQuorum = minimum
            for count in 0...6 {
                for number in 0..<Self.power(count) { self.clean(Self.text(number, count), settings) }
            }
        }
    }

    private static func power(_ count: Int) -> Int { (0..<count).reduce(1) { power, _ in power * self.letters.count } }

    private static func text(_ number: Int, _ count: Int) -> String {
        String((0..<count).map { self.letters[number / self.power($0) % self.letters.count] })
    }

    private func clean(_ text: String, _ settings: AutopilotSettings) {
        var left = self.servers(text)
        while let gone = DeadServers.toRemove(from: left, settings) {
            let voters = left.count
            left.removeAll { $0 == gone }
            let healthy = left.count { if case .healthy = $0.state { true } else { false } }
            let isRight =
                [.dead(since: 100), .dead(since: 300)].contains(gone.state) && left.count == voters - 1
                && healthy * 2 > voters
                && left.count >= 3 && left.count >= settings.minQuorum
            if !isRight { Issue.record("\(text): server \(gone.id) is removed, \(left) stay") }
        }
    }
}
