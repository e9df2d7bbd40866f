import Admission
import Certificates
import ClusterAPI
import Diagnosis
import Logging
import NodeParts
import Protocol
import Raft
import RaftRecovery
import Registry
import Storage
import Synchronization
import Transport
import Units

extension Server: MemberPorts {
    public var formerServers: FormerServers { self.loop.published.withLock { $0.formerServers } }
    public var expectedVoters: Int { self.settings.expect }
    public var conflict: LogConflict? { self.loop.published.withLock { $0.conflict } }

    public func statusHere() async -> PeerRaftStatus {
        var status: PeerRaftStatus = await withCheckedContinuation { continuation in
            let taken = self.loop.ask(.status { continuation.resume(returning: $0) })
            if !taken { continuation.resume(returning: PeerRaftStatus()) }
        }
        if status.leader == self.nodeID.rawValue {
            status.stability = self.observations.stability.withLock { $0.message }
        }
        if status.leader == 0 { status.progress = self.contacts(status) }
        return status
    }

    public func send(_ request: PeerRequest, to address: String, timeout: Nanoseconds) async -> PeerResponse? {
        try? await self.pool.call(request, to: address, timeout: timeout)
    }

    public func hasRevoked(_ server: NodeID) -> Bool {
        self.loop.published.withLock {
            $0.isRevoked(server) || !$0.isReady && self.formerMembersAtStart.contains(server)
        }
    }

    public func pardon(_ leader: NodeID?) { self.loop.published.withLock { $0.pardoned = leader } }

    public func survey(of addresses: [String]) async -> Survey { await Survey(of: addresses, through: self.pool) }

    public func agents(greetedAfter checked: UInt64) -> (bindings: [NodeBinding], count: UInt64)? {
        guard let listener = self.life.withLock({ $0.listener }), case let count = listener.greetingCount,
            count != checked
        else { return nil }
        let bindings: [NodeBinding] = listener.peers(greetedAfter: checked).compactMap { peer in
            let node: NodeIdentity = peer.remote.identity
            guard node.role == .agent, let key = peer.nodeKey else { return nil }
            return NodeBinding(id: node.nodeID, name: node.name, key: key)
        }
        return (bindings, count)
    }

    public func stop(_ reason: String) {
        self.halt("this server's state differs from that of others")
        self.settings.fatal("this server stops: \(reason)")
    }

    public func rejoin(losing entries: ClosedRange<LogIndex>?) async throws {
        if self.life.withLock({ $0.lastStep != nil }) { return }
        if let failure = await self.secureFiles() { throw ClusterError.refused(.failed, failure) }
        if let entries {
            try await self.writeList(of: entries)
            self.logger.warning("acknowledged writes are lost", metadata: ["list": "\(self.lostWritesPath)"])
            self.halt("this server has committed entries that the leader lacks")
        }
        self.rejoin()
    }

    var lostWritesPath: String { "\(self.settings.dataDirectory)/\(ServerStatus.lostWritesFile)" }

    private func rows(from first: LogIndex, before end: LogIndex) async throws -> [String] {
        try await self.logSummary(from: first, count: LogSummary.entriesMax, isDetailed: true).entries.filter {
            $0.index < end
        }
        .map { "\($0.index) \(String($0.text.prefix(300)).debugDescription)\n" }
    }

    private func writeList(of entries: ClosedRange<LogIndex>) async throws {
        let (first, last): (LogIndex, LogIndex) = (entries.lowerBound, entries.upperBound)
        let later: [String] = try await self.rows(from: first, before: LogIndex(.max))
        // The leader has contradicted one entry. The pasts may part before it.
        let start = LogIndex(max(first.rawValue, UInt64(LogSummary.entriesMax) + 1) - UInt64(LogSummary.entriesMax))
        let earlier: [String] = try await self.rows(from: start, before: first)
        let text: String = """
            The cluster has lost at least the entries \(first) to \(last) of the log in raft.left-\(self.nodeID). Later ones may \
            have been acknowledged, too. These are the first \(later.count):
            \(later.joined())
            These came before them, the newest first. They are lost down to the first that the cluster still has:
            \(earlier.reversed().joined())

            """
        try await self.files.run { [path = self.lostWritesPath] in
            let files = PosixFileSystem()
            try files.write(path, at: try files.size(path) ?? 0, Array(text.utf8))
            try files.sync(path)
        }
    }
}
