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

    @Test func onlyANewSettingAndRemovalsChangeTheIntendedNumber() {
        func counts(_ stored: IntendedVoters, expected: Int) -> [Int] {
            (1...7).map { stored.lowered(toVoters: $0).raised(bySetting: expected, voters: $0).count }
        }
        let (three, five) = ([3, 3, 3, 3, 3, 3, 3], [3, 3, 3, 3, 5, 5, 5])
        #expect(counts(IntendedVoters(), expected: 0) == three && counts(IntendedVoters(), expected: 5) == five)
        #expect(counts(IntendedVoters(count: 3, setting: 3), expected: 3) == three)
        #expect(counts(IntendedVoters(count: 3, setting: 3), expected: 5) == five)
        #expect(counts(IntendedVoters(count: 5, setting: 3), expected: 3) == [3, 3, 3, 5, 5, 5, 5])
        // A cluster that has shrunk and kept its setting, in this version and in 0.6.0.
        for setting in [5, nil] { #expect(counts(IntendedVoters(count: 3, setting: setting), expected: 5) == three) }
    }

    /// A bit of `order` says whether a new server joins next, or an old one stops. Each step lasts a year.
    @Test(arguments: [3, 5])
    func replacementsInAnyOrderEndWithTheIntendedNumber(size: Int) {
        for order in 0..<1 << (2 * size) where order.nonzeroBitCount == size {
            var servers = self.servers(String(repeating: "h", count: size))
            var (intended, stopped, isCareful) = (IntendedVoters(count: size, setting: size), UInt64(0), true)
            for step in 0..<2 * size where isCareful {
                if order >> step & 1 == 1 {
                    let id = UInt64(100 + step)
                    servers.append(.init(id: id, name: "n\(id)", isVoter: true, joined: id, state: .unwell))
                    servers[servers.count - 1].state = .healthy(.seconds(365 * 86_400))
                } else if let place = servers.firstIndex(where: { $0.id == stopped + 1 }) {
                    stopped += 1
                    servers[place].state = .dead(since: stopped)
                }
                // An operator keeps a majority of the intended number running.
                let running = servers.count { $0.id > stopped }
                isCareful = running > size / 2
                #expect(!isCareful || 2 * running > servers.count, "order \(order), step \(step)")
                intended = intended.lowered(toVoters: servers.count).raised(bySetting: size, voters: servers.count)
                while let gone = DeadServers.toRemove(from: servers, AutopilotSettings(), intended: intended.count) {
                    servers.removeAll { $0 == gone }
                }
            }
            #expect(!isCareful || servers.count == size && intended.count == size, "order \(order)")
        }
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
