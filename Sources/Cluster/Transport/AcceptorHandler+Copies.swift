import Certificates
import NIOCore
import Protocol
import Units

// The accepting end's part of `IdentityGuard`.
extension AcceptorHandler {
    /// Accepts the peer unless it is a copy. That may take until its original has answered.
    func acceptUnlessCopy(_ hello: PeerHello, _ identity: NodeIdentity, _ context: ChannelHandlerContext) {
        guard let identities = self.surroundings.local.identities, hello.process.id != 0 else {
            return self.accept(hello, identity, context)
        }
        let loop: any EventLoop = context.eventLoop
        let bound = NIOLoopBound(self, eventLoop: loop)
        let peer = IdentityGuard.Connection(
            node: identity, holder: self.holder(of: identity), process: hello.process,
            ping: { loop.flatSubmit { bound.value.ping(on: loop) } },
            refuse: { refusal in loop.execute { bound.value.refuse(identity, refusal) } })
        if identity.role == .server, identity.nodeID == self.surroundings.security.identity.nodeID {
            guard let refusal = identities.refusal(ofTwin: peer) else { return self.accept(hello, identity, context) }
            return self.refuse(identity, refusal)
        }
        guard identities.mustWait(peer) else { return self.accept(hello, of: peer) }
        Task {
            if let refusal = await identities.compare(peer, acceptedMs: peer.process.acceptedMs, wakesJuniors: false) {
                return peer.refuse(refusal)
            }
            loop.execute { bound.value.accept(hello, of: peer) }
        }
    }

    /// Empty servers certify any key under any id. An agent with another key is no copy, and must not push out the owner of the id.
    func holder(of peer: NodeIdentity) -> NodeID {
        guard peer.role == .agent, let key = self.verified.chain?.key else { return peer.nodeID }
        return KeyHash(hashing: key.bytes + peer.nodeID.uuid.utf8).nodeID
    }

    private func accept(_ hello: PeerHello, of peer: IdentityGuard.Connection) {
        guard let context = self.context else { return }
        if self.surroundings.local.identities?.isFull(for: peer.holder) == true {
            return self.refuse(
                peer.node, NodeRefusal(.unable, "this server has too many connections of \(peer.node.name)"))
        }
        self.surroundings.local.identities?.add(peer, number: self.number)
        self.accept(hello, peer.node, context)
    }

    private func refuse(_ peer: NodeIdentity, _ refusal: NodeRefusal) {
        if let context = self.context { self.turnAway(peer, refusal, context) }
    }

    private func ping(on loop: any EventLoop) -> EventLoopFuture<Bool> {
        guard let context = self.context else { return loop.makeSucceededFuture(false) }
        let answers: EventLoopPromise<Bool> = loop.makePromise()
        let number: UInt64 = self.pings.begin(answers)
        self.liveness.write(.ping(number), to: context)
        loop.assumeIsolated().scheduleTask(in: IdentityGuard.pingTimeout.timeAmount) {
            guard let late = self.pings.take(number) else { return }
            self.ended()
            context.close(promise: nil)
            late.succeed(false)
        }
        return answers.futureResult
    }

    /// Not nil if this server is a copy itself.
    var ownRefusal: NodeRefusal? {
        self.surroundings.local.identities?.refusal.map { _ in
            NodeRefusal(.unable, "this server is a copy of another one")
        }
    }
}
