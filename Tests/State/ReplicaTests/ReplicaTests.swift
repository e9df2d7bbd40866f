import FoundationEssentials
import Protocol
import Raft
import Registry
import Replica
import Testing
import Units

@Suite struct ReplicaTests {
    @Test func aWriteIsAnsweredOnceAQuorumHasItAndStandsOnEveryServer() {
        let cluster = ReplicaCluster(servers: 3)
        cluster.electLeader()
        let result = cluster.propose(cluster.put("a", "1"))
        #expect(result?.ok == true)
        cluster.run(milliseconds: 200)
        for id in cluster.ids {
            #expect(cluster.replicas[id]?.registry.kvEntry(ByteKey("a")).value?.value == Array("1".utf8))
        }
    }

    @Test func aFollowerRefusesAndNamesTheLeader() {
        let cluster = ReplicaCluster(servers: 3)
        cluster.electLeader()
        let follower = cluster.ids.first { $0 != cluster.leader }
        #expect(cluster.propose(cluster.put("a", "1"), at: follower) == nil)
        #expect(cluster.refusals.values.first?.reason == .notLeader(cluster.leader))
        #expect(cluster.refusals.values.first?.mayApply == false)
    }

    @Test func aRetriedWriteIsAppliedOnceAndGetsTheFirstResult() {
        let cluster = ReplicaCluster(servers: 3)
        cluster.electLeader()
        var command = cluster.put("a", "1")
        command.kvPut.mode = .putCas
        let first = cluster.propose(command, client: 7, sequence: 1, lowest: 1)
        let second = cluster.propose(command, client: 7, sequence: 1, lowest: 1)
        #expect(first?.ok == true)
        #expect(second?.ok == true)
        #expect(second?.index == first?.index)
        let fresh = cluster.propose(command, client: 7, sequence: 2, lowest: 2)
        #expect(fresh?.ok == false)
    }

    @Test func aCommandThatNoMessageBetweenServersCouldCarryIsRefused() {
        let cluster = ReplicaCluster(servers: 3)
        cluster.electLeader()
        // Every message between servers must fit into one frame of 16 MiB.
        #expect(cluster.propose(cluster.put("large", String(repeating: "x", count: 16 << 20))) == nil)
        guard case .invalid(let text)? = cluster.refusals.values.first?.reason else {
            Issue.record("not refused: \(cluster.refusals)")
            return
        }
        #expect(text.contains("bytes") && cluster.refusals.values.first?.mayApply == false)
        #expect(cluster.propose(cluster.put("small", "1"))?.ok == true)
    }

    @Test func aLeaderThatWasCutOffTellsItsCallersThatTheirWritesMayStillApply() {
        let cluster = ReplicaCluster(servers: 3)
        cluster.electLeader()
        guard let old = cluster.leader else {
            Issue.record("no leader")
            return
        }
        cluster.cut = [old]
        #expect(cluster.propose(cluster.put("lost", "1"), at: old) == nil)
        cluster.run(milliseconds: 5000)
        #expect(cluster.refusals.values.contains { $0.reason == .lostLeadership && $0.mayApply })
        #expect(cluster.leader != nil && cluster.leader != old)
        cluster.cut = []
        cluster.run(milliseconds: 500)
        #expect(cluster.replicas[old]?.registry.kvEntry(ByteKey("lost")).value == nil)
    }

    @Test func noServerAnswersBeforeItKnowsWhatIsCommitted() {
        let cluster = ReplicaCluster(servers: 3)
        #expect(cluster.ids.allSatisfy { cluster.replicas[$0]?.isReady == false })
        cluster.electLeader()
        cluster.run(milliseconds: 300)
        #expect(cluster.ids.allSatisfy { cluster.replicas[$0]?.isReady == true })
    }

    /// A leader that a follower has heard from may not have told it yet which entries are committed. Until then, the
    /// follower must not show the state of its old snapshot.
    @Test func aRestartedServerShowsNothingOlderThanWhatItHadShown() throws {
        var settings = ReplicaSettings()
        settings.snapshotThreshold = 5
        let cluster = ReplicaCluster(servers: 3, settings: settings)
        cluster.electLeader()
        for number in 1...12 { cluster.propose(cluster.put("a", "\(number)")) }
        cluster.run(milliseconds: 300)
        guard let follower = cluster.ids.first(where: { $0 != cluster.leader }) else { return }
        let shown = cluster.replicas[follower]?.registry.appliedIndex ?? .zero
        try cluster.restartFromSnapshot(follower)
        #expect(cluster.replicas[follower].map { $0.registry.appliedIndex < shown } == true)
        for _ in 0..<2000 where cluster.replicas[follower]?.isReady == false {
            cluster.now += 10
            for id in cluster.ids { cluster.step(id, .tick) }
            for _ in 0..<3 where cluster.replicas[follower]?.isReady == false { cluster.settleOnce() }
        }
        #expect(cluster.replicas[follower]?.isReady == true)
        #expect(cluster.replicas[follower].map { $0.registry.appliedIndex >= shown } == true)
    }

    @Test func aServerThatComesBackWithoutItsMajorityShowsNothing() throws {
        var settings = ReplicaSettings()
        settings.snapshotThreshold = 5
        let cluster = ReplicaCluster(servers: 3, settings: settings)
        cluster.electLeader()
        for number in 1...12 { cluster.propose(cluster.put("a", "\(number)")) }
        cluster.run(milliseconds: 300)
        guard let last = cluster.ids.first else { return }
        cluster.cut = Set(cluster.ids.dropFirst())
        cluster.run(milliseconds: 3000)
        // A server that was never restarted continues to show its state.
        #expect(cluster.replicas[last]?.isReady == true && cluster.leader == nil)
        try cluster.restartFromSnapshot(last)
        cluster.run(milliseconds: 3000)
        #expect(cluster.replicas[last]?.isReady == false)
        cluster.cut = []
        cluster.run(milliseconds: 3000)
        #expect(cluster.ids.allSatisfy { cluster.replicas[$0]?.isReady == true })
    }

    @Test func aReadOnAFollowerSeesEveryWriteAcknowledgedBefore() {
        let cluster = ReplicaCluster(servers: 3)
        cluster.electLeader()
        cluster.propose(cluster.put("a", "1"))
        guard let follower = cluster.ids.first(where: { $0 != cluster.leader }) else { return }
        let token = cluster.token()
        cluster.step(follower, .read(token: token))
        cluster.settle()
        cluster.run(milliseconds: 20)
        #expect(cluster.readable.contains(token))
        #expect(cluster.replicas[follower]?.registry.kvEntry(ByteKey("a")).value != nil)
    }

    @Test func everyServerRegistersItselfInTheCatalogAndDisappearsWhenRemoved() {
        let cluster = ReplicaCluster(servers: 3)
        cluster.electLeader()
        cluster.run(milliseconds: 1000)
        #expect(cluster.leaderRegistry.instances(ofService: "consul").value.count == 3)
        #expect(
            cluster.leaderRegistry.checks(inState: .passing).value.map(\.id) == [
                "serfHealth", "serfHealth", "serfHealth",
            ])
        guard let leader = cluster.leader, let gone = cluster.ids.first(where: { $0 != leader }) else { return }
        cluster.step(leader, .changeMembership(token: cluster.token(), MembershipChange(remove: [gone])))
        cluster.run(milliseconds: 2000)
        #expect(cluster.leaderRegistry.allNodes().value.count == 2)
    }

    /// If two writers corrected each other, they would wake every watcher of the nodes again and again.
    @Test func whatAServersAgentSaysOfItsNodeIsLeftAsItIs() throws {
        let cluster = ReplicaCluster(servers: 3)
        cluster.electLeader()
        cluster.run(milliseconds: 2000)
        let leader = try #require(cluster.leader)
        var node = try #require(cluster.replicas[leader]?.registry.node(named: "server-2").value).message
        node.meta["consul-version"] = "1.22.1"
        node.taggedAddresses["lan"] = "10.9.9.9"
        var command = LogCommand()
        command.register.node = node
        #expect(cluster.propose(command) != nil)
        let written = try #require(cluster.replicas[leader]?.registry.node(named: "server-2").value)
        #expect(written.meta["consul-version"] == "1.22.1")
        cluster.run(milliseconds: 130_000)
        #expect(cluster.replicas[leader]?.registry.node(named: "server-2").value == written)
    }

    /// When a cluster begins, the leader and the server's agent both write the node.
    @Test func whatAServersAgentSaysStandsWhenTheLeaderRegistersTheNodeRightAfterIt() throws {
        let cluster = ReplicaCluster(servers: 3)
        cluster.electLeader()
        cluster.run(milliseconds: 59_000)
        let leader = try #require(cluster.leader)
        var removal = LogCommand()
        removal.deregister.node = "server-2"
        var envelope = LogEnvelope()
        envelope.command.register.node = try #require(cluster.leaderRegistry.node(named: "server-2").value).message
        envelope.command.register.node.meta["a"] = "b"
        // The leader checks the nodes once a minute. In this loop, every check finds the node missing while its agent's
        // registration is already sent.
        for _ in 0..<200 {
            cluster.propose(removal)
            cluster.step(leader, .propose(token: cluster.token(), envelope: envelope))
            cluster.run(milliseconds: 10)
            #expect(cluster.leaderRegistry.node(named: "server-2").value?.meta["a"] == "b")
        }
    }

    @Test func aServerThatIsSilentTurnsCriticalAndPassesAgainWhenItIsBack() {
        let cluster = ReplicaCluster(servers: 3)
        cluster.electLeader()
        cluster.run(milliseconds: 1000)
        guard let leader = cluster.leader, let silent = cluster.ids.first(where: { $0 != leader }) else { return }
        cluster.cut = [silent]
        cluster.run(milliseconds: 8000)
        #expect(cluster.leaderRegistry.checks(inState: .critical).value.isEmpty)
        cluster.run(milliseconds: 6000)
        #expect(cluster.leaderRegistry.checks(inState: .critical).value.count == 1)
        cluster.cut = []
        cluster.run(milliseconds: 3000)
        #expect(cluster.leaderRegistry.checks(inState: .critical).value.isEmpty)
    }

    @Test func aNewLeaderDoesNotTakeADeadServerForAlive() {
        let cluster = ReplicaCluster(servers: 3)
        cluster.electLeader()
        cluster.run(milliseconds: 1000)
        guard let leader = cluster.leader, let dead = cluster.ids.first(where: { $0 != leader }),
            let next = cluster.ids.first(where: { $0 != leader && $0 != dead })
        else { return }
        cluster.cut = [dead]
        cluster.run(milliseconds: 14_000)
        #expect(cluster.leaderRegistry.checks(inState: .critical).value.count == 1)
        cluster.step(leader, .transferLeadership(token: cluster.token(), to: next))
        for _ in 0..<300 {
            cluster.run(milliseconds: 10)
            guard let registry = cluster.replicas[next]?.registry else { return }
            #expect(registry.checks(inState: .critical).value.count == 1)
        }
        #expect(cluster.leader == next)
    }

    @Test func aNodeThatIsSilentGivesItsNameToOneThatAsksForIt() {
        let cluster = ReplicaCluster(servers: 1)
        cluster.electLeader()
        guard let leader = cluster.leader else { return }
        func register(_ node: UInt64, proved: UInt64? = nil) -> Bool {
            var command = LogCommand()
            command.register.node.name = "agent-1"
            command.register.node.id = NodeID(node).uuid
            command.register.node.address = "10.0.0.1"
            if case .failure = cluster.propose(command, from: proved ?? node)?.kind { return false }
            return true
        }
        #expect(register(7))
        // The node reports every second, so another node that wants its name is refused, however long it tries.
        for _ in 0..<15 {
            cluster.step(leader, .leasesHeld(names: ["agent-1"]))
            cluster.run(milliseconds: 1000)
            #expect(!register(8))
        }
        cluster.run(milliseconds: 3500)
        // A request that only names the other node proves nothing.
        #expect(!register(8, proved: 9))
        cluster.run(milliseconds: 600)
        #expect(cluster.leaderRegistry.checks(onNode: "agent-1").value.map(\.status) == [.passing])
        #expect(!register(8))
        cluster.run(milliseconds: 600)
        #expect(register(8))
        #expect(cluster.leaderRegistry.node(named: "agent-1").value?.id == NodeID(8).uuid)
    }

    @Test func aNodeThatWasRegisteredByHandGetsNoHealthCheckFromAnAgentOfItsName() throws {
        let cluster = ReplicaCluster(servers: 1)
        cluster.electLeader()
        var command = LogCommand()
        (command.register.node.name, command.register.node.address) = ("shop", "192.0.2.8")
        cluster.propose(command)
        cluster.step(try #require(cluster.leader), .leasesHeld(names: ["shop"]))
        cluster.run(milliseconds: 12_000)
        #expect(cluster.leaderRegistry.node(named: "shop").value != nil)
        #expect(cluster.leaderRegistry.checks(onNode: "shop").value.isEmpty)
    }

    @Test(arguments: [false, true]) func aNodeFromConsulGetsNoCheckFromALease(isImported: Bool) throws {
        let cluster = ReplicaCluster(servers: 3)
        cluster.electLeader()
        cluster.run(milliseconds: 1000)
        if isImported {
            var (level, copy) = (LogCommand(), LogCommand())
            level.setFeatureLevel.level = Registry.copiesLevel
            copy.copy.indexFloor = 1_000_000
            cluster.propose(level)
            cluster.propose(copy)
            try #require(cluster.leaderRegistry.indexOffset > 0)
        }
        let ids: [String: String] = [
            "consul": "11111111-2222-3333-4444-555555555555", "unmarked": "21111111-2222-3333-4444-555555555555",
            "moved": NodeID(71).uuid,
        ]
        let names: [String] = ids.keys.sorted()
        for name in names {
            var command = LogCommand()
            command.register.node.name = name
            command.register.node.id = ids[name] ?? ""
            command.register.node.address = "10.0.0.1"
            if name != "unmarked" { command.register.node.meta = [Registry.markOfAgents: ""] }
            cluster.propose(command)
            try #require(cluster.leaderRegistry.node(named: name).value != nil)
        }
        cluster.step(try #require(cluster.leader), .leasesHeld(names: names))
        cluster.run(milliseconds: 2000)
        let unchecked: [String] = names.filter { cluster.leaderRegistry.check("serfHealth", onNode: $0) == nil }
        #expect(unchecked == (isImported ? ["consul"] : []))
    }

    @Test func anAgentsNodeGetsItsHealthCheckFromItsLease() {
        let cluster = ReplicaCluster(servers: 1)
        cluster.electLeader()
        var command = LogCommand()
        (command.register.node.name, command.register.node.id) = ("agent-1", NodeID(7).uuid)
        command.register.node.address = "10.0.0.1"
        cluster.propose(command)
        guard let leader = cluster.leader else { return }
        cluster.step(leader, .leasesHeld(names: ["agent-1"]))
        cluster.run(milliseconds: 600)
        #expect(cluster.leaderRegistry.checks(onNode: "agent-1").value.map(\.status) == [.passing])
        cluster.run(milliseconds: 11_000)
        #expect(cluster.leaderRegistry.checks(onNode: "agent-1").value.map(\.status) == [.critical])
        cluster.step(leader, .leasesHeld(names: ["agent-1"]))
        cluster.run(milliseconds: 600)
        #expect(cluster.leaderRegistry.checks(onNode: "agent-1").value.map(\.status) == [.passing])
    }

    @Test func aNewIncarnationOfAServerTakesThePlaceOfTheOldInOneChange() {
        let cluster = ReplicaCluster(servers: 3)
        cluster.electLeader()
        cluster.run(milliseconds: 500)
        guard let leader = cluster.leader, let old = cluster.ids.first(where: { $0 != leader }),
            let name = cluster.replicas[leader]?.raft.configuration.member(old)?.name
        else { return }
        cluster.cut = [old]
        cluster.run(milliseconds: 3000)
        let new = NodeID(random: 99 << 32)
        cluster.start(new, founded: nil)
        let member = Member(id: new, name: name, address: "127.0.0.9:8300")
        let token = cluster.token()
        cluster.step(leader, .join(token: token, member))
        cluster.run(milliseconds: 3000)
        #expect(cluster.administered[token] == .some(nil))
        let voters = cluster.replicas[leader]?.raft.configuration.voters.map(\.id) ?? []
        #expect(voters.contains(new))
        #expect(!voters.contains(old))
        #expect(voters.count == 3)
    }

    @Test func theLeaderMayBeLostAsSoonAsItShowsThreeVoters() throws {
        let cluster = ReplicaCluster(servers: 2)
        cluster.electLeader()
        let (leader, new) = (try #require(cluster.leader), NodeID(random: 99 << 32))
        cluster.start(new, founded: nil)
        cluster.step(leader, .join(token: cluster.token(), Member(id: new, name: "third", address: "127.0.0.9:8300")))
        func shown() -> Int? { cluster.replicas[leader]?.status(at: cluster.instant).configuration.voters.count }
        for _ in 0..<1000 where shown() != 3 {
            cluster.now += 10
            for id in cluster.ids { cluster.step(id, .tick) }
            cluster.settleOnce()
        }
        #expect(shown() == 3)
        cluster.cut = [leader]
        cluster.electLeader()
        #expect(cluster.leader != nil)
    }

    @Test func aSecondServerWithALivingServersNameIsRefused() {
        let cluster = ReplicaCluster(servers: 3)
        cluster.electLeader()
        cluster.run(milliseconds: 500)
        guard let leader = cluster.leader, let other = cluster.ids.first(where: { $0 != leader }),
            let name = cluster.replicas[leader]?.raft.configuration.member(other)?.name
        else { return }
        let token = cluster.token()
        cluster.step(
            leader, .join(token: token, Member(id: NodeID(random: 5 << 40), name: name, address: "127.0.0.9:1")))
        guard case .some(.some(.invalid(let text))) = cluster.administered[token] else {
            Issue.record("not refused: \(String(describing: cluster.administered[token]))")
            return
        }
        #expect(text.contains("is alive at"))
    }

    @Test func aSnapshotIsMadeAtTheThreshold() {
        var settings = ReplicaSettings()
        settings.snapshotThreshold = 50
        settings.trailingLogs = 10
        let cluster = ReplicaCluster(servers: 1, settings: settings)
        cluster.electLeader()
        for number in 0..<120 { cluster.propose(cluster.put("k\(number)", "v")) }
        #expect(cluster.snapshots.count >= 2)
        #expect(cluster.replicas[cluster.ids[0]]?.raft.firstIndex ?? .zero > LogIndex(30))
    }

    @Test func theLogIsBoundedInBytes() throws {
        var settings = ReplicaSettings()
        (settings.snapshotThresholdBytes, settings.trailingLogs) = (.mebibytes(4), 400)
        let cluster = ReplicaCluster(servers: 1, settings: settings)
        cluster.electLeader()
        for _ in 0..<20 { cluster.propose(cluster.put("k", String(repeating: "x", count: 1 << 20))) }
        let replica = try #require(cluster.replicas[cluster.ids[0]])
        #expect(cluster.snapshots.count == 5)
        #expect(replica.snapshotIndex.next.distance(from: replica.raft.firstIndex) == 3)
    }

    @Test func aSnapshotThatCouldNotBeWrittenIsNotTriedAgainWithEachEntry() {
        var settings = ReplicaSettings()
        settings.snapshotThreshold = 160
        let cluster = ReplicaCluster(servers: 1, settings: settings)
        cluster.snapshotsFail = true
        cluster.electLeader()
        for number in 0..<240 { cluster.propose(cluster.put("k\(number)", "v")) }
        #expect((2...10).contains(cluster.failedSnapshots))
        cluster.snapshotsFail = false
        for number in 0..<20 { cluster.propose(cluster.put("k\(number)", "w")) }
        #expect(cluster.snapshots.count == 1)
    }

    @Test func serversCompareTheirStateThroughTheLogAndOneThatDiffersStops() throws {
        let cluster = ReplicaCluster(servers: 3)
        cluster.electLeader()
        cluster.run(milliseconds: 500)
        guard let odd = cluster.ids.first(where: { $0 != cluster.leader }) else { return }
        cluster.propose(cluster.put("once", "written"))
        // One server gets a state that differs from the cluster's, as if a bit had flipped in memory.
        for number in 0..<1500 {
            if number == 700 { cluster.flip(odd) }
            cluster.propose(cluster.put("k\(number % 50)", "\(number)"))
        }
        let (index, hash) = try #require(cluster.leaderRegistry.latestRememberedHash)
        var command = LogCommand()
        (command.stateHash.atIndex, command.stateHash.hash) = (index.rawValue, .init(hash))
        #expect(cluster.halts.isEmpty)
        cluster.propose(command)
        cluster.run(milliseconds: 1000)
        #expect(cluster.halts.count == 1)
    }
}

extension ReplicaCluster {
    /// Changes a server's state without a log entry.
    func flip(_ id: NodeID) {
        guard var replica = self.replicas[id] else { return }
        var rows: [Row] = []
        replica.registry.forEachRow { row in
            guard case .kv(var entry) = row, entry.key == ByteKey("once") else {
                rows.append(row)
                return
            }
            entry.flags ^= 1
            rows.append(.kv(entry))
        }
        do {
            replica.registry = try Registry(rows: rows)
        } catch {
            Issue.record("the rows don't load: \(error)")
        }
        self.replicas[id] = replica
    }
}
