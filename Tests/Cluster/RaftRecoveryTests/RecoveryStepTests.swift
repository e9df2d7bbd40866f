import Certificates
import FaultDisk
import FoundationEssentials
import Protocol
import Raft
import RaftRecovery
import Registry
import Storage
import Succession
import Testing
import Transport
import Units

struct RecoveryStepTests {
    private let credentials: NodeCredentials
    private let voters = (1...3).map { Member(id: NodeID($0), name: "s\($0)", address: "127.0.0.\($0):8300") }
    private var cluster: String { self.credentials.identity.clusterID }

    init() throws {
        let secret = ClusterSecret.generate()
        let identity = try NodeIdentity(clusterID: secret.clusterID, role: .server, name: "s1", nodeID: NodeID(1))
        self.credentials = try CertificateAuthority(secret).issue(identity, key: .generate(), names: .none)
    }

    /// The second entry writes a key, and is not known to be committed.
    private func disk(_ name: String) throws -> FaultDisk {
        let disk = FaultDisk(name: name, seed: 1)
        let log = try LogStorage(directory: "/d/raft", fileSystem: disk)
        _ = try log.recover(snapshot: nil)
        try log.setIdentity(Identity(node: NodeID(1).uuid, cluster: self.cluster))
        #expect(try log.found(Configuration(voters: self.voters)))
        var envelope = LogEnvelope()
        envelope.format = 1
        envelope.command.kvPut.key = .init("kept".utf8)
        let entry = Entry(term: Term(1), index: LogIndex(2), payload: .command(try #require(envelope.wireBytes)))
        try log.commit([PersistBatch(id: 0, truncateFrom: nil, entries: [entry], hardState: nil, commitHint: .zero)])
        return disk
    }

    /// Opens the disk as a start does.
    private func start(_ disk: FaultDisk) throws -> (found: Recovery, generation: Generation?) {
        let log = try LogStorage(directory: "/d/raft", fileSystem: disk)
        let found = try log.recover(snapshots: SnapshotStore(directory: "/d/raft/snapshots", fileSystem: disk))
        try RecoveryStep(in: "/d", fileSystem: disk).finish(log, found)
        #expect(log.quarantinedUntil == nil)
        return (found, try GenerationFiles(in: "/d", fileSystem: disk).read(.log, of: self.cluster))
    }

    @Test(arguments: FaultDisk.Crash.allCases)
    func aCrashAtAnyPointLeavesTheOldStateOrTheNewOne(_ crash: FaultDisk.Crash) throws {
        let disk = try self.disk("recovery-\(crash)")
        var (points, recovered) = (UInt64(0), 0)
        let kept = try disk.observing(
            {
                points += 1
                let copy = disk.crashedCopy(name: "recovery-\(crash)-\(points)", seed: points, crash)
                guard let (found, generation) = try? self.start(copy) else {
                    Issue.record("no start after operation \(points)")
                    return
                }
                if let generation {
                    recovered += 1
                    #expect(found.restored.snapshot?.configuration.voters == [self.voters[0]])
                    #expect(found.restored.lastIndex == generation.index && found.restored.configurations.isEmpty)
                } else {
                    #expect(found.restored.snapshot == nil && found.restored.lastIndex == LogIndex(2))
                }
            },
            during: {
                try RecoveryStep(in: "/d", fileSystem: disk).run(as: self.credentials, inviting: [], now: 5).kept
            })
        #expect(kept == LogIndex(2) && recovered > 0 && recovered < points)
    }

    @Test func theLogFromBeforeStaysAndASecondRunNamesTheSame() throws {
        let disk = try self.disk("recovery-copy")
        let step = RecoveryStep(in: "/d", fileSystem: disk)
        let copies = try (1...3).map { try step.run(as: self.credentials, inviting: [], now: $0).copy }
        #expect(Set(copies) == ["/d/raft.before-recovery-1"])
        let later = disk.crashedCopy(name: "recovery-copy-later", seed: 1, try #require(FaultDisk.Crash.allCases.first))
        let found = try LogStorage(directory: copies[0], fileSystem: later).recover(snapshot: nil)
        #expect(found.restored.lastIndex == LogIndex(2) && found.findings.isEmpty)
    }

    @Test func aRecoveryAfterFurtherEntriesKeepsAnotherCopy() throws {
        let disk = try self.disk("recovery-further")
        let step = RecoveryStep(in: "/d", fileSystem: disk)
        _ = try step.run(as: self.credentials, inviting: [], now: 1)
        do {
            let log = try LogStorage(directory: "/d/raft", fileSystem: disk)
            _ = try log.recover(snapshots: SnapshotStore(directory: "/d/raft/snapshots", fileSystem: disk))
            let entry = Entry(term: log.lastTerm, index: log.lastIndex.next, payload: .noop)
            try log.commit([PersistBatch(id: 0, truncateFrom: nil, entries: [entry], hardState: nil, commitHint: .zero)]
            )
        }
        #expect(try step.run(as: self.credentials, inviting: [], now: 2).copy == "/d/raft.before-recovery-2")
    }

    @Test func aRemovalInTheLogRevokesAtALowFeatureLevelToo() throws {
        let disk = try self.disk("recovery-removal")
        do {
            let log = try LogStorage(directory: "/d/raft", fileSystem: disk)
            _ = try log.recover(snapshot: nil)
            let rest = Configuration(voters: Array(self.voters.prefix(2)))
            let entry = Entry(term: Term(1), index: LogIndex(3), payload: .configuration(rest))
            let batch = PersistBatch(id: 0, truncateFrom: nil, entries: [entry], hardState: nil, commitHint: .zero)
            try log.commit([batch])
        }
        _ = try RecoveryStep(in: "/d", fileSystem: disk).run(as: self.credentials, inviting: [], now: 5)
        let registry: Registry = try #require(try self.start(disk).found.registry)
        let revoked: [Bool] = self.voters.map { registry.isRevoked($0.id) }
        #expect(registry.featureLevel < Registry.revokingRemovalsLevel)
        #expect(revoked == [false, false, true])
    }

    @Test func itKeepsNoLessThanWasShown() throws {
        let disk = try self.disk("recovery-less")
        #expect(throws: StorageError.self) {
            try RecoveryStep(in: "/d", fileSystem: disk).run(
                as: self.credentials, inviting: [], now: 5, keeping: LogIndex(3))
        }
        let (found, generation) = try self.start(disk)
        #expect(generation == nil && found.restored.lastIndex == LogIndex(2))
    }

    @Test func theStateGoesOnInAnotherHistoryAndASecondRecoveryIsLaterWhateverTheClockSays() throws {
        let disk = try self.disk("recovery-twice")
        let step = RecoveryStep(in: "/d", fileSystem: disk)
        _ = try step.run(as: self.credentials, inviting: [NodeID(2)], now: 1000)
        let (found, generation) = try self.start(disk)
        let (registry, first) = (try #require(found.registry), try #require(generation))
        #expect(
            registry.rowCount == 2 && registry.featureLevel == 5 && registry.history(ofCluster: self.cluster) != nil)
        #expect(registry.appliedIndex.rawValue == 2 + RecoveryStep.indexGap)
        #expect(first.invites(NodeID(2)) && !first.invites(NodeID(3)))

        _ = try step.run(as: self.credentials, inviting: [], now: 1)
        let second = try #require(try self.start(disk).generation)
        #expect(second.decision.overrules(first.decision) && second.former == Array(self.voters[1...]))
    }
}
