import AccessPolicy
import ClusterAPI
import Forwarding
import JSON
import NIOCore
import Protocol
import Registry
import Threads
import Units

// Requests for another datacenter, and from one. To that datacenter, this server is what a client agent is to its server.
extension HTTPAPI {
    /// The datacenter that the request names. Nil if this one answers.
    func otherDatacenter(of request: APIRequest, _ route: Route) -> String? {
        let readsBody: Bool = route.traits.contains(.datacenterInBody) && self.mayHaveLinks
        guard readsBody || !request.query.isEmpty, !route.isLocal else { return nil }
        var name: String = request.query["dc"]
        // The handler reports a body that can't be read.
        if readsBody, case .object(let fields)? = try? request.json(),
            let written = JSONFields(fields)["Datacenter"]?.text, !written.isEmpty
        {
            name = written
        }
        return self.isThisDatacenter(name) ? nil : name
    }

    /// A node may be configured with the name of a linked datacenter by mistake. It must not answer for that one.
    func isThisDatacenter(_ name: String) -> Bool {
        name.isEmpty || name == self.cluster.identity.datacenter && !self.cluster.otherDatacenters.contains(name)
    }

    /// On a server, it is true from the first token or link on, and while the server has no state.
    var mayHaveLinks: Bool {
        guard self.datacenters != nil, let server = try? self.server else {
            return !self.cluster.otherDatacenters.isEmpty
        }
        return server.currentView?.reading { $0.hasLinksDocument } ?? true
    }

    /// The other datacenter checks the rights.
    func answerInOtherDatacenter(_ request: APIRequest) async throws(APIError) -> APIResponse {
        // A server that has just started knows its links only with its state.
        let state: ReadView = try await self.view(.stale)
        guard let route = request.route, let name = self.otherDatacenter(of: request, route) else {
            return try await self.answerByRoute(request)
        }
        guard !request.received.agent.isLink, let link = self.datacenters?.forwarder(to: name) else {
            var error = APIError(500, "No path to datacenter")
            // The link may have ended since an earlier attempt of this write.
            error.isNotPlaced = self.datacenters != nil
            throw route.isMarkedRead ? error.marked : error
        }
        return try await self.send(request, over: link, state)
    }

    func isLocalToken(_ token: String, in state: ReadView) throws(APIError) -> Bool {
        guard self.callers.isEnabled, !token.isEmpty else { return false }
        let secrets: TokenSecrets = try self.server.tokenSecrets
        return state.reading { $0.accessToken(withSecretHash: secrets.hash(token, in: $0)).value?.isLocal == true }
    }

    func send(_ request: APIRequest, over link: any HTTPForwarder, _ state: ReadView) async throws(APIError)
        -> APIResponse
    {
        // Watches must not hold up renewals and revocations.
        let isVital: Bool = request.mayChange && request.route?.isVital == true
        let slot: Quota.Reservation = try self.startWaiting(request, wasAdmitted: isVital)
        defer { withExtendedLifetime(slot) {} }
        var token: String = self.usedToken(of: request)
        if try self.isLocalToken(token, in: state) { token = "" }
        let sent: APIRequest =
            request.query.has("token")
            ? try request.asking(with: request.query.parameters.filter { $0.name != "token" }) : request
        // The other side counts wrong tokens by address.
        let client: String =
            request.client.address.isEmpty ? self.cluster.identity.advertiseAddress : request.client.address
        let node: String = request.origin ?? self.cluster.identity.nodeName
        return try await self.forward(
            sent, by: FarRequest(link, token: token, client: client, node: node, timeLimit: request.timeLimit))
    }

    /// Answers a request that a server of another datacenter has forwarded.
    public func respond(
        to peer: PeerHTTPRequest, within milliseconds: UInt32, fromDatacenter name: String
    ) async -> PeerHTTPResponse {
        let origin: String = DatacenterStatus.nodeName(of: name)
        let peer: PeerHTTPRequest = FarRequest.received(peer, from: origin, within: milliseconds)
        return await self.respond(to: peer, origin: origin, isLink: true)
    }

    func refusal(ofFar request: APIRequest) -> APIError? {
        guard let route = request.route, route.crossesLinks else {
            return APIError(
                403, "other datacenters can't use this route: ask a node of \(self.cluster.identity.datacenter)")
        }
        // Consul would apply a repeated write twice.
        guard self.isRelayed(route), (self.relay as? any LinkedRelay)?.takesFarRequests != true else { return nil }
        var refusal = APIError(503, "\(self.cluster.identity.datacenter) answers this when its migration is finished")
        refusal.isNotPlaced = true
        return refusal
    }
}

/// The relay of a server that may have links.
public protocol LinkedRelay: Relay {
    /// True if the other datacenters send each write only once.
    var takesFarRequests: Bool { get }
}

extension APIRequest {
    /// True if a server of another datacenter asks for itself. A client's request always has an address.
    public var isOwnCallOfLink: Bool { self.received.agent.isLink && self.client.address.isEmpty }
}
