import Protocol
import Succession
import Testing

/// The agent's own cluster began at second 1,000, and granted its last lease at second 2,000.
struct HomeClusterTests {
    struct Offer: Sendable {
        var founding: UInt64 = 1
        var history: UInt64 = 2
        var began: UInt64
        var isEmpty = false
        var isUnrestored = false
        var isAccepted = false
        var servers = ["x", "y", "z"]
        var datacenter = "eu"
        var lost: [String] = []
        var original: [String] = []

        private static func id(_ name: String) -> UInt64 { UInt64(name.utf8.first ?? 0) }

        func cluster(at time: UInt64) -> PeerCluster {
            var cluster = PeerCluster()
            (cluster.founding, cluster.history, cluster.ageNs) = (
                self.founding, self.history, (time - self.began) * 1_000_000_000
            )
            (cluster.isLed, cluster.isEmpty, cluster.datacenter) = (true, self.isEmpty, self.datacenter)
            (cluster.isUnrestored, cluster.isAccepted) = (self.isUnrestored, self.isAccepted)
            (cluster.lost, cluster.original) = (self.lost.map(Self.id), self.original.map(Self.id))
            for name in self.servers {
                var member = PeerMember()
                member.id = Self.id(name)
                cluster.members.append(member)
            }
            return cluster
        }

        func isTaken(by home: inout HomeCluster, at time: UInt64) -> Bool {
            home.judge(self.cluster(at: time), servers: self.servers, at: time * 1_000_000_000) == .use
        }
    }

    static let own = Offer(history: 1, began: 1000, servers: ["a", "b", "c"])
    static let offers: [(String, Offer, wait: UInt64, returns: Bool)] = [
        ("a restore in place", Offer(began: 1500, servers: own.servers), 0, false),
        ("a foreign backup in place", Offer(founding: 2, began: 1500, servers: own.servers), 0, false),
        ("a recovery", Offer(began: 2000, servers: ["a"], lost: ["b", "c"]), 3, false),
        ("a restore into new servers", Offer(began: 2000, original: own.servers), 3, true),
        ("the same after a take-over", Offer(began: 2000, lost: own.servers), 3, false),
        ("the same with a backup of servers that were replaced since", Offer(began: 2000, lost: ["q"]), 3, false),
        ("a drill", Offer(began: 1500), 60, true),
        ("production, for the agent of a drill", Offer(began: 10), 10, true),
        ("a second cluster with a foreign backup", Offer(founding: 2, began: 1500), 60, true),
        ("new servers with a foreign backup", Offer(founding: 2, began: 2000), 3, true),
        (
            "the first cluster, for an agent that went astray", Offer(founding: 2, began: 10, isUnrestored: true), 10,
            true
        ),
        ("accepted servers", Offer(founding: 2, began: 2000, isEmpty: true, isAccepted: true), 3, false),
        ("a member with another datacenter", Offer(history: 1, began: 1000, datacenter: "dc1"), 3, false),
    ]

    private func settled() -> HomeCluster {
        var home = HomeCluster(datacenter: "eu", at: 0)
        let isTaken = Self.own.isTaken(by: &home, at: 2000)
        #expect(isTaken)
        return home
    }

    @Test(arguments: offers.indices, [false, true])
    func anAgentWaitsForItsOwnServersAndReturnsToThem(row: Int, restarts: Bool) {
        let (name, offer, wait, returns) = Self.offers[row]
        var home = self.settled()
        if restarts { home = HomeCluster(home.stored, datacenter: "eu", at: 2_000_000_000_000) }
        let taken = (2000...4000 as ClosedRange<UInt64>).first { offer.isTaken(by: &home, at: $0) }
        #expect(taken == 2000 + wait, "\(name)")
        let hasReturned = home.returns(to: Self.own.cluster(at: 5000), servers: Self.own.servers, at: 5_000_000_000_000)
        let isKept = offer.isTaken(by: &home, at: 5001)
        #expect(hasReturned == returns && isKept != returns, "\(name)")
    }

    /// Programs may have written there, or an operator may have restored their own empty backup.
    @Test(arguments: [(true, true), (false, true), (true, false)], [["a", "b", "c"], ["x"]])
    func newServersWithoutTheDataAreAnOutageUntilTheyAreAccepted(state: (Bool, Bool), servers: [String]) {
        for began in [1500, 2000] as [UInt64] {
            var home = self.settled()
            var offer = Offer(founding: 2, began: began, isEmpty: state.0, isUnrestored: state.1, servers: servers)
            let year: UInt64 = 365 * 86_400
            let verdicts = [2100, year].map {
                home.judge(offer.cluster(at: $0), servers: servers, at: $0 * 1_000_000_000)
            }
            offer.isAccepted = true
            let isTaken = offer.isTaken(by: &home, at: year)
            #expect(verdicts == [.empty, .empty] && isTaken && home.stored.formers.isEmpty)
        }
    }

    @Test func theWaitEndsWhenAnOwnServerHasStoppedForASuccessor() {
        var home = self.settled()
        let taken = ["stranger", "b"].map { address in
            home.noteSuperseded(address)
            return Offer(began: 1500).isTaken(by: &home, at: 2000)
        }
        #expect(taken == [false, true] && home.stored.formers.isEmpty)
    }

    @Test func anAgentReturnsAfterYearsAndNeverToACopy() {
        var home = self.settled()
        let (copy, year) = (Offer(began: 2000, original: Self.own.servers), UInt64(365 * 86_400))
        let uses = [copy, copy, Self.own, copy].enumerated().map { step, offer in
            offer.isTaken(by: &home, at: 2100 + (step == 0 ? 0 : year))
        }
        #expect(uses == [true, true, true, false] && home.stored.formers.isEmpty)
    }
}
