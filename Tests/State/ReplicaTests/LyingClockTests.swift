import Protocol
import Raft
import Registry
import Replica
import Testing
import Units

/// Tests leaders with a wrong wall clock, and leaders that were suspended.
@Suite struct LyingClockTests {
    private static let hour: UInt64 = 3_600_000_000_000

    private func session(
        _ number: Int, _ cluster: ReplicaCluster, ttlSeconds: UInt64 = 0, lockDelaySeconds: UInt64 = 0
    ) -> String {
        cluster.run(milliseconds: 1000)
        let id = "\(number)1111111-2222-3333-4444-555555555555"
        var command = LogCommand()
        command.sessionCreate.id = id
        command.sessionCreate.node = "server-1"
        command.sessionCreate.ttlNs = ttlSeconds * 1_000_000_000
        command.sessionCreate.lockDelayNs = lockDelaySeconds * 1_000_000_000
        #expect(cluster.propose(command)?.sessionID == id)
        return id
    }

    private func acquire(_ session: String, _ cluster: ReplicaCluster) -> Bool? {
        var command = cluster.put("lock", "held")
        command.kvPut.mode = .putAcquire
        command.kvPut.session = session
        return cluster.propose(command)?.ok
    }

    /// A session acquires a lock and loses it. Nobody may acquire the lock for the next 30 s.
    private func lose(_ cluster: ReplicaCluster) {
        let id = self.session(1, cluster, lockDelaySeconds: 30)
        #expect(self.acquire(id, cluster) == true)
        var command = LogCommand()
        command.sessionDestroy.ids = [id]
        #expect(cluster.propose(command)?.ok == true)
    }

    private func exists(_ id: String, _ cluster: ReplicaCluster) -> Bool {
        cluster.leaderRegistry.session(id).value != nil
    }

    // MARK: - Clocks

    @Test(arguments: [1, 0] as [UInt64])
    func aLockDelayLastsThoughTheNextLeadersClockIsElsewhere(ahead: UInt64) throws {
        let cluster = ReplicaCluster(servers: 3)
        cluster.electLeader()
        self.lose(cluster)
        let lost = cluster.now
        cluster.run(milliseconds: 100)
        cluster.cut = [try #require(cluster.leader)]
        if ahead == 1 { cluster.wallTime += Self.hour } else { cluster.wallTime -= Self.hour }
        cluster.electLeader()
        let next = self.session(2, cluster)
        while cluster.now < lost + 29_500 {
            #expect(self.acquire(next, cluster) == false)
            cluster.run(milliseconds: 500)
        }
        // Both leaders had seen the same entries, so no time is counted twice.
        cluster.run(milliseconds: 1500)
        #expect(self.acquire(next, cluster) == true)
    }

    @Test func aLockDelayLastsOverARestartOfAllWithAClockThatJumped() throws {
        let cluster = ReplicaCluster(servers: 1)
        cluster.electLeader()
        self.lose(cluster)
        let lost = cluster.now
        cluster.step(cluster.ids[0], .snapshotNow)
        cluster.wallTime += Self.hour
        cluster.now += 10_000
        try cluster.restartFromSnapshot(cluster.ids[0])
        let restarted = cluster.now
        cluster.electLeader()
        let next = self.session(2, cluster)
        while cluster.now < lost + 30_000 {
            #expect(self.acquire(next, cluster) == false)
            cluster.run(milliseconds: 1000)
        }
        // Nobody knows how long all servers were down, so the delay starts again, but only once.
        cluster.run(milliseconds: restarted + 31_000 - cluster.now)
        #expect(self.acquire(next, cluster) == true)
    }

    @Test func aLockDelayIsNotSleptThrough() {
        let cluster = ReplicaCluster(servers: 1)
        cluster.electLeader()
        let next = self.session(2, cluster)
        self.lose(cluster)
        cluster.now += 60_000
        // The loss may have been sent only now.
        #expect(self.acquire(next, cluster) == false)
    }

    // MARK: - Leaders that slept

    @Test func aLeaderThatSleptConfirmsNoSessionBeforeItHasAskedTheOthers() throws {
        let cluster = ReplicaCluster(servers: 3)
        cluster.electLeader()
        let id = self.session(1, cluster, ttlSeconds: 10)
        let old = try #require(cluster.leader)
        cluster.asleep = [old]
        cluster.run(milliseconds: 5000)
        var command = LogCommand()
        command.sessionDestroy.ids = [id]
        #expect(cluster.propose(command)?.ok == true)
        // The first message that the leader receives is a renewal that was waiting in its socket.
        cluster.asleep = []
        let token = cluster.token()
        cluster.step(old, .renewSession(token: token, id: id))
        #expect(cluster.renewed[token] == nil)
        cluster.run(milliseconds: 1000)
        #expect(cluster.renewed[token] == nil && cluster.refusals[token]?.mayApply == false)
    }

    @Test(arguments: [1, 3])
    func whenAllHaveSleptNoSessionEndsBeforeItsHolderHadItsLease(servers: Int) {
        // A host is suspended with all its virtual machines. After that, the monotonic clock has advanced.
        let cluster = ReplicaCluster(servers: servers)
        cluster.electLeader()
        let id = self.session(1, cluster, ttlSeconds: 10)
        var agent = LogCommand()
        agent.register.node.name = "agent-1"
        agent.register.node.address = "10.0.0.1"
        agent.register.checks = [Replica.healthCheck(of: "agent-1", alive: true)]
        cluster.propose(agent)
        cluster.run(milliseconds: 5000)
        cluster.now += 3_600_000
        cluster.run(milliseconds: 9_000)
        #expect(self.exists(id, cluster))
        #expect(cluster.leaderRegistry.checks(onNode: "agent-1").value.map(\.status) == [.passing])
        cluster.run(milliseconds: 9_000)
        #expect(self.exists(id, cluster))
        cluster.run(milliseconds: 5_000)
        #expect(!self.exists(id, cluster))
        #expect(cluster.leaderRegistry.checks(onNode: "agent-1").value.map(\.status) == [.critical])
    }
}
