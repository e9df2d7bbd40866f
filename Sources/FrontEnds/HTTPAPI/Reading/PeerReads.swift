import AccessPolicy
import ClusterAPI
import Registry
import Units

// Reads with `?peer`. A view of the imported rows answers them in every consistency mode. The peer is never asked.

extension APIRequest {
    /// The peer whose rows answer; "" for none.
    var peer: String { self.readsPeer ? self.query["peer"].lowercased() : "" }

    /// A read without a topic is about something that no peer exports. It finds nothing among the nodes.
    func peerTopic(of route: Route) -> ViewTopic { (route.view?(self) ?? ViewTopic.nodes).at(self.place) }
}

extension HTTPAPI {
    /// The state of an unknown peer.
    private static let noRows = ReadView(registry: Registry(), lastContact: .zero, knownLeader: true)

    /// With `?dc`, the name is that of the other datacenter's peer.
    func dispatchPeerRead(_ request: inout APIRequest, _ route: Route) throws(APIError) -> Dispatch {
        if let forwarder = self.forwarder {
            guard request.asksForView(isFar: true), self.isThisDatacenter(request.query["dc"]),
                self.cluster.peerNames.contains(request.query["peer"].lowercased()), !self.isRelayed(route)
            else {
                try self.checkRates(request)
                return .forward(forwarder)
            }
        } else if let datacenter = self.otherDatacenter(of: request, route) {
            return .travel(datacenter)
        } else if !request.hasPassedRelay, self.isRelayed(route) {
            return .relay
        }
        (request.readsPeer, request.homeCaller) = (true, Caller.nobody)
        return try self.authorize(&request, to: route) ? .view(route) : .identify
    }

    /// At a server, for a read that has found no view that it accepts.
    func answerPeerRead(_ request: APIRequest, _ route: Route) async throws(APIError) -> APIResponse {
        try self.checkRates(request)
        let topic: ViewTopic = request.peerTopic(of: route)
        if try await self.peerView(of: topic).isSilent(beyond: request.greatestAge) {
            throw APIError(
                500, "the peer has been silent for longer than the request allows: serai peering list shows why")
        }
        var request: APIRequest = request
        request.source = .view(topic, isCacheHit: false)
        return try await self.handle(request, by: route)
    }

    /// - Parameter wasUnknown: true for a watch that began before the peering. It goes on until the first rows arrive.
    func peerView(of topic: ViewTopic, wasUnknown: Bool = false) async throws(APIError) -> ReadView {
        do throws(ClusterError) {
            return try await self.cluster.view(of: topic, timeout: self.settings.readTimeout).view
        } catch {
            guard error.isNoPath || wasUnknown && error == .unreachablePeer else { throw APIError(error) }
            return Self.noRows
        }
    }

    /// An unknown peer has no view to wait on, so its watches look once a second. The next look reports any error.
    func waitForPeer(_ topic: ViewTopic, after index: LogIndex, timeout: Nanoseconds) async {
        if index.rawValue > 0, (try? await self.cluster.waitForChange(of: topic, after: index, timeout: timeout)) != nil
        {
            return
        }
        _ = try? await self.surroundings.pause(min(timeout, .seconds(1)))
    }
}
