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

// Operators' requests about the cluster: its status, membership changes, and leadership transfers.
extension Server {
    public func raftStatus() async throws(ClusterError) -> PeerRaftStatus {
        if let leader = self.leader, !leader.isSelf {
            var request = PeerRequest()
            request.raftAdmin.kind = .list
            let response = await self.pool.ask(request, of: leader.member.address, timeout: .seconds(2))
            if case .raftStatus(let status) = response?.kind { return status }
        }
        return await self.statusHere()
    }

    func statusHere() async -> PeerRaftStatus {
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

    private static let changeInProgress = "another membership change is in progress: try again"

    public func raftAdmin(_ request: PeerRaftAdmin) async throws(ClusterError) {
        // A leader of an older version removes without this check.
        if request.kind == .remove, self.leader?.isSelf == false, let member = self.member(namedIn: request),
            let obstacle = await self.quorumLoss(without: member.id)
        {
            throw .refused(.failed, obstacle)
        }
        var attempts = Attempts(now: SystemClock.now(), timeout: .seconds(15))
        let isLeaving = request.kind == .remove && request.nodeID == self.nodeID.rawValue
        while true {
            if let leader = self.leader {
                let response =
                    leader.isSelf
                    ? await self.administer(request) : await self.askLeader(request, at: leader.member.address)
                if let response, response.error.isEmpty { return }
                // The change in progress may be this very one, which a new leader has inherited.
                let mustWait = isLeaving && response?.error == Self.changeInProgress
                if let response, response.errorCode >= 400, !mustWait {
                    throw RefusalWire.refusal(response)
                }
            }
            if isLeaving, await self.isGrantedByAnotherVoter(request) { return }
            try await attempts.pause(at: SystemClock.now())
        }
    }

    /// A server that is out of the configuration hears of no new leader, so it asks all that it knows.
    private func isGrantedByAnotherVoter(_ admin: PeerRaftAdmin) async -> Bool {
        var request = PeerRequest()
        request.raftAdmin = admin
        for voter in self.currentConfiguration.voters where voter.id != self.nodeID {
            let response = await self.pool.ask(request, of: voter.address, timeout: .seconds(2))
            if response?.error.isEmpty == true { return true }
        }
        return false
    }

    private func askLeader(_ admin: PeerRaftAdmin, at address: String) async -> PeerResponse? {
        var request = PeerRequest()
        request.raftAdmin = admin
        return try? await self.pool.call(request, to: address, timeout: .seconds(10))
    }

    /// Must be called on the leader. Other servers answer that they are not the leader.
    func administer(_ admin: PeerRaftAdmin) async -> PeerResponse {
        switch admin.kind {
        case .list:
            var response = PeerResponse()
            response.raftStatus = await self.statusHere()
            return response
        case .remove: return await self.remove(admin, by: "operator")
        case .transfer:
            let to = admin.nodeID == 0 ? nil : NodeID(admin.nodeID)
            return self.response(to: await self.administerHere(.transfer(to: to), timeout: .seconds(5)))
        case .promote:
            let change = MembershipChange(promote: [NodeID(admin.nodeID)])
            return self.response(to: await self.administerHere(.change(change), timeout: .seconds(10)))
        case .add:
            let member = Member(id: NodeID(admin.nodeID), name: admin.name, address: admin.address)
            return self.response(to: await self.administerHere(.join(member), timeout: .seconds(10)))
        case .snapshot:
            _ = self.loop.ask(.input(.snapshotNow))
            return Self.acknowledged
        case .raiseFeatureLevel: return await self.raiseFeatureLevel(within: .seconds(5))
        case .UNRECOGNIZED: return .failure(.invalid, "unknown request")
        }
    }

    /// A server that leaves asks again if the leader changes meanwhile, and may be out of the configuration by then. It must
    /// hear that it has left: with its old log, it would never ask to join again.
    public func administer(_ admin: PeerRaftAdmin, askedBy id: NodeID, named name: String) async -> PeerResponse {
        guard admin.kind == .remove, admin.nodeID == id.rawValue, !self.currentConfiguration.contains(id) else {
            return await self.administer(admin)
        }
        // The commit of this entry also proves that of the configuration before it.
        guard self.isLeader, await self.revoke(Member(id: id, name: name, address: ""), by: "operator") else {
            return RefusalWire.response(to: .notLeader(nil), mayApply: false)
        }
        return Self.acknowledged
    }

    private func member(namedIn admin: PeerRaftAdmin) -> Member? {
        self.currentConfiguration.allMembers.first {
            admin.nodeID != 0 ? $0.id.rawValue == admin.nodeID : $0.address == admin.address
        }
    }

    /// Why no quorum would be left. Raft itself refuses to remove the last voter.
    func quorumLoss(without id: NodeID) async -> String? {
        guard self.currentConfiguration.voters.count > 1 else { return nil }
        return await self.obstacle(toRemoving: [id])
    }

    /// Each command and job removes servers through this function. It refuses if no quorum would be left.
    /// - Parameter identity: the user who requested it, for the log.
    func remove(_ admin: PeerRaftAdmin, by identity: String) async -> PeerResponse {
        guard let member = self.member(namedIn: admin) else {
            let what = admin.nodeID != 0 ? "id \"\(NodeID(admin.nodeID).uuid)\"" : "address \"\(admin.address)\""
            return .failure(.failed, "\(what) was not found in the Raft configuration")
        }
        if self.isLeader, let obstacle = await self.quorumLoss(without: member.id) {
            return self.isLeader ? .failure(.failed, obstacle) : self.response(to: .notLeader(nil))
        }
        if member.id == self.nodeID {
            // The next leader removes this server, because a removed server could not revoke its own certificate.
            await self.handOver()
            if !self.isLeader { return RefusalWire.response(to: .notLeader(nil), mayApply: false) }
        }
        let reason = await self.administerHere(.change(MembershipChange(remove: [member.id])), timeout: .seconds(10))
        if reason == nil { await self.revoke(member, by: identity) }
        return self.response(to: reason)
    }

    /// Revokes a removed server's certificate.
    /// - Returns: true if that is committed.
    @discardableResult
    func revoke(_ member: Member, by identity: String) async -> Bool {
        var command = LogCommand()
        command.revokeNode.nodeID = member.id.rawValue
        command.revokeNode.name = member.name
        do throws(ClusterError) {
            _ = try await self.propose(command, identity: identity, timeout: .seconds(10))
            return true
        } catch {
            self.logger.error(
                "the certificate of a removed server could not be revoked", metadata: ["name": "\(member.name)"])
            return false
        }
    }

    private func response(to reason: RefusalReason?) -> PeerResponse {
        switch reason {
        case nil: return Self.acknowledged
        case .invalid(let text): return .failure(.failed, text)
        case .membershipChangeInProgress: return .failure(.failed, Self.changeInProgress)
        case .timedOut:
            return .failure(
                .failed, "the change was not confirmed in time: check it with serai operator raft list-peers")
        case .some(let reason): return RefusalWire.response(to: reason, mayApply: false)
        }
    }

    /// Nil on success.
    func administerHere(_ administration: Administration, timeout: Nanoseconds) async -> RefusalReason? {
        let deadline = SystemClock.now() + timeout
        return await withCheckedContinuation { continuation in
            let taken = self.loop.ask(
                .administer(administration, deadline: deadline) { continuation.resume(returning: $0) })
            if !taken { continuation.resume(returning: self.router.notTaken) }
        }
    }
}

// MARK: - For the agent around this server

extension Server {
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

    /// Removes a node that will not return: from the configuration if it is a server, and from the catalog. A node that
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
            try await self.raftAdmin(request)
        }
        var command = LogCommand()
        command.deregister.node = name
        _ = try await self.propose(command, identity: "operator", timeout: .seconds(10))
        return true
    }
}
