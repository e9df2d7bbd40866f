import Certificates
import ClusterAPI
import FoundationEssentials
import KeyRotation
import NIOCore
import NodeParts
import Protocol
import Raft
import Replica
import Synchronization
import Transport
import Units

/// Passes each request of another node to the part that answers it.
struct ServerPeerHandler: PeerHandler {
    private let server: Server
    private let services: any ServerServices
    private let joins: TokenJoins

    init(server: Server, services: any ServerServices) {
        self.server = server
        self.services = services
        self.joins = TokenJoins(server: server, audit: services.audit)
    }

    func received(raft messages: [Message], from peer: NodeIdentity) {
        if self.server.loop.isRunning {
            _ = self.server.loop.ask(.messages(messages))
        } else {
            self.server.life.withLock { $0.bootstrapper }?.heardRaft()
        }
    }

    func propose(
        _ envelope: LogEnvelope, from peer: NodeIdentity, reply: @escaping @Sendable (PeerResponse) -> Void
    ) -> Bool {
        self.server.propose(envelope, from: peer, reply: reply)
    }

    func answer(
        _ request: PeerHTTPRequest, from peer: NodeIdentity, on loop: any EventLoop,
        reply: @escaping @Sendable (PeerResponse) -> Void
    ) -> Bool {
        self.services.answer(request, from: peer.name, on: loop) { http in
            var response = PeerResponse()
            response.http = http
            reply(response)
        }
    }

    func answer(_ keep: PeerLeaseKeep, from peer: NodeIdentity) -> PeerResponse? {
        self.server.renewLease(keep, from: peer)
    }

    func answer(_ view: PeerViewRequest, from peer: NodeIdentity, reply: @escaping @Sendable (PeerResponse) -> Void)
        -> (@Sendable () -> Void)?
    {
        self.server.agentService.answer(view, from: peer.name, reply: reply)
    }

    func sign(_ request: PeerSignCertificate, from address: String) async -> PeerResponse {
        if let successor = self.server.generations.successor {
            return .failure(.unavailable, "this server is from before \(successor)")
        }
        if request.isDrill != self.server.clusters.isDrill {
            let names: [String] = ["this agent", self.server.identity.nodeName]
            let refusal: NodeRefusal = ClusterGate.refusal(
                betweenDrill: names[request.isDrill ? 0 : 1], and: names[request.isDrill ? 1 : 0])
            return .failure(.unavailable, refusal.text)
        }
        guard let jwt = JoinJWT(request.token) else { return await self.joins.admit(request, from: address) }
        return await self.services.admit(request, with: jwt, from: address)
    }

    func peerUp(_ peer: RemotePeer) { self.server.introduce(peer) }

    func handle(_ request: PeerRequest, from peer: NodeIdentity) async -> PeerResponse {
        if peer.role == .server { self.server.peers.called(by: peer.nodeID, at: SystemClock.now()) }
        return switch request.kind {
        case .propose(let propose) where peer.role == .server:
            await self.server.proposeForServer(propose.envelope, from: peer, token: request.token)
        case .propose(let propose):
            await self.server.proposeForAgent(
                propose.envelope, from: peer, token: request.token,
                callers: self.server.settings.hasAccessControl ? self.services.callers : nil)
        case .http(let http): await self.answer(http, within: request.timeoutMs, from: peer)
        case .dns(let dns): await self.answer(dns, from: peer, token: request.token)
        case .leaseKeep(let keep): await self.server.keepLease(keep, from: peer)
        case .status(let status):
            await self.server.answer(peer.role == .server ? status : PeerStatus())
        // Before its first leader, a server may not know yet that the node is shut out.
        case .signCertificate where self.server.currentView == nil: .failure(.unavailable, "this server has no leader")
        case .signCertificate(let request): self.server.renewCertificate(request, of: peer)
        case .keys(let keys):
            peer.role == .server
                ? await self.server.keyRotation.answer(keys, from: peer.nodeID)
                : .failure(.denied, "only servers may send this request")
        case .nodeCatalog(let request): await self.server.answer(request)
        case .view(let request): await self.server.agentService.answer(request, from: peer.name)
        case .outputs(let report): self.server.note(report, from: peer)
        case .sessionRenew, .leaseReport, .joinCluster, .raftAdmin, .probe, .prepare:
            peer.role == .server
                ? await self.handleFromServer(request, peer) : .failure(.denied, "only servers may send this request")
        case nil: .failure(.invalid, Self.unknownRequest)
        }
    }

    private static let unknownRequest = "unknown request: the other side may be newer than this version"

    private func handleFromServer(_ request: PeerRequest, _ peer: NodeIdentity) async -> PeerResponse {
        switch request.kind {
        case .probe(let probe):
            if let bootstrapper = self.server.life.withLock({ $0.bootstrapper }) { return bootstrapper.answer(probe) }
            return self.server.answerProbe()
        case .keys: break
        case .prepare(let prepare): return await self.server.answer(prepare, from: peer)
        case .sessionRenew, .leaseReport, .joinCluster, .raftAdmin:
            guard self.server.loop.isRunning else { return RefusalWire.response(to: .notLeader(nil), mayApply: false) }
        case .propose, .http, .dns, .leaseKeep, .status, .signCertificate, .nodeCatalog, .view, .outputs, nil: break
        }
        switch request.kind {
        case .sessionRenew(let renew): return await self.server.router.answerRenewal(of: renew.id)
        case .leaseReport(let report):
            return self.server.agentService.answer(report)
        case .keys: return .failure(.invalid, Self.unknownRequest)
        case .joinCluster(let join): return await self.admit(join, from: peer)
        case .raftAdmin(let admin): return await self.server.administer(admin, askedBy: peer.nodeID, named: peer.name)
        case .propose, .http, .dns, .leaseKeep, .status, .signCertificate, .nodeCatalog, .view, .outputs, .probe,
            .prepare, nil:
            return .failure(.invalid, Self.unknownRequest)
        }
    }

    private func admit(_ join: PeerJoinCluster, from peer: NodeIdentity) async -> PeerResponse {
        let member = join.member.member
        guard member.id == peer.nodeID, member.name == peer.name else {
            return .failure(.denied, "a server may send this request only for itself")
        }
        if let refusal = await self.joins.refusal(of: join) { return refusal }
        if let reason = await self.server.administerHere(.join(member), timeout: .seconds(10)) {
            return RefusalWire.response(to: reason, mayApply: true)
        }
        return Server.acknowledged
    }

    private func answer(
        _ http: PeerHTTPRequest, within milliseconds: UInt32, from peer: NodeIdentity
    ) async -> PeerResponse {
        var response = PeerResponse()
        if peer.role == .server, let rows = await self.services.links?.peerings.answer(sibling: http) {
            response.http = rows
            return response
        }
        var http = http
        if milliseconds > 0 { http.headers.append(PeerHeader(ForwardedHeader.timeLimit, String(milliseconds))) }
        // The last header counts, because the agent itself may have written one before it.
        http.headers.append(PeerHeader(ForwardedHeader.agentID, peer.nodeID.uuid))
        response.http = await self.services.answer(http, from: peer.name)
        return response
    }

    private func answer(_ dns: PeerDNSRequest, from peer: NodeIdentity, token: String) async -> PeerResponse {
        var response = PeerResponse()
        response.dns.packet = .init(await self.services.answer(dns, from: peer.name, token: token))
        return response
    }
}
