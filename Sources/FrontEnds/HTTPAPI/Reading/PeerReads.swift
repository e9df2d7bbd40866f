import AccessPolicy
import ClusterAPI
import Registry
import Units

// Reads with `?peer`. A view of the imported rows answers them in every consistency mode. The peer is never asked.

extension APIRequest {
    /// The peer whose rows answer; "" for none.
    public var peer: String { self.readsPeer ? self.query["peer"].lowercased() : "" }

    /// A read without a topic is about something that no peer exports. It finds nothing among the nodes.
    func peerTopic(of route: Route) -> ViewTopic { (route.view?(self) ?? ViewTopic.nodes).at(self.place) }
}

extension HTTPAPI {
    /// The state of an unknown peer.
    private static let noRows = ReadView(registry: Registry(), lastContact: .zero, knownLeader: true)

    /// At a server, for a read that has found no view that it accepts.
    func answerPeerRead(_ request: APIRequest, _ route: Route) async throws(APIError) -> APIResponse {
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
            guard error.isNoPath || wasUnknown && error == .unreachablePeer else {
                var failure = APIError(error)
                failure.hasLostView = self.forwarder != nil
                throw failure
            }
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
