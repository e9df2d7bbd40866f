import Admission
import ClusterAPI
import Logging
import NodeParts
import Protocol
import Raft
import RaftRecovery
import Registry
import Replica
import Transport
import Units

// Operators' requests about the cluster: its status, membership changes, and leadership transfers.
extension MemberPorts {
    public func raftStatus() async throws(ClusterError) -> PeerRaftStatus {
        if let leader = self.leader, !leader.isSelf {
            var request = PeerRequest()
            request.raftAdmin.kind = .list
            let response = await self.send(request, to: leader.member.address, timeout: .seconds(2))
            if case .raftStatus(let status) = response?.kind { return status }
        }
        return await self.statusHere()
    }

    private static var changeInProgress: String { "another membership change is in progress: try again" }

    public func raftAdmin(_ request: PeerRaftAdmin) async throws(ClusterError) {
        try await self.raftAdmin(request, allowsReturn: false)
    }

    /// Writes or deletes a permit. A cluster that can't store documents yet has none.
    func record(_ permit: ReturnPermit, isGranted: Bool) async throws(ClusterError) {
        guard let registry = self.currentView?.registry, registry.hasDocuments,
            Ledger(registry).returnPermits.contains(where: { $0.id == permit.id }) != isGranted
        else { return }
        let document: Document = permit.document
        try await self.write(
            isGranted ? DocumentStore.putting(document) : DocumentStore.deleting(document.kind, document.name))
    }

    /// - Parameter allowsReturn: a server that this request removes may join again by itself.
    func raftAdmin(_ request: PeerRaftAdmin, allowsReturn: Bool) async throws(ClusterError) {
        if request.kind == .remove, let member = self.member(namedIn: request) {
            try await self.record(
                ReturnPermit(id: member.id, name: member.name, address: member.address), isGranted: allowsReturn)
        } else if request.kind == .remove, let registry = self.currentView?.registry {
            // Autopilot may have been faster than the operator.
            let permits: [ReturnPermit] = Ledger(registry).returnPermits.filter {
                request.nodeID != 0 ? $0.id.rawValue == request.nodeID : $0.address == request.address
            }
            for permit in permits { try await self.record(permit, isGranted: allowsReturn) }
            if !permits.isEmpty { return }
        }
        var attempts = Attempts(now: self.surroundings.now(), timeout: .seconds(15))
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
            try await attempts.pause(at: self.surroundings.now(), in: self.surroundings)
        }
    }

    /// A server that is out of the configuration hears of no new leader, so it asks all that it knows.
    private func isGrantedByAnotherVoter(_ admin: PeerRaftAdmin) async -> Bool {
        var request = PeerRequest()
        request.raftAdmin = admin
        for voter in self.currentConfiguration.voters where voter.id != self.nodeID {
            let response = await self.send(request, to: voter.address, timeout: .seconds(2))
            if response?.error.isEmpty == true { return true }
        }
        // Once the removal has revoked this server, a refusal is the only answer that it gets.
        return await self.surveyOthers().isRemoved
    }

    private func askLeader(_ admin: PeerRaftAdmin, at address: String) async -> PeerResponse? {
        var request = PeerRequest()
        request.raftAdmin = admin
        return await self.send(request, to: address, timeout: .seconds(10))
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
            _ = self.ask(.input(.snapshotNow))
            return Server.acknowledged
        case .raiseFeatureLevel: return await self.raiseFeatureLevel(to: admin.featureLevel, within: .seconds(5))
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
        return Server.acknowledged
    }

    private func member(namedIn admin: PeerRaftAdmin) -> Member? {
        self.currentConfiguration.allMembers.first {
            admin.nodeID != 0 ? $0.id.rawValue == admin.nodeID : $0.address == admin.address
        }
    }

    /// Why no quorum would be left. Raft itself refuses to remove the last voter.
    func quorumLoss(without id: NodeID) async -> String? {
        guard self.currentConfiguration.voters.count > 1 else { return nil }
        return await self.obstacle(toRemoving: [id], in: self.surroundings)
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
        case nil: return Server.acknowledged
        case .invalid(let text): return .failure(.failed, text)
        case .membershipChangeInProgress: return .failure(.failed, Self.changeInProgress)
        case .timedOut:
            return .failure(
                .failed, "the change was not confirmed in time: check it with serai operator raft list-peers")
        case .some(let reason): return RefusalWire.response(to: reason, mayApply: false)
        }
    }

    /// Transfers the leadership to another voter, if this server is the leader and there is one. Requests are still served.
    public func handOver() async {
        guard self.isLeader, self.currentConfiguration.voters.count > 1 else { return }
        let reason = await self.administerHere(.transfer(to: nil), timeout: .seconds(3))
        if let reason {
            self.logger.warning("leadership could not be handed over", metadata: ["reason": "\(reason)"])
        }
    }

    /// Nil on success.
    public func administerHere(_ administration: Administration, timeout: Nanoseconds) async -> RefusalReason? {
        let deadline = self.surroundings.now() + timeout
        return await withCheckedContinuation { continuation in
            let taken = self.ask(
                .administer(administration, deadline: deadline) { continuation.resume(returning: $0) })
            if !taken { continuation.resume(returning: RequestRouter(self).notTaken) }
        }
    }
}
