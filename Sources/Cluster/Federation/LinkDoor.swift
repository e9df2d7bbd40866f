import Audit
import Certificates
import ClusterAPI
import FoundationEssentials
import Logging
import Protocol
import Registry
import Threads
import Transport
import Units

/// Answers the servers of other clusters. They can probe, follow the catalog, forward the requests of clients, join and leave.
public struct LinkDoor: LinkHandler {
    public typealias Responder =
        @Sendable (PeerHTTPRequest, _ milliseconds: UInt32, _ datacenter: String) async -> PeerHTTPResponse
    public typealias Resolver = @Sendable (PeerDNSRequest, _ token: String, _ datacenter: String) async -> [UInt8]

    private let links: DatacenterLinks
    private let audit: AuditTrail?
    private let respond: Responder
    private let catalog: CatalogDoor
    private let warnings = LogThrottle()

    public init(_ links: DatacenterLinks, audit: AuditTrail?, resolve: @escaping Resolver, respond: @escaping Responder)
    {
        self.catalog = CatalogDoor(links: links, resolve: resolve)
        (self.links, self.audit, self.respond) = (links, audit, respond)
    }

    public func refusal(of peer: LinkPeer) -> NodeRefusal? {
        guard let known = self.links.known else { return NodeRefusal(.unable, "this server has no leader yet") }
        guard let link = known.membership.links.first(where: { $0.cluster == peer.cluster }) else {
            return NodeRefusal(
                .removed, "\(self.links.name) has no link to the cluster \(peer.cluster): leave, or \(Link.repair)")
        }
        if let text = link.refusal(of: peer) { return NodeRefusal(.oldKey, text) }
        guard link.isSuspended else { return nil }
        return NodeRefusal(
            .other, "a restore has suspended the link: run serai datacenter resume \(link.name) at \(self.links.name)")
    }

    public func answer(_ request: PeerHTTPRequest, within milliseconds: UInt32, from peer: LinkPeer) async
        -> PeerResponse
    {
        guard let known = self.links.known,
            let link = known.membership.links.first(where: { $0.admits(peer) && !$0.isSuspended })
        else { return .failure(.unavailable, "the link has ended") }
        if request.method == LinkMethod.ask.rawValue { return await self.links.serve(request, from: link.name) }
        if request.method == LinkMethod.endTrust.rawValue { return await self.endTrust(request, for: link.name) }
        if [.view, .dns].contains(LinkMethod(rawValue: request.method)) {
            return await self.catalog.answer(request, from: link.name)
        }
        guard LinkMethod(rawValue: request.method) == .probe else {
            var response = PeerResponse()
            response.http = await self.respond(request, milliseconds, link.name)
            return response
        }
        guard let probe: Probe = LinkJSON.value(request.body) else {
            return .failure(.invalid, "the probe is malformed")
        }
        known.contacts[link.name]?.noteCall(from: probe.address)
        var response = ProbeResponse(
            own: self.links.own, hasLeader: self.hasLeader, isLeader: self.links.ports.isLeader && self.hasLeader,
            access: self.links.access.rawValue, storedPins: link.pins, rosterVersion: known.version)
        response.history = FarHistory(self.links.ports.cluster)
        response.holdsCopy = self.links.copyStatus?.state == .held
        if let version = probe.rosterVersion, version != known.version, known.membership.primary == nil {
            response.roster = known.membership.roster
        }
        return PeerResponse(linkMessage: response)
    }

    private func endTrust(_ request: PeerHTTPRequest, for sender: String) async -> PeerResponse {
        guard request.body.count <= 128 << 10, let ended: EndedTrust = LinkJSON.value(request.body) else {
            return .failure(.invalid, "the request is malformed")
        }
        do throws(ClusterError) {
            for name in ended.links(in: try await self.links.read()) {
                try await self.change(sender, "remove \(name)") { membership throws(ClusterError) in
                    try membership.remove(name)
                }
            }
            let state: Registry = try await self.links.ports.view(.default, timeout: .seconds(10)).registry
            var response: PeerResponse = .init(
                linkMessage: EndedTrust.Response(roots: ended.roots(in: state.authority?.shownRoots)))
            response.http.status = 200
            return response
        } catch {
            return .failure(error.answer.kind, error.answer.text)
        }
    }

    private var hasLeader: Bool {
        self.links.ports.currentView.map { $0.knownLeader && $0.lastContact < .seconds(3) } ?? false
    }

    public func answer(_ request: PeerHTTPRequest, fromVisitor peer: LinkPeer) async -> PeerResponse {
        do throws(ClusterError) {
            switch LinkMethod(rawValue: request.method) {
            case .ping: if !self.hasLeader { throw .noLeader }
            case .join: return PeerResponse(linkMessage: try await self.admit(request, from: peer))
            case .leave:
                guard let link = try await self.links.read().links.first(where: { $0.cluster == peer.cluster }) else {
                    break
                }
                try await self.change(link.name, "leave") { membership throws(ClusterError) in
                    try membership.release(peer)
                }
            case .probe, .ask, .endTrust, .view, .dns, nil: throw .refused(.denied, "this request needs a link")
            }
            return PeerResponse(linkMessage: NoContent())
        } catch {
            if self.warnings.isNew("\(error)", of: "") {
                self.links.logger.warning(
                    "another cluster was refused", metadata: ["cluster": "\(peer.cluster)", "reason": "\(error)"])
            }
            return .failure(error.answer.kind, error.answer.text)
        }
    }

    private func admit(_ request: PeerHTTPRequest, from peer: LinkPeer) async throws(ClusterError) -> JoinResponse {
        guard var join: JoinRequest = LinkJSON.value(request.body) else {
            throw .refused(.invalid, "the request is malformed")
        }
        join.own.id = LinkToken.id(of: join.secret)
        let now: Int64 = UnixSeconds.now().rawValue
        var result: Membership = try await self.links.read()
        // The token comes first. Otherwise anybody could make this server call any address.
        try result.admit(join.own, from: peer, now: now)
        guard join.hasAccessControl == (self.links.access != .off) else {
            let (with, without): (String, String) =
                self.links.access == .off ? (join.own.name, self.links.name) : (self.links.name, join.own.name)
            throw .refused(
                .conflict,
                "\(with) has access control, and linked datacenters share tokens: set acl.enabled in \(without)")
        }
        if join.isTrial {
            try await self.links.demandNoCutCalls()
            _ = try await self.links.find(join.own)
        } else {
            try await self.change(join.own.name, "join") { membership throws(ClusterError) in
                try membership.admit(join.own, from: peer, now: now)
            }
        }
        return JoinResponse(own: self.links.own, roster: result.roster)
    }

    private func change(
        _ name: String, _ action: String, _ edit: (inout Membership) throws(ClusterError) -> Void
    ) async throws(ClusterError) {
        let author: String = DatacenterStatus.nodeName(of: name)
        try await self.links.change(DocumentStore(self.links.ports, by: author), edit)
        self.links.logger.notice(
            "the list of datacenters has changed", metadata: ["remote": "\(name)", "by": "\(action)"])
        var event = AuditEvent(.rpc, .done, action: "datacenter \(action)")
        (event.resource, event.agent) = (name, author)
        if let failure = await self.audit?.record(beforeAnswering: event) { throw .outcomeUnknown("\(failure)") }
    }
}
