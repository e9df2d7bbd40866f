import Admission
import Audit
import Certificates
import ClusterAPI
import Logging
import NodeParts
import Protocol
import Raft
import Registry
import Synchronization
import Transport
import Units

// How a server admits nodes with join tokens, and how the leader removes servers that are shut out.
extension Server: JoinTokenIssuer {
    public var tokenPin: [UInt8] { self.authority.pin }

    public func clusterSecret() async throws(ClusterError) -> ClusterSecret {
        let path = "\(self.settings.dataDirectory)/\(ClusterSecret.fileName)"
        do {
            return try await self.files.run { try ClusterSecret.load(from: path) }
        } catch {
            throw .refused(status: 500, text: "this server can't read the cluster's key: \(error)")
        }
    }

    /// From now on, each join with a token gets a line there.
    public func auditJoins(in audit: AuditTrail?) { self.handlers.withLock { $0.audit = audit } }

    /// Answers a client agent that shows a join token. It signs first, so that a faulty request does not spend the token.
    func admit(_ request: PeerSignCertificate, from address: String) async -> PeerResponse {
        let signed = self.sign(request, for: nil)
        guard signed.error.isEmpty else { return signed }
        guard let token = try? JoinToken.decode(request.token), let key = KeyHash(inRequest: Array(request.csrDer)),
            let agent = try? NodeIdentity(
                clusterID: self.clusterID, role: .agent, name: request.name, nodeID: NodeID(request.nodeID))
        else { return .failure(403, "malformed join token") }
        let terms: JoinTerms = JoinTerms(token)
        let isCertified: Bool = self.authority.hasIssued(
            Array(request.formerCertificateDer), for: agent.nodeID, key: key)
        return await self.refusal(of: agent.name, with: terms, from: address) { () throws(JoinRefusal) in
            try await self.gate.admit(agent: agent, key: key, with: .token(terms), isCertified: isCertified)
        } ?? signed
    }

    public var gate: Gate {
        let servers: [(NodeID, String)] = self.currentConfiguration.allMembers.map { ($0.id, $0.name) }
        return Gate(self, servers: Dictionary(servers) { $1 }, logger: self.logger)
    }

    /// Answers a node that has a certificate. A client agent gets the next one only for the same key.
    func renewCertificate(_ request: PeerSignCertificate, of peer: NodeIdentity) -> PeerResponse {
        let ledger: Ledger = Ledger(self.loop.published.withLock { $0.registry })
        let refusal: String? = KeyHash(inRequest: Array(request.csrDer)).flatMap { ledger.refusal(of: $0, for: peer) }
        return refusal.map { .failure(403, $0) } ?? self.sign(request, for: peer)
    }

    /// Nil if a new server may be added. It has proved that it has the cluster's key, so its word about its token counts. One
    /// that has left and returns may have no token any more.
    func refusal(of join: PeerJoinCluster) async -> PeerResponse? {
        if join.tokenTerms.isEmpty { return nil }
        guard let terms = JoinTerms(bytes: Array(join.tokenTerms)) else { return .failure(400, "malformed join token") }
        let node = Newcomer(name: join.member.name, id: NodeID(join.member.id), role: .server)
        let address: String = (try? PeerAddress(join.member.address))?.host ?? ""
        return await self.refusal(of: node.name, with: terms, from: address) { () throws(JoinRefusal) in
            try await self.gate.admit(server: node, with: terms)
        }
    }

    private func refusal(
        of name: String, with terms: JoinTerms, from address: String, admit: () async throws(JoinRefusal) -> Void
    ) async -> PeerResponse? {
        let audit = self.handlers.withLock { $0.audit }
        var event = AuditEvent(.rpc, .done, action: "join", resource: name)
        (event.accessor, event.address) = (terms.id, address)
        do throws(JoinRefusal) {
            try await admit()
        } catch {
            guard error.status == 403 else { return .failure(error.status, error.text) }
            let isNews = self.refusedJoins.isNew("\(terms.id) \(name)", of: address)
            // The file counts equal events in one line, and the sender chooses the name.
            (event.outcome, event.resource) = (.refused, isNews ? name : "")
            audit?.write(event)
            self.logger.log(
                level: isNews ? .warning : .debug, "refused a node with a join token",
                metadata: ["name": "\(name)", "address": "\(address)", "reason": "\(error.text)"])
            return .failure(error.status, error.text)
        }
        return await audit?.record(beforeAnswering: event).map {
            .failure(503, "this server can't admit a node now: \($0)")
        }
    }

    /// Nobody admits the servers that create a cluster, so each server records its own token once it is a member.
    func recordOwnToken() async {
        guard let terms = self.joinTerms else { return }
        let me = Newcomer(name: self.identity.nodeName, id: self.nodeID, role: .server)
        while (try? await Task.sleep(nanoseconds: 100_000_000)) != nil {
            guard self.currentView != nil, self.currentConfiguration.contains(self.nodeID),
                (try? await self.gate.record(me, with: terms)) != nil
            else { continue }
            let directory = self.settings.dataDirectory
            try? await self.files.run { try FirstKey.forgetTerms(in: directory) }
            return
        }
    }

    /// Binds the client agents that an older version has admitted to the keys that they connect with. Runs until cancelled.
    func bindConnectedAgents() async {
        var checked: UInt64 = 0
        while (try? await EverySecond.shared.next()) != nil {
            guard let listener = self.life.withLock({ $0.listener }), case let count = listener.greetingCount,
                count != checked, let registry = self.currentView?.registry, registry.hasDocuments
            else { continue }
            let ledger: Ledger = Ledger(registry)
            let unbound: [NodeBinding] = listener.peers.compactMap { peer in
                let node: NodeIdentity = peer.remote.identity
                guard node.role == .agent, let key = peer.nodeKey, !ledger.isBound(node.nodeID) else { return nil }
                return NodeBinding(id: node.nodeID, name: node.name, key: key)
            }
            if unbound.isEmpty {
                checked = count
            } else {
                // After a failure, the next round finds the same agents.
                let command: LogCommand = DocumentStore.creation(of: unbound.prefix(1000).map(\.document))
                _ = try? await self.propose(command, identity: self.identity.nodeName, timeout: .seconds(10))
            }
        }
    }

    /// Runs until cancelled. It works only after the records have changed.
    func obeyAdmissionRecords() async {
        var (obeyed, counted, ticks): (UInt64?, UInt64?, Int) = (nil, nil, 0)
        while (try? await EverySecond.shared.next()) != nil {
            ticks += 1
            guard self.isLeader, let view = self.currentView else { continue }
            let (shutOuts, joins) = view.reading { registry in
                (
                    registry.documentIndex(ShutOut.kind),
                    max(registry.documentIndex(Join.kind), registry.documentIndex(KnownToken.kind))
                )
            }
            if shutOuts != obeyed, await self.removeShutOutServers(view.registry) { obeyed = shutOuts }
            if joins != counted, ticks.isMultiple(of: 60) {
                counted = joins
                await self.removeOldRecords(view.registry)
            }
        }
    }

    /// Client agents must not follow a recovery of these. Each answer replaces an agent's list, so even the first must be right.
    var shutOutServers: [UInt64] {
        let index: UInt64 = self.loop.published.withLock { $0.registry.documentIndex(ShutOut.kind) }
        if let known = self.listedShutOuts.withLock({ $0.index == index ? $0.ids : nil }) { return known }
        let servers: [ShutOut] = Ledger(self.loop.published.withLock { $0.registry }).shutOuts.filter {
            $0.role == .server
        }
        let ids: [UInt64] = servers.sorted { $0.time < $1.time }.suffix(GenerationGate.ignoredMax).map(
            \.nodeID.rawValue)
        self.listedShutOuts.withLock { $0 = (index, ids) }
        return ids
    }

    /// - Returns: true if nothing is left to do.
    private func removeShutOutServers(_ registry: Registry) async -> Bool {
        let waiting = Ledger(registry).shutOuts.filter { $0.role == .server && !registry.isRevoked($0.nodeID) }
        guard let server = waiting.first else { return true }
        var failure: String?
        if self.currentConfiguration.contains(server.nodeID) {
            failure = ServerRemoval.obstacle(to: [server.nodeID], among: ServerHealth.all(await self.statusHere()))
            if failure == nil {
                var request = PeerRaftAdmin()
                (request.kind, request.nodeID) = (.remove, server.nodeID.rawValue)
                let response = await self.remove(request, by: "operator")
                if !response.error.isEmpty { failure = response.error }
            }
        } else {
            await self.revoke(Member(id: server.nodeID, name: server.node, address: ""), by: "operator")
        }
        guard let failure else { return false }
        if self.isLeader, self.refusedJoins.isNew(failure, of: server.id) {
            self.logger.warning(
                "a server that is shut out is still a member",
                metadata: ["name": "\(server.node)", "reason": "\(failure)"])
        }
        return false
    }

    private func removeOldRecords(_ registry: Registry) async {
        for kind in [Join.kind, KnownToken.kind] {
            let old = Ledger(registry).surplus(of: kind, now: .now()).map { ($0.name, $0.modifyIndex) }
            if old.isEmpty { continue }
            let command = DocumentStore.deletion(of: kind, old)
            _ = try? await self.propose(command, identity: self.identity.nodeName, timeout: .seconds(10))
        }
    }
}
