import AccessPolicy
import ClusterAPI
import Forwarding
import Registry
import Units

// Reads with `?dc` that a view answers. This datacenter checks the rights for them.

extension APIRequest {
    /// The place of the view.
    var place: String { self.readsPeer ? Place.of(peer: self.peer) : self.query["dc"] }

    mutating func takeFarRights() {
        let home: Caller = self.caller
        if self.readsPeer, self.uses != nil {
            for use in home.importUses { self.note(use) }
            // The names in the request are not ours.
            self.uses = nil
        }
        (self.homeCaller, self.caller) = (home, home.at(self.place))
    }
}

extension HTTPAPI {
    func hasFarView(for request: APIRequest, _ route: Route) -> Bool {
        guard !request.query.isEmpty, route.subject == .node || route.subject == .service,
            let name = request.query.first("dc"), request.asksForView(isFar: true), !request.received.agent.isLink
        else { return false }
        return self.cluster.isLinked(to: name) && route.view?(request)?.crossesLinks == true
    }

    /// An agent asks its server, and a server asks the other datacenter.
    func askInPlaceOfView(_ request: APIRequest) async throws(APIError) -> APIResponse {
        var request: APIRequest = request
        if let forwarder = self.forwarder {
            request.plan = .server
            try self.checkRates(request)
            return try await self.forward(request, by: forwarder)
        }
        if request.readsPeer, let route = request.route { return try await self.answerPeerRead(request, route) }
        let (server, name): (any ServerAPI, String) = (try self.server, request.query["dc"])
        // A local token would arrive as anonymous, and get an empty list.
        guard request.readsFarView, let route = request.route, let topic = route.view?(request),
            server.currentView?.reading({ $0.accessToken(request.caller.accessor).value?.isLocal }) == true
        else {
            request.plan = .datacenter
            try self.checkRates(request)
            return try await self.answerInOtherDatacenter(request)
        }
        do throws(ClusterError) {
            request.phase = .prefetched(try await server.catalog(of: name).confirmedView(of: topic))
        } catch {
            throw APIError(error)
        }
        request.source = .fetched
        return try await self.handle(request, by: route)
    }

    /// The node that the client has asked decides.
    func wantsWANAddresses(_ request: APIRequest) -> Bool {
        request.isFromAgent ? request.received.agent.translates : self.settings.translatesAddresses
    }

    /// True if the response shows WAN addresses.
    /// - Parameter datacenter: where the rows are from, if a failover has found them.
    public func translates(_ request: APIRequest, rowsOf datacenter: String? = nil) -> Bool {
        guard self.wantsWANAddresses(request), !request.readsPeer else { return false }
        if let datacenter { return request.origin != DatacenterStatus.nodeName(of: datacenter) }
        return request.readsFarView || request.received.agent.isLink
    }
}
