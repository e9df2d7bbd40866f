import ClusterAPI
import Federation
import Protocol
import Succession
import Testing
import Units

/// One server's link to a datacenter whose history began at second 0. A copy of it is restored at second 50.
private struct Secondary {
    var link = Link(name: "dc1", id: "id", cluster: "cluster", pins: ["pin"])
    var home: LinkHome

    init() { self.home = LinkHome(nil, at: .start) }

    static func time(_ second: UInt64) -> Instant { Instant(nanoseconds: second * 1_000_000_000) }

    mutating func uses(copy: Bool, at second: UInt64, address: String? = nil, hasLeader: Bool = true) -> Bool {
        var cluster = PeerCluster()
        (cluster.founding, cluster.history) = (1, copy ? 2 : 1)
        cluster.ageNs = Self.time(second - (copy ? 50 : 0)).rawValue
        var own = self.link
        own.servers = [.init(name: "s", id: "s", address: address ?? (copy ? "b:1" : "a:1"), isAlive: true)]
        let isUsed = self.home.accepts(
            FarHistory(cluster), servers: own.servers.map(\.address), hasLeader: hasLeader, at: Self.time(second))
        guard isUsed, hasLeader else { return isUsed }
        self.link.learn(from: own)
        self.link.home = self.home.record
        return true
    }

    mutating func restart(at second: UInt64) throws {
        let stored: Link? = LinkJSON.value(LinkJSON.bytes(self.link))
        self.home = LinkHome(try #require(stored).home, at: Self.time(second))
    }
}

struct LinkHomeTests {
    @Test(arguments: [false, true])
    func aLinkWaitsAMinuteForTheOriginalAndReturnsToIt(restarts: Bool) throws {
        var secondary = Secondary()
        let atFirst = [secondary.uses(copy: false, at: 100), secondary.uses(copy: true, at: 100)]
        if restarts { try secondary.restart(at: 100) }
        let moved = (100...200 as ClosedRange<UInt64>).first { secondary.uses(copy: true, at: $0) }
        #expect(atFirst == [true, false] && moved == 160 && secondary.link.home?.formerServers == ["a:1"])
        if restarts { try secondary.restart(at: 200) }
        let atLast = [secondary.uses(copy: false, at: 200), secondary.uses(copy: true, at: 201)]
        #expect(atLast == [true, false] && secondary.link.home?.formers.isEmpty == true)
    }

    @Test(arguments: [("a:1", 50), ("b:1", 52)] as [(String, UInt64)])
    func aRestoreAfterTheLossIsFollowedWithinSeconds(address: String, expected: UInt64) {
        var secondary = Secondary()
        _ = secondary.uses(copy: false, at: 49)
        let moved = (50...200 as ClosedRange<UInt64>).first { second in
            // A survivor without a quorum still responds.
            _ = secondary.uses(copy: false, at: second, hasLeader: false)
            return secondary.uses(copy: true, at: second, address: address)
        }
        #expect(moved == expected && secondary.link.home?.formers.isEmpty == (address == "a:1"))
    }

    @Test func aServerThatHearsOfTheOriginalOnlyFromOthersKeepsToIt() {
        var secondary = Secondary()
        _ = secondary.uses(copy: false, at: 60)
        secondary.home.noteHeard(ago: .seconds(10), at: Secondary.time(200))
        let moved = (200...300 as ClosedRange<UInt64>).first { secondary.uses(copy: true, at: $0) }
        #expect(moved == 250)
    }

    @Test func theRecordChangesOnlyWithAMoveAndTheOtherServersFollowIt() {
        var (leader, follower) = (Secondary(), Secondary())
        _ = (leader.uses(copy: false, at: 60), follower.uses(copy: false, at: 60))
        let first = leader.link
        _ = leader.uses(copy: false, at: 100)
        #expect(leader.link == first)
        _ = (leader.uses(copy: true, at: 160), follower.uses(copy: true, at: 160), leader.uses(copy: false, at: 170))
        follower.home.update(leader.link.home, at: Secondary.time(171))
        let isUsed = follower.uses(copy: true, at: 172)
        #expect(!isUsed)
    }
}
