import Audit
import Certificates
import ClusterAPI
import Federation
import FoundationEssentials
import Logging
import Protocol
import Registry
import Threads
import Transport
import Units

/// Answers the servers of peers. The certificate says whose rows they get, and no request names a service.
public struct PeerDoor: LinkHandler {
    private let peerings: Peerings
    private let federation: any LinkHandler
    private let audit: AuditTrail?

    /// Seven servers need 15.
    private static let requestsMax: Int = 20

    private static let copyRefused: ClusterError = .refused(
        .unavailable,
        "the peer takes this cluster for a restored copy, and keeps to the original. If that is lost, run serai operator raft take-over here"
    )

    /// - Parameter federation: gets all other clusters.
    public init(_ peerings: Peerings, before federation: any LinkHandler, audit: AuditTrail?) {
        (self.peerings, self.federation, self.audit) = (peerings, federation, audit)
    }

    private func channel(of peer: LinkPeer) -> Channel? {
        self.peerings.channels?.values.first { $0.with { !$0.record.dials && $0.record.admits(peer) } }
    }

    public func refusal(of peer: LinkPeer) -> NodeRefusal? {
        guard let refusal = self.federation.refusal(of: peer), self.channel(of: peer) == nil else { return nil }
        guard refusal.code == .removed, self.peerings.ports.otherDatacenters.isEmpty else { return refusal }
        return NodeRefusal(
            .removed, refusal.text + ". If it is a peer, its peering was deleted here, or needs a new token")
    }

    public func limits(of peer: LinkPeer) -> (connections: Int, frameBytes: ByteCount)? {
        self.federation.refusal(of: peer) == nil ? nil : (2 * Self.requestsMax, Parcels.frameBytes)
    }

    public func answer(_ request: PeerHTTPRequest, within milliseconds: UInt32, from peer: LinkPeer) async
        -> PeerResponse
    {
        guard let method = PeerMethod(rawValue: request.method) else {
            guard self.federation.refusal(of: peer) == nil else { return .failure(.unavailable, "the link has ended") }
            return await self.federation.answer(request, within: milliseconds, from: peer)
        }
        guard let channel = self.channel(of: peer) else { return .failure(.unavailable, "\(Channel.ended)") }
        guard request.headers.count == 1 else { return .failure(.invalid, "the request is malformed") }
        defer { channel.with { $0.requests -= 1 } }
        guard
            channel.with({ state in
                state.requests += 1
                return state.requests <= Self.requestsMax
            })
        else { return .failure(.tooMany, "the peer has too many open requests") }
        let history: PeerHistory? = PeerHistory(in: request.headers)
        guard channel.accepts(history) else { return Self.response(to: Self.copyRefused) }
        do throws(ClusterError) {
            let body: ArraySlice<UInt8> = try await self.answer(method, request, from: history, on: channel)
            let (part, rest): (ArraySlice<UInt8>, String?) = channel.with {
                $0.parcels.send(body, now: SystemClock.now())
            }
            var response = PeerResponse()
            (response.http.body, response.http.headers) = (Data(part), rest.map { [PeerHeader("Rest", $0)] } ?? [])
            if method == .hello, history != nil { response.http.headers = PeerHistory(of: channel.ports).headers }
            return response
        } catch {
            return Self.response(to: error)
        }
    }

    private func answer(
        _ method: PeerMethod, _ request: PeerHTTPRequest, from history: PeerHistory?, on channel: Channel
    )
        async throws(ClusterError) -> ArraySlice<UInt8>
    {
        if method == .pull || method == .push {
            await channel.waitForTurn()
        } else {
            await Channel.pause(.milliseconds(10))
        }
        // A cancellation ends the wait early, so it must not lead to the work.
        if Task.isCancelled { throw Channel.ended }
        switch method {
        case .hello:
            let registry: Registry = try await channel.ports.view(.default, timeout: .seconds(2)).registry
            guard request.target == channel.record.id, request.body.count <= 64 << 10 else {
                throw PeeringRecord.wrongToken
            }
            let facts: PeerFacts? = LinkJSON.value(request.body)
            if !request.body.isEmpty { await channel.learn(facts, from: history) }
            return LinkJSON.bytes(channel.ports.facts(for: channel.record, in: registry))[...]
        case .pull: return try await channel.exports(since: request.target)[...]
        case .rest:
            guard let rest = channel.with({ $0.parcels.rest(request.target) }) else {
                throw .refused(.notFound, "the transfer has ended")
            }
            return rest
        case .part, .push:
            try await channel.take(fromPeer: request.body, at: Int(request.target), isLast: method == .push)
            return ArraySlice(channel.imports.digest.utf8)
        case .establish, .exists, .end, .relay: throw .refused(.denied, "a peer may not send this request")
        }
    }

    /// Other errors could name the servers here.
    private static func response(to error: ClusterError) -> PeerResponse {
        guard case .refused(let kind, let text) = error else {
            return .failure(.unavailable, "the server has no quorum, or is busy")
        }
        return .failure(kind, text)
    }

    // MARK: - Visitors

    public func answer(_ request: PeerHTTPRequest, fromVisitor peer: LinkPeer) async -> PeerResponse {
        guard let method = PeerMethod(rawValue: request.method) else {
            return await self.federation.answer(request, fromVisitor: peer)
        }
        do throws(ClusterError) {
            guard self.peerings.isEnabled else { throw Peerings.disabled }
            let registry: Registry = try await self.peerings.ports.view(.default, timeout: .seconds(4)).registry
            let records: [PeeringRecord] = registry.peeringRecords
            let record: PeeringRecord? = records.first {
                $0.id == request.target && $0.link?.cluster == peer.cluster && !$0.isEnded
            }
            let history: PeerHistory? = PeerHistory(in: request.headers)
            let own: PeerHistory? = history == nil ? nil : PeerHistory(of: self.peerings.ports)
            switch method {
            case .establish: return PeerResponse(linkMessage: try await self.admit(request, from: peer, among: records))
            case .exists:
                let exists: Bool = !registry.hasDeleted(peering: request.target, with: peer.cluster)
                if own == nil { return PeerResponse(linkMessage: exists) }
                return PeerResponse(linkMessage: DeletionResponse(exists: exists, history: own))
            case .end:
                let done: PeerResponse = .init(linkMessage: DeletionResponse(exists: nil, history: own))
                guard let record, record.link?.admits(peer) == true else { return done }
                if let history {
                    let isObeyed: Bool =
                        self.channel(of: peer)?.obeysDeletion(by: history)
                        ?? LinkHome(record.home, at: SystemClock.now())
                        .isFinal(history.far, servers: history.servers(isDialed: false), at: SystemClock.now())
                    guard isObeyed else { throw Self.copyRefused }
                }
                let deleted: String = .init(decoding: request.body.prefix(64), as: UTF8.self)
                try await self.change(record.name, "end") { stored, _ in
                    // A late notice must not end a newer peering of the same clusters.
                    guard deleted.isEmpty || stored?.peerID == deleted else { return }
                    if stored?.id == record.id, stored?.link?.admits(peer) == true { stored?.end() }
                }
                return done
            case .hello, .pull, .rest, .part, .push, .relay: throw .refused(.denied, "this request needs a peering")
            }
        } catch {
            if self.peerings.warnings.isNew("\(error)", of: "") {
                self.peerings.logger.warning(
                    "a peer was refused", metadata: ["cluster": "\(peer.cluster)", "reason": "\(error)"])
            }
            return Self.response(to: error)
        }
    }

    private func admit(_ request: PeerHTTPRequest, from peer: LinkPeer, among records: [PeeringRecord])
        async throws(ClusterError) -> PeerFacts
    {
        guard let token: PeeringToken = LinkJSON.value(request.body), peer.cluster != self.peerings.ports.clusterID,
            let name = records.first(where: { $0.knows(secret: token.secret) })?.name
        else { throw PeeringRecord.wrongToken }
        var facts: PeerFacts?
        try await self.change(name, "establish") { record, registry throws(ClusterError) in
            try record?.admit(token, from: peer, in: registry, now: UnixSeconds.now().rawValue)
            facts = record.map { self.peerings.ports.facts(for: $0, in: registry) }
        }
        guard let facts else { throw PeeringRecord.wrongToken }
        return facts
    }

    /// A repetition changes nothing, and so writes no line.
    private func change(
        _ name: String, _ action: String, _ edit: (inout PeeringRecord?, Registry) throws(ClusterError) -> Void
    ) async throws(ClusterError) {
        var hasChanged: Bool = false
        try await self.peerings.change(name, DocumentStore(self.peerings.ports, by: Place.of(peer: name))) {
            record, registry throws(ClusterError) in
            let before: PeeringRecord? = record
            try edit(&record, registry)
            hasChanged = record != before
        }
        guard hasChanged else { return }
        self.peerings.logger.notice("a peer has changed its peering", metadata: ["peer": "\(name)", "by": "\(action)"])
        var event = AuditEvent(.rpc, .done, action: "peering \(action)")
        (event.resource, event.agent) = (name, Place.of(peer: name))
        if let failure = await self.audit?.record(beforeAnswering: event) { throw .outcomeUnknown("\(failure)") }
    }
}
