import Raft
import TestSupport
import Testing
import Units

struct SlowDiskTests {
    /// A cluster that has a leader. Its disks are still fast.
    private func cluster(seed: UInt64, servers: Int) throws -> (Harness, leader: NodeID) {
        let harness = Harness(
            seed: seed, servers: servers, faults: Harness.Faults(snapshotEvery: 0), settings: RaftSettings())
        harness.clientPause = 203
        harness.run(milliseconds: 5000)
        return (harness, try #require(harness.leader))
    }

    private func commits(in harness: Harness, within milliseconds: UInt64) -> Bool {
        let (end, before) = (
            harness.now + milliseconds, harness.ids.compactMap { harness.servers[$0]?.node.lastIndex }.max()
        )
        if let leader = harness.leader { harness.step(leader, [.propose(token: 0, payloads: [[1]])]) }
        while harness.now < end, harness.highestCommit <= before ?? .zero { harness.run(milliseconds: 100) }
        return harness.now < end && harness.violations.isEmpty
    }

    @Test(arguments: [UInt64(600), 1200, 2000], [3, 5])
    func aLeaderStaysWhileAllDisksAreSlow(sync: UInt64, servers: Int) throws {
        let (harness, leader) = try self.cluster(seed: sync, servers: servers)
        let elections = harness.elections
        for id in harness.ids { harness.syncTimes[id] = sync }
        for _ in 0..<5 { #expect(self.commits(in: harness, within: 5 * sync)) }
        #expect(harness.leader == leader && harness.elections == elections)
    }

    @Test(arguments: [UInt64(600), 2000], [3, 5])
    func slowDisksElectAnotherLeader(sync: UInt64, servers: Int) throws {
        for seed in scaled(seeds: UInt64(1)...10) {
            let (harness, leader) = try self.cluster(seed: seed, servers: servers)
            for id in harness.ids { harness.syncTimes[id] = sync }
            harness.run(milliseconds: 5000)
            harness.servers[leader]?.group = 1
            #expect(self.commits(in: harness, within: 40 * sync), "seed \(seed)")
        }
    }

    @Test func aFastCandidateWaitsLongerForSlowVoters() throws {
        for seed in scaled(seeds: UInt64(1)...10) {
            let (harness, leader) = try self.cluster(seed: seed, servers: 3)
            harness.syncTimes[try #require(harness.ids.first { $0 != leader })] = 2000
            harness.servers[leader]?.group = 1
            #expect(self.commits(in: harness, within: 60_000), "seed \(seed)")
        }
    }

    @Test func aSlowLeaderHandsOverToAFasterServer() throws {
        let (harness, leader) = try self.cluster(seed: 1, servers: 3)
        let (slow, fast) = (harness.ids.filter { $0 != leader }[0], harness.ids.filter { $0 != leader }[1])
        (harness.syncTimes[leader], harness.syncTimes[slow]) = (2000, 2000)
        harness.run(milliseconds: 60_000)
        #expect(harness.leader == fast && self.commits(in: harness, within: 10_000))
    }

    @Test func aLeaderWhoseDiskHangsGoesAlthoughTheFastestVoterIsAway() throws {
        let (harness, leader) = try self.cluster(seed: 1, servers: 5)
        let others = harness.ids.filter { $0 != leader }
        harness.syncTimes[leader] = 3_600_000
        for id in others.dropFirst() { harness.syncTimes[id] = 100 }
        harness.step(leader, [.propose(token: 0, payloads: [[1]])])
        harness.run(milliseconds: 300)
        harness.servers[others[0]]?.group = 1
        harness.run(milliseconds: 25_000)
        #expect(others.dropFirst().contains { $0 == harness.leader })
    }

    @Test func theOnlyServerLeadsWithASlowDisk() throws {
        let (harness, leader) = try self.cluster(seed: 1, servers: 1)
        harness.syncTimes[leader] = 2000
        #expect(self.commits(in: harness, within: 10_000) && harness.elections == 1)
    }

    @Test func aLeaderStepsDownWhenTheDisksOfItsFollowersHang() throws {
        let (harness, leader) = try self.cluster(seed: 1, servers: 3)
        for id in harness.ids where id != leader { harness.syncTimes[id] = 3_600_000 }
        harness.run(milliseconds: 10_000)
        #expect(harness.leader == leader)
        harness.run(milliseconds: 10_000)
        #expect(harness.leader == nil)
    }
}
