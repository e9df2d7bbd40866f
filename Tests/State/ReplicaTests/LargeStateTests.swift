import Protocol
import Raft
import Registry
import Replica
import Testing
import Units

struct LargeStateTests {
    @Test func aLargeStateGetsASnapshotSoonAfterItsWritesAndNoneAtRest() {
        var settings = ReplicaSettings()
        (settings.snapshotThreshold, settings.largeState) = (8000, 5000)
        let cluster = ReplicaCluster(servers: 1, settings: settings)
        cluster.electLeader()
        for number in 0..<4900 { cluster.propose(cluster.put("k\(number)", "v")) }
        cluster.run(milliseconds: 5000)
        #expect(cluster.snapshots.isEmpty)
        for number in 4900..<5000 { cluster.propose(cluster.put("k\(number)", "v")) }
        #expect(cluster.snapshots.count == 1)
        // These rows rest for 2 s.
        for number in 0..<1500 { cluster.propose(cluster.put("k\(number)", "w")) }
        cluster.run(milliseconds: 1900)
        #expect(cluster.snapshots.count == 1)
        cluster.run(milliseconds: 200)
        #expect(cluster.snapshots.count == 2)
        for number in 0..<900 { cluster.propose(cluster.put("k\(number)", "x")) }
        cluster.run(milliseconds: 10_000)
        #expect(cluster.snapshots.count == 2)
    }

    @Test func aMediumStateGetsOneSnapshotWhenItsLogIsQuiet() {
        var settings = ReplicaSettings()
        settings.mediumState = 2000
        let cluster = ReplicaCluster(servers: 1, settings: settings)
        cluster.electLeader()
        for second in 0..<22 {
            for number in 0..<200 { cluster.propose(cluster.put("k\(second)-\(number)", "v")) }
            cluster.run(milliseconds: 1000)
        }
        #expect(cluster.snapshots.isEmpty)
        cluster.run(milliseconds: 11_000)
        #expect(cluster.snapshots.count == 1)
        for _ in 0..<1000 { cluster.propose(cluster.put("k", "w")) }
        cluster.run(milliseconds: 20_000)
        #expect(cluster.snapshots.count == 1)
    }

    /// The follower has the leader's log on its disk, and applies one entry in a step.
    private func restartFollower(of cluster: ReplicaCluster) throws -> NodeID {
        let leader = try #require(cluster.leader.flatMap { cluster.replicas[$0] })
        let id = try #require(cluster.ids.first { $0 != leader.id })
        var (restored, settings) = (RestoredState(), cluster.settings)
        settings.raft.replayBytes = ByteCount(1)
        restored.tail = try #require(leader.raft.entries(after: .zero))
        (restored.hardState, restored.lastIndex) = (HardState(term: leader.raft.term), leader.raft.lastIndex)
        restored.termRuns = [
            RestoredState.TermRun(first: LogIndex(1), term: Term(1)),
            RestoredState.TermRun(first: LogIndex(2), term: leader.raft.term),
        ]
        restored.configurations = [(LogIndex(1), leader.raft.configuration)]
        cluster.replicas[id] = Replica(
            id: id, settings: settings, restored: restored, registry: Registry(), seed: 1, now: cluster.instant)
        cluster.run(milliseconds: 500)
        return id
    }

    private func filledCluster() -> ReplicaCluster {
        let cluster = ReplicaCluster(servers: 3)
        cluster.electLeader()
        for _ in 0..<1000 { cluster.propose(cluster.put("k", "v")) }
        cluster.run(milliseconds: 1000)
        return cluster
    }

    @Test func aServerThatAppliesItsLogIsShownAsBehindAndAsOld() throws {
        let cluster = self.filledCluster()
        let id = try self.restartFollower(of: cluster)
        func lag() throws -> (entries: UInt64, time: Nanoseconds) {
            let status = try #require(cluster.leader.flatMap { cluster.replicas[$0] }).status(at: cluster.instant)
            let progress = try #require(status.progress.first { $0.id == id.rawValue })
            return (
                status.lastIndex - progress.matchIndex,
                cluster.instant.since(try #require(cluster.replicas[id]).raft.caughtUpAt)
            )
        }
        #expect(try lag().entries > 900)
        #expect(try lag().time == .milliseconds(500))
        cluster.run(milliseconds: 11_000)
        #expect(try lag().entries == 0)
        #expect(try lag().time <= .milliseconds(100))
    }

    @Test(arguments: [true, false])
    func aServerThatAppliesItsLogDoesNotSucceedTheLeader(isHandedOver: Bool) throws {
        let cluster = self.filledCluster()
        let (leader, id) = (try #require(cluster.leader), try self.restartFollower(of: cluster))
        if isHandedOver {
            cluster.step(leader, .transferLeadership(token: cluster.token(), to: nil))
        } else {
            cluster.asleep = [leader]
        }
        cluster.run(milliseconds: 2500)
        #expect(cluster.leader == cluster.ids.first { $0 != leader && $0 != id })
    }

    /// The log begins with a session. Each tick applies one entry, and the rest takes longer than the session's lease.
    @Test func theTimeThatALeaderNeedsForItsLogDoesNotCountForLeases() throws {
        var settings = ReplicaSettings()
        settings.raft.replayBytes = ByteCount(1)
        let cluster = ReplicaCluster(servers: 1, settings: settings)
        let (id, session) = (cluster.ids[0], "11111111-2222-3333-4444-555555555555")
        var (node, creation) = (LogCommand(), LogCommand())
        (node.register.node.name, node.register.node.address) = ("machine", "10.0.0.1")
        (creation.sessionCreate.id, creation.sessionCreate.node) = (session, "machine")
        creation.sessionCreate.ttlNs = 10_000_000_000
        let founded = try #require(cluster.replicas[id]).raft.configuration
        var restored = RestoredState()
        restored.tail = [Entry(term: Term(1), index: LogIndex(1), payload: .configuration(founded))]
        for command in [node, creation] + Array(repeating: cluster.put("k", "v"), count: 2500) {
            var envelope = LogEnvelope()
            (envelope.format, envelope.command) = (1, command)
            let index = LogIndex(UInt64(restored.tail.count + 1))
            restored.tail.append(
                Entry(term: Term(1), index: index, payload: .command(try #require(envelope.wireBytes))))
        }
        (restored.hardState, restored.lastIndex) = (HardState(term: Term(1)), LogIndex(UInt64(restored.tail.count)))
        restored.termRuns = [RestoredState.TermRun(first: LogIndex(1), term: Term(1))]
        restored.configurations = [(LogIndex(1), founded)]
        cluster.replicas[id] = Replica(
            id: id, settings: settings, restored: restored, registry: Registry(), seed: 1, now: cluster.instant)
        cluster.run(milliseconds: 22_000)
        #expect(cluster.leaderRegistry.session(session).value != nil)
        #expect(cluster.leaderRegistry.appliedIndex < restored.lastIndex)
        cluster.run(milliseconds: 18_000)
        #expect(cluster.leaderRegistry.appliedIndex > restored.lastIndex)
        #expect(cluster.leaderRegistry.session(session).value != nil)
        cluster.run(milliseconds: 10_000)
        #expect(cluster.leaderRegistry.session(session).value == nil)
    }
}
