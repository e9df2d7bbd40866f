import AccessPolicy
import Admission
import Authentication
import Certificates
import ClusterAPI
import FoundationEssentials
import Leases
import Logging
import NodeParts
import Protocol
import Raft
import Registry
import Replica
import Synchronization
import Transport
import Units

// Requests of other nodes to this server. Servers may request everything. An agent may request its own lease, its own
// certificate, registrations of its own node, and whole HTTP and DNS requests, which carry their own ACL token.

extension Server {
    /// Handles a forwarded write on an event loop. Returns false if the write takes longer; the caller then passes it
    /// to `handle`.
    func propose(
        _ envelope: LogEnvelope, from peer: NodeIdentity, reply: @escaping @Sendable (PeerResponse) -> Void
    ) -> Bool {
        var envelope = envelope
        var reply = reply
        if peer.role == .agent {
            // A leader answers at once. Another server has to forward the write.
            guard self.isLeader, !self.settings.hasAccessControl else { return false }
            if let refusal = self.refusal(of: envelope.command, by: peer) {
                reply(refusal)
                return true
            }
            Self.sign(&envelope, as: peer)
            reply = self.timing(envelope.command, reply)
        }
        let isOfAgent = peer.role == .agent || Self.standing(of: envelope, forwardedBy: peer) == .agent
        self.router.answer(envelope, by: isOfAgent ? Self.agentWithoutToken(envelope.command) : nil, reply: reply)
        return true
    }

    /// Measures an agent's write, because it enters the cluster here. Another server's writes are measured where they arrived.
    private func timing(
        _ command: LogCommand, _ reply: @escaping @Sendable (PeerResponse) -> Void
    ) -> @Sendable (PeerResponse) -> Void {
        let (began, kind) = (self.surroundings.now(), WriteTimes.Kind(command))
        return { response in
            if case .result = response.kind {
                self.writeTimes.add(kind, since: began, until: self.surroundings.now())
            }
            reply(response)
        }
    }

    /// Replaces what an agent says about itself by its proven identity. Its sequence number is kept, so that a retry is
    /// applied only once.
    private static func sign(_ envelope: inout LogEnvelope, as peer: NodeIdentity) {
        envelope.identity = peer.name
        envelope.originNode = peer.nodeID.rawValue
        envelope.decidedInTerm = 0
    }

    private static func standing(of envelope: LogEnvelope, forwardedBy server: NodeIdentity) -> WriterRole {
        WriterRole(of: envelope, forwardedBy: server.name, id: server.nodeID)
    }

    /// Nil for the usual registrations, so that the leader need not apply them twice. The agent's server has checked them, and
    /// without access control a race gives nobody more than the HTTP API does.
    private static func agentWithoutToken(_ command: LogCommand) -> WriteAuthor? {
        OwnNodeRule.onlyClaimsName(command) ? nil : .agentWithoutToken
    }

    private func refusal(of command: LogCommand, by agent: NodeIdentity) -> PeerResponse? {
        if Self.isOfOldAgent(command) {
            let text: String = NodeRefusal(ofOldNode: agent.name, by: self.identity.nodeName).text
            return .failure(.denied, text, notProposed: true)
        }
        if Self.mayWrite(command, agent, in: self.registry) { return nil }
        return .failure(.denied, OwnNodeRule.refusal, notProposed: true)
    }

    /// True if the command registers a node with a version that is too old for this server.
    public static func isOfOldAgent(_ command: LogCommand) -> Bool {
        switch command.kind {
        case .register(let register):
            register.node.meta[SeraiVersion.metaKey].map(NodeProtocol.isTooOld(agentVersion:)) ?? false
        case .batch(let batch): batch.commands.contains(where: Self.isOfOldAgent)
        default: false
        }
    }

    public static func mayWrite(
        _ command: LogCommand, _ peer: NodeIdentity, in registry: @autoclosure () -> Registry
    ) -> Bool {
        Self.concernsOwnNode(command, of: peer)
            && OwnNodeRule.mayUseName(peer.name, id: peer.nodeID, for: command, in: registry())
    }

    /// True if the command uses the node's own name and id. A registration with another node's id would take over that
    /// node's name.
    public static func concernsOwnNode(_ command: LogCommand, of peer: NodeIdentity) -> Bool {
        switch command.kind {
        // A lease is a session. Only a server may request one.
        case .register(let register) where register.hasLease: false
        case .register(let register):
            register.node.name == peer.name && (register.node.id.isEmpty || register.node.id == peer.nodeID.uuid)
                && OwnNodeRule.isPlain(address: register.node.address)
                && register.checks.allSatisfy { $0.node.isEmpty || $0.node == peer.name }
        case .deregister(let deregister): deregister.node == peer.name
        case .batch(let batch): batch.commands.allSatisfy { Self.concernsOwnNode($0, of: peer) }
        case .kvPut, .kvDelete, .txn, .sessionCreate, .sessionDestroy, .stateHash, .restoreBegin, .restoreChunk,
            .restoreCommit, .setFeatureLevel, .revokeNode, .documentPut,
            .documentDelete, .copy, nil:
            false
        }
    }

    /// The agent uses this answer to see the effect of its own writes, which may have gone through another server. So
    /// the read must not be stale.
    func answer(_ request: PeerNodeCatalogRequest) async -> PeerResponse {
        let registry: Registry
        do throws(ClusterError) {
            registry = try await self.view(.default, timeout: .seconds(5)).registry
        } catch {
            return .failure(.unavailable, "this server has no leader")
        }
        var response = PeerResponse()
        response.nodeCatalog.digest = .init(registry.part(.node(named: request.node)).digest)
        if response.nodeCatalog.digest != request.digest, let catalog = registry.nodeServices(request.node).value {
            response.nodeCatalog.found = true
            response.nodeCatalog.node = catalog.node.message
            response.nodeCatalog.services = catalog.services.map(\.message)
            response.nodeCatalog.checks = registry.checks(onNode: request.node).value.map(\.message)
        }
        return response
    }

    func answer(_ prepare: PeerPrepare, from peer: NodeIdentity) async -> PeerResponse {
        guard prepare.founder == peer.nodeID.rawValue else {
            return .failure(.denied, "a server may send this request only for itself")
        }
        if let bootstrapper = self.life.withLock({ $0.bootstrapper }) { return await bootstrapper.answer(prepare) }
        // A running server's log is not empty, so it can't promise anything to a founder.
        var response = PeerResponse()
        response.prepare.promised = false
        return response
    }

    /// `peer` is nil for an agent that shows a join token.
    public func sign(_ request: PeerSignCertificate, for peer: NodeIdentity?) -> PeerResponse {
        let ledger = Ledger(self.registry)
        if let text = ledger.refusal(ofNode: String(request.name.prefix(128)), id: NodeID(request.nodeID)) {
            return .failure(.denied, text)
        }
        do throws(CertificatesError) {
            var response = PeerResponse()
            response.certificate = try self.authority.answer(request, from: peer, granting: self.servedNames)
            response.certificate.serverAddresses = self.serverAddresses
            return response
        } catch {
            self.logger.warning(
                "refused a request for a certificate", metadata: ["name": "\(request.name)", "reason": "\(error)"])
            return .failure(.denied, "\(error)")
        }
    }

    var serverAddresses: [String] {
        let addresses = self.currentConfiguration.allMembers.map(\.address)
        return addresses.isEmpty ? [self.settings.address] : addresses
    }

    static var acknowledged: PeerResponse {
        var response = PeerResponse()
        response.ack = PeerAck()
        return response
    }

    /// Forwards an agent's own registrations to the leader. The agent's sequence number is kept, so that a retry
    /// through another server is applied only once.
    /// - Parameter callers: nil if access control is off.
    func proposeForAgent(
        _ envelope: LogEnvelope, from peer: NodeIdentity, token: String, callers: (any CallerDirectory)?
    ) async -> PeerResponse {
        var envelope = envelope
        if let refusal = self.refusal(of: envelope.command, by: peer) { return refusal }
        // The agent's key was checked against an old state. A restore in the rest of the log may give its id to another key.
        guard self.currentView != nil else {
            return .failure(.unavailable, "this server is starting", notProposed: true)
        }
        do throws(CallerFailure) {
            try await callers?.admit(envelope.command, token: token, to: self)
        } catch .refused(let refusal) {
            return .failure(.denied, refusal.text, notProposed: true)
        } catch {
            return .failure(.unavailable, "this server has no leader", notProposed: true)
        }
        Self.sign(&envelope, as: peer)
        do throws(ClusterError) {
            let author = try await self.author(.agent, of: envelope.command, token: token)
            let began = self.surroundings.now()
            var response = PeerResponse()
            response.result = try await self.router.replicate(envelope, by: author, timeout: .seconds(10))
            self.writeTimes.add(WriteTimes.Kind(envelope.command), since: began, until: self.surroundings.now())
            return response
        } catch {
            return RefusalWire.response(to: error)
        }
    }

    /// Executes a write that another server has forwarded together with its token.
    func proposeForServer(
        _ envelope: LogEnvelope, from peer: NodeIdentity, token: String
    ) async -> PeerResponse {
        do throws(ClusterError) {
            let standing = Self.standing(of: envelope, forwardedBy: peer)
            let author = try await self.author(standing, of: envelope.command, token: token)
            return await withCheckedContinuation { continuation in
                self.router.answer(envelope, by: author) { continuation.resume(returning: $0) }
            }
        } catch {
            return RefusalWire.response(to: error)
        }
    }

    private func author(
        _ standing: WriterRole, of command: LogCommand, token: String
    ) async throws(ClusterError) -> WriteAuthor? {
        guard let callers = try self.callers() else {
            return standing == .agent ? Self.agentWithoutToken(command) : nil
        }
        return try await callers.author(standing, token: token, in: self)
    }

    func keepLease(_ keep: PeerLeaseKeep, from peer: NodeIdentity) async -> PeerResponse {
        guard keep.node == peer.name else { return .failure(.denied, "a node may renew only its own lease") }
        return self.completed(lease: await self.agentService.answer(keep, from: peer.nodeID))
    }

    /// Nil for the first request of an agent, which must wait. Also nil while tasks are late: a renewal confirms that the agent
    /// has heard of all changes, and tasks send those.
    func renewLease(_ keep: PeerLeaseKeep, from peer: NodeIdentity) -> PeerResponse? {
        guard keep.node == peer.name, !keep.isFirst,
            SystemClock.now().since(self.agents.withLock { $0.reportedAt }) < .milliseconds(1200)
        else { return nil }
        return self.completed(lease: self.agentService.renew(keep, from: peer.nodeID))
    }

    private func completed(lease response: PeerResponse) -> PeerResponse {
        guard case .ack(var ack) = response.kind else { return response }
        if self.clusters.isEmptyBesideData {
            return .failure(
                .unavailable,
                "this cluster is empty, and a second one with its key has data: serai doctor says what to do")
        }
        ack.trustStep = self.presentAuthority.withLock { $0.secret.finalNumber > 1 ? $0.trustStep : 0 }
        ack.servers = self.currentConfiguration.voters.map(\.address).sorted()
        ack.cluster = self.cluster
        ack.shutOut = self.shutOutServers
        ack.datacenters = self.otherDatacenters
        if !ack.datacenters.isEmpty { ack.primaryDatacenter = self.primaryDatacenter ?? "" }
        if !ack.datacenters.isEmpty { ack.farAges = self.datacenters?.viewAges ?? [:] }
        for (place, age) in self.peerings?.viewAges ?? [:] { ack.farAges[place] = age }
        var response = response
        response.ack = ack
        return response
    }

    func answerProbe() -> PeerResponse {
        var response = PeerResponse()
        response.probe.nodeID = self.nodeID.rawValue
        response.probe.name = self.identity.nodeName
        response.probe.address = self.settings.address
        response.probe.expect = UInt32(clamping: self.settings.expect)
        let configuration = self.currentConfiguration
        response.probe.hasConfiguration_p = !configuration.isEmpty
        response.probe.configuration = PeerConfiguration(configuration)
        let leader = self.loop.published.withLock { $0.isLeader ? self.nodeID : $0.leader }
        response.probe.leader = leader?.rawValue ?? 0
        response.probe.leaderAddress = leader.flatMap { configuration.member($0)?.address } ?? ""
        return response
    }

    func answer(_ status: PeerStatus) async -> PeerResponse {
        var response = PeerResponse()
        if status.hasOriginal {
            if let host = await self.identities.original(of: status.original) { response.status.originalHost = host }
            return response
        }
        if status.hashIndex > 0 {
            response.status.stateHash = .init(self.stateHash(at: LogIndex(status.hashIndex)) ?? [])
        }
        if status.wantsFreeBytes, let free = await self.freeBytes() { response.status.freeBytes = free }
        response.status.leaderAddress = await self.leaderAddress()
        response.status.peers = await self.peerAddresses()
        if let coordinate = self.coordinate { response.status.coordinate = coordinate.message }
        response.status.cluster = self.cluster
        response.status.fullDisk = self.fullFolder ?? ""
        response.status.wallTimeNs = SystemClock.wallTime()
        return response
    }
}
