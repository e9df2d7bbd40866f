import Admission
import Certificates
import ClusterAPI
import Logging
import NIOPosix
import NodeParts
import Protocol
import Raft
import Registry
import Replica
import Storage
import Synchronization
import Transport
import Units

// The agent around this server shows these facts to operators.
extension Server {
    public func tuneSnapshots(threshold: Int, trailingLogs: Int) {
        self.loop.tune(.tuneSnapshots(threshold: threshold, trailingLogs: trailingLogs))
    }

    public var isInCatalog: Bool {
        guard let registry = self.currentView?.registry else { return true }
        return registry.node(named: self.identity.nodeName).value?.id == self.identity.nodeUUID
    }

    /// This server's own status.
    public func localRaftStatus() async -> PeerRaftStatus { await self.statusHere() }

    /// The number of transactions that the log's storage has written since the start.
    public var storageCommits: UInt64 { self.storageLoop.commits.load(ordering: .relaxed) }

    /// The durations of these transactions.
    public var storageTimes: TimeSamples.Summary { self.storageLoop.syncTimes.summary }

    /// On the leader: the times since each other voter's last answer, measured once a second.
    public var followerContactTimes: TimeSamples.Summary { self.observations.contactTimes.summary }

    /// The number of elections since the start in which this server was a candidate, and of those that it won.
    public var elections: (stoodFor: UInt64, won: UInt64) {
        (self.loop.campaigns.load(ordering: .relaxed), self.loop.victories.load(ordering: .relaxed))
    }

    /// The size of the files in the data directory in bytes: the log, its journal and the newest snapshots.
    public func storedBytes(onlyLog: Bool = false) async -> UInt64 {
        let directory = self.settings.dataDirectory
        let log = ServerFiles.logDirectory(directory)
        // This does not use the thread of the snapshots, because it may be writing one.
        return await
            (try? NIOThreadPool.singleton.runIfActive {
                let files = PosixFileSystem()
                var sum: UInt64 = 0
                for folder in (onlyLog ? [] : [directory]) + [log, "\(log)/snapshots"] {
                    for name in (try? files.list(folder)) ?? [] {
                        sum += ((try? files.size("\(folder)/\(name)")) ?? nil) ?? 0
                    }
                }
                return sum
            }) ?? 0
    }

    /// The time since the last contact with a leader. Zero on the leader.
    public var lastLeaderContact: Nanoseconds {
        let now = SystemClock.now()
        return self.loop.published.withLock { $0.isLeader ? .zero : now.since($0.lastLeaderContact) }
    }

    /// The seconds until this node's certificate expires. Negative after that.
    public var certificateExpiry: Int64 {
        self.security.credentials.expiry.rawValue - UnixSeconds.now().rawValue
    }

    public var certificateTimes: (notBefore: UnixSeconds, notAfter: UnixSeconds)? {
        (self.security.credentials.notBefore, self.security.credentials.expiry)
    }

    /// The hash of the replicated state in hexadecimal, with its applied index. Servers that have applied the same
    /// entries have equal hashes.
    public var stateHash: String {
        let registry = self.registry
        let digits = registry.combinedHash.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
        return "\(registry.appliedIndex):\(digits)"
    }

    /// This server's vote and its term, when its state was last published.
    public var vote: (term: Term, candidate: NodeID?) { self.loop.published.withLock { ($0.term, $0.vote) } }

    /// Removes a failed node until it returns: from the configuration if it is a server, and from the catalog. A node that
    /// is alive is not removed. Returns false if there is no such node.
    public func forget(_ name: String) async throws(ClusterError) -> Bool {
        let registry = try await self.view(.default, timeout: .seconds(10)).registry
        let member = self.loop.published.withLock { published in
            published.configuration.allMembers.first { $0.name == name }
        }
        guard registry.node(named: name).value != nil || member != nil else { return false }
        let health = registry.checks(onNode: name).value.first { $0.id == Registry.agentCheckID }
        if health?.status == .passing { return true }
        if let member {
            var request = PeerRaftAdmin()
            request.kind = .remove
            request.nodeID = member.id.rawValue
            try await self.raftAdmin(request, allowsReturn: true)
        }
        var command = LogCommand()
        command.deregister.node = name
        _ = try await self.propose(command, identity: "operator", timeout: .seconds(10))
        return true
    }
}
