import FoundationEssentials
import Protocol
import Raft
import Registry
import Replica
import Testing
import Units

/// The backup has the passing agents `a` and `b`, and has arrived in the log.
@Suite struct RestoreHoldTests {
    private let cluster = ReplicaCluster(servers: 3)

    init() {
        self.cluster.electLeader()
        for name in ["a", "b"] {
            self.send {
                ($0.register.node.name, $0.register.node.address) = (name, "10.0.0.1")
                $0.register.checks = [Replica.healthCheck(of: name, alive: true)]
            }
        }
        let backup = self.cluster.leaderRegistry
        let bytes = backup.encodedRows(.restorable)
        self.send {
            $0.restoreBegin.id = 1
            $0.restoreBegin.totalBytes = UInt64(bytes.count)
            $0.restoreBegin.sha256 = .init(backup.hashes.restorable)
        }
        self.send {
            $0.restoreChunk.id = 1
            $0.restoreChunk.data = .init(bytes)
        }
    }

    @discardableResult
    private func send(_ fill: (inout LogCommand) -> Void) -> Bool {
        var command = LogCommand()
        fill(&command)
        return self.cluster.propose(command)?.ok == true
    }

    private func write(_ key: String) -> Bool { self.cluster.propose(self.cluster.put(key, "v"))?.ok == true }

    private func hold() { self.send { $0.restoreChunk.id = 1 } }

    private func changeLeader() {
        self.cluster.cut = Set([self.cluster.leader].compactMap { $0 })
        self.cluster.electLeader()
        self.cluster.cut = []
        self.cluster.run(milliseconds: 1000)
    }

    private func status(of node: String) -> CheckStatus? {
        self.cluster.leaderRegistry.check("serfHealth", onNode: node)?.status
    }

    /// Tries each sequence of four events between the saving and the commit.
    @Test(arguments: 0..<256)
    func aRestoreSucceedsOnlyIfTheSavedStateHasEachAcknowledgedWrite(events: Int) {
        self.hold()
        let savedAt = self.cluster.leaderRegistry.appliedIndex.rawValue
        var (hasWritten, isDisturbed) = (false, false)
        for step in 0..<4 {
            let event = events >> (2 * step) & 3
            switch event {
            case 0: if self.write("\(step)") { hasWritten = true }
            case 1: self.hold()
            case 2: self.cluster.run(milliseconds: 6000)
            default: self.changeLeader()
            }
            if event >= 2 { isDisturbed = true }
        }
        let isRestored = self.send {
            $0.restoreCommit.id = 1
            $0.restoreCommit.savedAt = savedAt
        }
        #expect(!(isRestored && hasWritten) && (isRestored || isDisturbed))
        if !isRestored { self.cluster.run(milliseconds: 5000) }
        #expect(self.write("after"))
    }

    @Test(arguments: [false, true])
    func agentsFailOnlyWhenOneHasReachedTheNewServers(leaderChanges: Bool) throws {
        self.send {
            $0.restoreCommit.id = 1
            $0.restoreCommit.awaitsAgents = true
        }
        if leaderChanges { self.changeLeader() }
        self.cluster.step(try #require(self.cluster.leader), .leasesHeld(names: ["a", "b"], areHeard: false))
        self.cluster.run(milliseconds: 60_000)
        for second in 0..<32 {
            if second == 19 { #expect(self.status(of: "b") == .passing) }
            self.cluster.step(try #require(self.cluster.leader), .leasesHeld(names: ["a"]))
            self.cluster.run(milliseconds: 1000)
        }
        #expect(self.status(of: "a") == .passing && self.status(of: "b") == .critical)
    }

    @Test func agentsThatNeverReturnFailAfterAQuarterOfAnHour() {
        self.send {
            $0.restoreCommit.id = 1
            $0.restoreCommit.awaitsAgents = true
        }
        self.cluster.run(milliseconds: 890_000)
        #expect(self.status(of: "a") == .passing)
        self.cluster.run(milliseconds: 25_000)
        #expect(self.status(of: "a") == .critical)
    }
}
