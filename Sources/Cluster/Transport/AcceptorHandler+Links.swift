import Certificates
import NIOCore
import Protocol
import Units

// The requests of another cluster's server.
extension AcceptorHandler {
    /// Closes the connection unless the peer is accepted.
    /// - Parameter isVisit: true if the peer needs no link.
    func refuses(link chain: VerifiedChain, isVisit: Bool = false, _ context: ChannelHandlerContext) -> Bool {
        guard let refusal = self.refusal(ofLink: chain, isVisit: isVisit) else { return false }
        self.turnAway(refusal.text, refusal.code, context)
        return true
    }

    /// Closes the connection if the peer's cluster has too many.
    /// - Returns: the largest frame that the peer may send.
    func takePlace(for peer: LinkPeer, _ context: ChannelHandlerContext) -> ByteCount? {
        guard let limits = self.surroundings.links?.limits(of: peer) else {
            return self.surroundings.settings.frameBytes
        }
        if self.surroundings.registry.count(self.number, for: peer.cluster, atMost: limits.connections) {
            return limits.frameBytes
        }
        self.turnAway("a peer may have \(limits.connections) connections to a server", context)
        return nil
    }

    private func refusal(ofLink chain: VerifiedChain, isVisit: Bool) -> NodeRefusal? {
        if self.surroundings.local.clusters?.isDrill == true { return LinkTrust.refusalInDrill }
        guard let links = self.surroundings.links, self.surroundings.local.generations.successor == nil else {
            return NodeRefusal(.unable, "this server is from before a recovery")
        }
        return self.ownRefusal ?? self.surroundings.security.expiry(of: chain)
            ?? (isVisit ? nil : links.refusal(of: LinkPeer(chain)))
    }

    func received(_ frame: PeerFrame, fromLink peer: LinkPeer, isVisit: Bool, _ context: ChannelHandlerContext) {
        if case .cancel = frame.kind {
            self.replies?.cancel(frame.call)
            return
        }
        guard case .request(let request) = frame.kind, frame.call != 0, let links = self.surroundings.links else {
            return self.turnAway("another cluster may only send requests", context)
        }
        if isVisit { self.joinRequests += 1 }
        guard self.joinRequests <= Self.joinRequestsMax else { return self.turnAway("too many requests", context) }
        guard self.admit(frame.call, context) else { return }
        self.replies?.run(frame.call, overflow: ReplyQueue.Overflow(request)) {
            guard case .http(let http) = request.kind else {
                return .failure(.denied, "another cluster may not send this request")
            }
            if isVisit { return await links.answer(http, fromVisitor: peer) }
            return await links.answer(http, within: request.timeoutMs, from: peer)
        }
    }
}
