import Certificates
import Logging
import NIOCore
import NIOTLS
import Protocol
import Raft
import Sockets
import Synchronization
import Units

/// The connecting end of one connection: TLS and greeting first, then Raft messages and calls to the peer and the
/// answers from it. It runs on the connection's event loop and never stops reading.
final class InitiatorHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private enum Phase {
        case securing
        case greeting(NodeIdentity)
        case ready(RemotePeer)
        case closed
    }

    private let connection: PeerConnection
    private let attempt: UInt64
    private let verified: VerifiedPeer
    private let liveness: Liveness
    private let settings: TransportSettings
    private var phase = Phase.securing
    private var reader: FrameReader
    private var context: ChannelHandlerContext?
    private let timer: ConnectionTimer = .init()
    private var isDraining = false
    private var unreadPings: Int = 0
    /// False until the channel is active. Until then, the code that opens the channel reports failures.
    private var wasActive = false
    /// Why the connection is about to end, if known.
    private var failure: TransportError?
    /// The generation of the peer.
    private var claim: GenerationGate.Claim?

    init(_ connection: PeerConnection, attempt: UInt64, verified: VerifiedPeer) {
        self.connection = connection
        self.attempt = attempt
        self.verified = verified
        self.settings = connection.surroundings.settings
        self.liveness = Liveness(self.settings)
        self.reader = FrameReader(limit: self.settings.frameBytesBeforeGreeting.rawValue)
    }

    // MARK: Channel events

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    /// The deadline starts here, not in `handlerAdded`, because connecting has its own timeout.
    func channelActive(context: ChannelHandlerContext) {
        self.wasActive = true
        self.timer.set(.now() + self.settings.handshakeTimeout.timeAmount, on: context.eventLoop) {
            self.fail("the TLS handshake or the greeting took too long", context)
        }
        context.fireChannelActive()
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .handshakeCompleted(let negotiated) = event as? TLSUserEvent, case .securing = self.phase {
            self.secured(negotiated, context)
        }
        context.fireUserInboundEventTriggered(event)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if case .closed = self.phase { return }
        self.liveness.bytesArrived()
        let bytes: ByteBuffer = self.unwrapInboundIn(data)
        self.connection.received.wrappingAdd(bytes.readableBytes, ordering: .relaxed)
        self.reader.append(bytes)
        do {
            while self.failure == nil, let frame = try self.reader.next() { self.received(frame, context) }
        } catch {
            self.fail("\(error)", context)
        }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if context.channel.isWritable { self.drain() }
        context.fireChannelWritabilityChanged()
    }

    func channelInactive(context: ChannelHandlerContext) {
        self.ended(context)
        context.fireChannelInactive()
    }

    func handlerRemoved(context: ChannelHandlerContext) { self.ended(context) }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        let security = self.connection.surroundings.security
        if let refusal = security.noteFailure(with: self.verified, error) {
            return self.fail(refusal.text, refusal.code, context)
        }
        self.fail(SocketFailure.text(error), context)
    }

    private func unreachable(_ reason: String) -> TransportError {
        let isNode: Bool = self.verified.identity != nil || self.verified.refusal != nil
        return .unreachable(
            address: self.connection.address, reason: self.verified.refusal?.text ?? reason,
            reached: isNode ? .node : .nothing)
    }

    private func fail(_ reason: String, _ context: ChannelHandlerContext) {
        self.fail(self.unreachable(reason), context)
    }

    private func fail(_ reason: String, _ code: RefusalCode, _ context: ChannelHandlerContext) {
        self.fail(.refused(address: self.connection.address, reason: reason, code: code), context)
    }

    private func fail(_ error: TransportError, _ context: ChannelHandlerContext) {
        if self.failure == nil { self.failure = error }
        context.close(promise: nil)
    }

    private func ended(_ context: ChannelHandlerContext) {
        let phase = self.phase
        self.phase = .closed
        self.timer.cancel()
        self.context = nil
        switch phase {
        case .closed: break
        case .securing, .greeting:
            guard self.wasActive else { return }
            let failure = self.failure ?? self.unreachable("the connection was closed during the handshake")
            self.connection.attemptFailed(self.attempt, context.channel, failure)
        case .ready(let peer):
            let reason =
                switch self.failure {
                case .unreachable(_, let reason, _), .refused(_, let reason, _): reason
                case let other?: other.description
                case nil: "closed by the other side"
                }
            self.connection.connectionLost(peer, reason: reason)
        }
    }

    // MARK: Greeting

    private func secured(_ negotiated: String?, _ context: ChannelHandlerContext) {
        let link: LinkTrust? = self.connection.surroundings.link
        guard negotiated == (link == nil ? ApplicationProtocol.peer : ApplicationProtocol.link) else {
            self.fail("the two sides have no common protocol", context)
            return
        }
        guard let identity = link == nil ? self.verified.identity : self.verified.foreignChain?.identity else {
            self.fail("the other side has no certificate of this cluster", context)
            return
        }
        self.phase = .greeting(identity)
        let surroundings = self.connection.surroundings
        let hello: PeerHello =
            link.map { Greeting.hello(toLink: surroundings.local, isVisit: $0.isVisit) }
            ?? Greeting.hello(surroundings.security.identity, surroundings.local)
        guard let bytes = hello.encoded() else { return }
        var buffer = context.channel.allocator.buffer(capacity: bytes.count + FrameWriter.overhead)
        FrameWriter.write(.hello, call: 0, payload: bytes, into: &buffer)
        self.liveness.write(buffer, to: context)
    }

    private func greeted(_ hello: PeerHello, _ identity: NodeIdentity, _ context: ChannelHandlerContext) {
        let surroundings = self.connection.surroundings
        if surroundings.link != nil { return self.accept(hello, identity, context) }
        let own = surroundings.security.identity
        let address = self.connection.address
        let clusters: ClusterGate? = surroundings.local.clusters
        if let refusal = clusters?.drillComplaint(about: hello, of: identity, own: own) {
            return self.fail(refusal.text, refusal.code, context)
        }
        let mismatch: NodeRefusal? = clusters?.compare(hello, of: identity, own: own)
        self.claim = surroundings.local.generations.hear(hello, from: identity, surroundings.security, clusters)
        if let refusal = self.generationComplaint(about: identity)
            ?? Greeting.complaint(
                about: hello, certified: identity, own: own, local: surroundings.local, security: surroundings.security)
            ?? mismatch
        {
            self.fail(refusal.text, refusal.code.reversed, context)
            return
        }
        guard identity.role == .server else {
            self.fail(.refused(address: address, reason: "\(identity) is not a server"), context)
            return
        }
        guard identity.nodeID != own.nodeID else {
            self.fail(.thisNode(address: address), context)
            return
        }
        // The listener finds out which of the two is the original. Until then, this address must not replace the known one.
        if surroundings.local.identities?.knowsSenior(of: hello.process, as: identity.nodeID) == true {
            return self.fail("another process is connected as \(identity)", context)
        }
        surroundings.local.identities?.noteAccepted()
        self.accept(hello, identity, context)
    }

    /// Why a connected peer is no longer accepted.
    private func complaint(about peer: RemotePeer) -> NodeRefusal? {
        let surroundings: PeerConnection.Surroundings = self.connection.surroundings
        if let link = surroundings.link, let chain = self.verified.foreignChain {
            return surroundings.security.expiry(of: chain)
                ?? link.refusal(LinkPeer(chain)).map { NodeRefusal(.other, $0) }
        }
        return surroundings.security.complaint(about: self.verified, peer)
            ?? self.generationComplaint(about: peer.identity) ?? surroundings.local.identities?.refusal
    }

    private func accept(_ hello: PeerHello, _ identity: NodeIdentity, _ context: ChannelHandlerContext) {
        let peer = Greeting.remote(hello, identity, connection: ConnectionNumbers.next())
        self.timer.cancel()
        self.reader.limit = (self.connection.surroundings.link?.frameBytes ?? self.settings.frameBytes).rawValue
        self.phase = .ready(peer)
        guard self.connection.greeted(self.attempt, context.channel, self, peer) else {
            self.phase = .closed
            context.close(promise: nil)
            return
        }
        self.watch(context)
        self.drain()
    }

    private func generationComplaint(about peer: NodeIdentity) -> NodeRefusal? {
        let surroundings = self.connection.surroundings
        return self.claim.flatMap {
            surroundings.local.generations.complaint(about: peer, $0, own: surroundings.security.identity)
        }
    }

    // MARK: Frames

    private func received(_ frame: FrameReader.Frame, _ context: ChannelHandlerContext) {
        guard case .message(let message) = frame else { return }
        if case .hello(let hello) = message.kind,
            let refusal = NodeRefusal(hello)
        {
            let surroundings = self.connection.surroundings
            if let peer = self.verified.identity {
                let clusters: ClusterGate? = surroundings.local.clusters
                clusters?.compare(hello, of: peer, own: surroundings.security.identity)
                surroundings.local.generations.hear(hello, from: peer, surroundings.security, clusters)
            }
            let mayStop: Bool = self.verified.identity.map(self.mayStopThisNode) == true
            if refusal.code == .copy, mayStop { self.giveUp(after: refusal) }
            self.fail(
                refusal.text, [.outlived, .mayReturn].contains(refusal.code) && !mayStop ? .other : refusal.code,
                context)
            return
        }
        switch (self.phase, message.kind) {
        case (.greeting(let identity), .hello(let hello)): self.greeted(hello, identity, context)
        case (.ready, .response(let response)): self.connection.answered(message.call, response)
        case (.ready(let peer), .reconnect): self.connection.renew(peer)
        case (.ready, .ping(let number)): self.answer(ping: number, context)
        // A one-way frame of a newer version.
        case (.ready, nil) where message.call == 0: break
        case (.closed, _): break
        case (.securing, _), (.greeting, _), (.ready, _): self.fail("an unexpected frame arrived", context)
        }
    }

    /// Agents, and servers that were removed or shut out, have certificates too. Their word must stop no node.
    private func mayStopThisNode(_ peer: NodeIdentity) -> Bool {
        let surroundings: PeerConnection.Surroundings = self.connection.surroundings
        return peer.role == .server && surroundings.security.refusal(of: peer, level: .max) == nil
            && !surroundings.local.generations.ignored.contains(peer.nodeID)
    }

    private func giveUp(after refusal: NodeRefusal) {
        let surroundings: PeerConnection.Surroundings = self.connection.surroundings
        guard let identities = surroundings.local.identities, identities.giveUp(after: refusal) else { return }
        surroundings.logger.error("\(identities.advice)", metadata: ["reason": "\(refusal.text)"])
    }

    // MARK: Keeping alive

    /// A peer that reads nothing gets a few responses at most.
    private func answer(ping number: UInt64, _ context: ChannelHandlerContext) {
        self.unreadPings = context.channel.isWritable ? 0 : self.unreadPings + 1
        guard self.unreadPings < 64, self.connection.surroundings.local.identities?.refusal == nil else { return }
        self.liveness.write(.ping(number), to: context)
        self.connection.surroundings.local.identities?.notePing()
    }

    private func watch(_ context: ChannelHandlerContext) {
        self.timer.set(self.liveness.nextCheck(), on: context.eventLoop) {
            guard case .ready(let peer) = self.phase else { return }
            if self.liveness.isDead {
                self.fail("no data arrived for \(self.settings.idleTimeout)", context)
                return
            }
            if let refusal = self.complaint(about: peer) {
                self.fail(refusal.text, refusal.code.reversed, context)
                return
            }
            if self.connection.surroundings.security.hasChangedAuthority(since: self.verified) {
                self.connection.renew(peer)
            }
            // While data waits to be written, a keep-alive is unnecessary.
            if self.liveness.keepAliveIsDue(), context.channel.isWritable {
                var buffer = context.channel.allocator.buffer(capacity: 4)
                FrameWriter.writeKeepAlive(into: &buffer)
                self.liveness.write(buffer, to: context)
            }
            self.watch(context)
        }
    }

    // MARK: Writing

    /// Writes queued data as long as the socket accepts it, with one flush for each batch. The rest stays in the
    /// bounded queues of the connection.
    func drain() {
        guard case .ready(let peer) = self.phase, !self.isDraining, let context = self.context else { return }
        self.isDraining = true
        defer { self.isDraining = false }
        while context.channel.isWritable {
            let batch = self.connection.nextBatch(for: peer)
            if batch.isEmpty { return }
            var buffer = context.channel.allocator.buffer(capacity: FrameWriter.firstCapacity)
            self.write(batch, to: peer, into: &buffer)
            self.liveness.write(buffer, to: context)
        }
    }

    private func write(_ batch: PeerConnection.Batch, to peer: RemotePeer, into buffer: inout ByteBuffer) {
        let limit = self.settings.frameBytes.rawValue - FrameWriter.overhead
        // Drop messages for a node that had this address before.
        for message in batch.raft where message.to == peer.identity.nodeID {
            guard let bytes = RaftWire.encode(message).wireBytes, bytes.count <= limit else {
                self.connection.surroundings.logger.error("a Raft message is too large to send")
                continue
            }
            FrameWriter.write(.raft, call: 0, payload: bytes, into: &buffer)
        }
        for number in batch.cancels { FrameWriter.write(.cancel, call: number, payload: [], into: &buffer) }
        for (number, request) in batch.requests {
            FrameWriter.write(.request, call: number, payload: request, into: &buffer)
        }
    }
}
