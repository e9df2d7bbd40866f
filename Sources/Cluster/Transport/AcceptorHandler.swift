import Certificates
import Logging
import NIOCore
import NIOTLS
import Protocol
import Raft
import Sockets
import Threads
import Units

/// The accepting end of one connection: TLS and greeting first, then calls and Raft messages from the peer and the
/// answers to it. It runs on the connection's event loop.
final class AcceptorHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// The state that all connections of a listener share.
    struct Surroundings: Sendable {
        let security: TransportSecurity
        let local: LocalPeer
        let handler: any PeerHandler
        let links: (any LinkHandler)?
        let settings: TransportSettings
        let logger: Logger
        let registry: AcceptedConnections
        let replyBudget: ReplyQueue.Budget
        let logThrottle = LogThrottle()
    }

    private enum Phase {
        case securing
        case greeting(NodeIdentity)
        /// The peer waits for the response to its greeting.
        case comparing
        case ready(RemotePeer)
        /// A new agent without a certificate, which may only request one.
        case joining
        case linkGreeting(VerifiedChain)
        /// A server of another cluster. It stays among the listener's strangers.
        case link(LinkPeer, isVisit: Bool)
        case closed
    }

    let surroundings: Surroundings
    let verified: VerifiedPeer
    let number: UInt64
    let liveness: Liveness
    var pings = Pings()
    private var phase = Phase.securing
    private var reader: FrameReader
    private var raftBurst: [Raft.Message] = []
    private(set) var replies: Replies?
    private(set) var context: ChannelHandlerContext?
    private let timer: ConnectionTimer = .init()
    private var acceptedUntil: NIODeadline = .distantPast
    private var isDraining = false
    private var isReading: Bool = true
    private var carriesLease: Bool = false
    private var isSecured = false
    private var hasAskedToReconnect = false
    var joinRequests = 0
    /// The generation of the peer, and the version of the gate that has last accepted it.
    var accepted: (claim: GenerationGate.Claim, version: UInt64)?
    /// This server's generation at the greeting. The peer hears of a later one in its next greeting.
    var greetedIn: Generation?
    private var logger: Logger

    init(_ surroundings: Surroundings, verified: VerifiedPeer, number: UInt64) {
        self.surroundings = surroundings
        self.verified = verified
        self.number = number
        self.liveness = Liveness(surroundings.settings)
        self.reader = FrameReader(limit: surroundings.settings.frameBytesBeforeGreeting.rawValue)
        self.logger = surroundings.logger
    }

    // MARK: Channel events

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        self.logger[metadataKey: "remote"] = "\(context.remoteAddress?.description ?? "unknown")"
        let settings = self.surroundings.settings
        self.replies = Replies(
            self, on: context.eventLoop, settings: settings, budget: self.surroundings.replyBudget)
        self.closeAfter(settings.handshakeTimeout, "the TLS handshake or the greeting took too long")
    }

    func handlerRemoved(context: ChannelHandlerContext) { self.ended() }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .handshakeCompleted(let negotiated) = event as? TLSUserEvent {
            self.secured(negotiated, context)
        }
        context.fireUserInboundEventTriggered(event)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if case .closed = self.phase { return }
        self.liveness.bytesArrived()
        self.reader.append(self.unwrapInboundIn(data))
        do {
            while !self.isClosed, let frame = try self.reader.next() { self.received(frame, context) }
        } catch {
            self.turnAway("\(error)", context)
        }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        if !self.raftBurst.isEmpty, case .ready(let peer) = self.phase {
            let burst = self.raftBurst
            self.raftBurst = []
            self.surroundings.handler.received(raft: burst, from: peer.identity)
        }
        if self.carriesLease { self.adjustReading(context) }
        context.fireChannelReadComplete()
    }

    /// If a peer does not read its answers, stop reading its requests. This limits the memory that the peer can occupy.
    /// The connecting side never stops reading, so the two ends can't block each other.
    private func adjustReading(_ context: ChannelHandlerContext) {
        // An agent must be able to renew its lease while large views are on their way to it.
        let reads: Bool = context.channel.isWritable || (self.carriesLease && self.replies?.readyCount ?? 0 < 8192)
        if reads == exchange(&self.isReading, with: reads) { return }
        context.channel.setOption(.autoRead, value: reads).assumeIsolated().whenFailure { _ in
            context.close(promise: nil)
        }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        self.adjustReading(context)
        if context.channel.isWritable { self.drainReplies() }
        context.fireChannelWritabilityChanged()
    }

    func channelInactive(context: ChannelHandlerContext) {
        self.ended()
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if !self.isClosed {
            let reason = self.verified.refusal?.text ?? Self.text(error)
            let isNew = self.surroundings.logThrottle.isNew(reason, of: context.remoteAddress?.ipAddress ?? "")
            self.logger.log(level: isNew ? .info : .debug, "connection failed", metadata: ["reason": "\(reason)"])
        }
        context.close(promise: nil)
    }

    private var isClosed: Bool {
        if case .closed = self.phase { return true }
        return false
    }

    /// The connection is closed or about to be closed.
    func ended() {
        let phase = self.phase
        self.phase = .closed
        self.timer.cancel()
        self.replies?.close()
        self.raftBurst = []
        // Break the reference cycle handler → replies → handler.
        self.replies = nil
        self.context = nil
        for ping in self.pings.takeAll() { ping.succeed(false) }
        if case .ready(let peer) = phase {
            self.surroundings.local.identities?.remove(self.number, of: self.holder(of: peer.identity))
            self.logger.debug("connection closed")
            self.surroundings.handler.peerDown(peer)
        }
    }

    private func closeAfter(_ delay: Nanoseconds, _ reason: String) {
        guard let context = self.context else { return }
        self.timer.set(.now() + delay.timeAmount, on: context.eventLoop) {
            let isNew = self.surroundings.logThrottle.isNew(reason, of: context.remoteAddress?.ipAddress ?? "")
            self.turnAway(reason, context, isRepeated: !isNew)
        }
    }

    // MARK: Before the peer is known

    private func secured(_ negotiated: String?, _ context: ChannelHandlerContext) {
        guard case .securing = self.phase else { return }
        self.isSecured = true
        switch negotiated {
        case ApplicationProtocol.join:
            self.phase = .joining
            self.closeAfter(self.surroundings.settings.joinTimeout, "joining took too long")
        case ApplicationProtocol.peer:
            guard let identity = self.verified.identity else {
                self.turnAway("a certificate of this cluster is required", context)
                return
            }
            self.logger[metadataKey: "peer"] = "\(identity)"
            self.phase = .greeting(identity)
        case ApplicationProtocol.link:
            guard let chain = self.verified.foreignChain else {
                return self.turnAway("the certificate of another cluster's server is required", context)
            }
            self.phase = .linkGreeting(chain)
        default:
            self.turnAway("the two sides have no common protocol", context)
        }
    }

    private func received(_ frame: FrameReader.Frame, _ context: ChannelHandlerContext) {
        switch (self.phase, frame) {
        case (.closed, _): break
        case (.securing, _): self.turnAway("data arrived before the end of the TLS handshake", context)
        case (.greeting(let identity), .message(let message)): self.greeted(message, identity, context)
        case (.linkGreeting(let chain), .message(let message)): self.greeted(message, byLink: chain, context)
        case (.link(let peer, let isVisit), .message(let message)):
            self.received(message, fromLink: peer, isVisit: isVisit, context)
        case (.greeting, .keepAlive), (.linkGreeting, .keepAlive):
            self.turnAway("the first frame must be a greeting", context)
        case (.comparing, _): self.turnAway("data arrived before the end of the greeting", context)
        case (.joining, .message(let message)): self.asked(message, context)
        case (.joining, .keepAlive): break
        case (.ready, .keepAlive), (.link, .keepAlive): self.echoKeepAlive(context)
        case (.ready(let peer), .message(let message)):
            if self.keepsGeneration(peer.identity, context) { self.received(message, from: peer, context) }
        }
    }

    private func greeted(_ frame: PeerFrame, _ identity: NodeIdentity, _ context: ChannelHandlerContext) {
        guard case .hello(let hello) = frame.kind else {
            self.turnAway("the first frame must be a greeting", context)
            return
        }
        let security = self.surroundings.security
        let own = security.identity
        let clusters: ClusterGate? = self.surroundings.local.clusters
        if let refusal = clusters?.drillComplaint(about: hello, of: identity, own: own) {
            return self.turnAway(identity, refusal, context)
        }
        let mismatch: NodeRefusal? = clusters?.compare(hello, of: identity, own: own)
        guard self.acceptsGeneration(of: hello, identity, context) else { return }
        if let refusal = self.ownRefusal
            ?? Greeting.complaint(
                about: hello, certified: identity, own: own, local: self.surroundings.local, security: security)
            ?? mismatch
        {
            return self.turnAway(identity, refusal, context)
        }
        self.phase = .comparing
        self.acceptUnlessCopy(hello, identity, context)
    }

    private func greeted(_ frame: PeerFrame, byLink chain: VerifiedChain, _ context: ChannelHandlerContext) {
        guard frame.hello.version == Greeting.version else { return self.turnAway("unknown greeting", context) }
        let isVisit: Bool = frame.hello.role == LinkTrust.visitor
        if self.refuses(link: chain, isVisit: isVisit, context) { return }
        guard let frameBytes = isVisit ? ByteCount(0) : self.takePlace(for: LinkPeer(chain), context) else { return }
        self.phase = .link(LinkPeer(chain), isVisit: isVisit)
        self.write(hello: Greeting.hello(toLink: self.surroundings.local), context)
        if isVisit { return self.closeAfter(self.surroundings.settings.joinTimeout, "joining took too long") }
        self.reader.limit = frameBytes.rawValue
        self.watch(context)
    }

    func accept(_ hello: PeerHello, _ identity: NodeIdentity, _ context: ChannelHandlerContext) {
        let peer = Greeting.remote(hello, identity, connection: self.number)
        (self.phase, self.liveness.isOfAgent) = (.ready(peer), identity.role == .agent)
        self.reader.limit = self.surroundings.settings.frameBytes.rawValue
        self.timer.cancel()
        let accepted = AcceptedPeer(
            remote: peer, nodeKey: self.verified.chain?.key, peerKey: self.verified.authority?.number ?? 0,
            ownKey: self.verified.ownKey)
        self.surroundings.registry.identified(self.number, as: accepted)
        self.logger.debug("peer accepted", metadata: ["address": "\(peer.rpcAddress)"])
        self.surroundings.handler.peerUp(peer)
        self.watch(context)
        // If this node has connected to itself, the other end detects it by the node id in this greeting.
        self.write(hello: Greeting.hello(self.surroundings.security.identity, self.surroundings.local), context)
    }

    /// Checks at intervals whether the peer is alive and still accepted.
    private func watch(_ context: ChannelHandlerContext) {
        // Thousands of timers would keep a server busy. `isAccepted` also runs before requests and answers.
        let isOneOfMany: Bool = self.liveness.isOfAgent && self.surroundings.registry.count > 256
        let due: NIODeadline = self.liveness.nextCheck(after: isOneOfMany ? 4 : 1)
        self.timer.set(due, on: context.eventLoop) {
            self.acceptedUntil = .distantPast
            if self.liveness.isDead {
                self.turnAway("no data arrived for \(self.surroundings.settings.idleTimeout)", context)
            } else if self.isAccepted(context) {
                self.watch(context)
            }
        }
    }

    /// Closes the connection if the peer is no longer accepted. It looks at most once in an interval.
    private func isAccepted(_ context: ChannelHandlerContext) -> Bool {
        if case .link(_, isVisit: false) = self.phase, let chain = self.verified.foreignChain {
            if self.surroundings.security.hasChangedAuthority(since: self.verified) { self.askToReconnect(context) }
            return !self.refuses(link: chain, context)
        }
        guard case .ready(let peer) = self.phase, NIODeadline.now() >= self.acceptedUntil else { return !self.isClosed }
        self.acceptedUntil = self.liveness.nextCheck()
        if let refusal = self.ownRefusal ?? self.surroundings.security.complaint(about: self.verified, peer) {
            self.turnAway(peer.identity, refusal, context)
        } else if self.keepsGeneration(peer.identity, context),
            self.surroundings.security.hasChangedAuthority(since: self.verified)
                || self.surroundings.local.generations.own != self.greetedIn
        {
            self.askToReconnect(context)
        }
        return !self.isClosed
    }

    /// Only the connecting side can replace a connection without a gap.
    private func askToReconnect(_ context: ChannelHandlerContext) {
        if !exchange(&self.hasAskedToReconnect, with: true) {
            self.liveness.write(.reconnect(PeerReconnect()), to: context)
        }
    }

    // MARK: From a known peer

    private func received(_ frame: PeerFrame, from peer: RemotePeer, _ context: ChannelHandlerContext) {
        switch frame.kind {
        case .raft(let wire): self.received(raft: wire, from: peer.identity, context)
        case .request(let request): self.received(request, call: frame.call, from: peer.identity, context)
        case .cancel: self.replies?.cancel(frame.call)
        case .hello: self.turnAway("a second greeting arrived", context)
        case .reconnect: break
        case .ping(let number):
            self.pings.take(number)?.succeed(
                peer.identity.role == .server || self.surroundings.security.complaint(aboutKeyOf: self.verified) == nil)
        case .response: self.turnAway("a response arrived, but no request was sent", context)
        case nil:
            // The frame comes from a newer version. Ignore one-way frames, but answer calls.
            if frame.call != 0 { self.replies?.refuse(frame.call, .failure(.unsupported, "unknown kind of frame")) }
        }
    }

    private func received(raft wire: PeerRaftMessage, from peer: NodeIdentity, _ context: ChannelHandlerContext) {
        guard peer.role == .server else {
            self.turnAway("a client agent may not send Raft messages", context)
            return
        }
        do throws(RaftWireError) {
            let message = try RaftWire.decode(wire)
            guard message.from == peer.nodeID else {
                self.turnAway("\(peer.nodeID) sent a Raft message in the name of \(message.from)", context)
                return
            }
            // The message is for a node that had this address before. Drop it, because Raft tolerates lost messages.
            guard message.to == self.surroundings.security.identity.nodeID else { return }
            self.raftBurst.append(message)
        } catch {
            self.turnAway("malformed Raft message: \(error)", context)
        }
    }

    private func received(
        _ request: PeerRequest, call: UInt64, from peer: NodeIdentity, _ context: ChannelHandlerContext
    ) {
        guard call != 0, let replies = self.replies else {
            self.turnAway("a request without a number arrived", context)
            return
        }
        let handler = self.surroundings.handler
        // A restore can give the id to another key at any moment, also one that a starting server applies again.
        if peer.role == .agent, let refusal = self.surroundings.security.complaint(aboutKeyOf: self.verified) {
            return self.turnAway(peer, refusal, context)
        }
        guard self.isAccepted(context), self.admit(call, context) else { return }
        if case .leaseKeep? = request.kind { self.carriesLease = true }
        let overflow = ReplyQueue.Overflow(request)
        let reply: @Sendable (PeerResponse) -> Void = { replies.finish(call, $0, overflow: overflow) }
        let isTaken =
            switch request.kind {
            case .propose(let proposal) where request.token.isEmpty:
                handler.propose(proposal.envelope, from: peer, reply: reply)
            case .http(let http): handler.answer(http, from: peer, on: context.eventLoop, reply: reply)
            case .leaseKeep(let keep): handler.answer(keep, from: peer).map { self.send($0, to: call) } != nil
            case .view(let view):
                handler.answer(view, from: peer, reply: reply).map { replies.note(for: call, cancel: $0) } != nil
            default: false
            }
        if isTaken { return }
        replies.run(call, startsOnLoop: request.startsOnLoop, overflow: overflow) {
            await handler.handle(request, from: peer)
        }
    }

    private func send(_ response: PeerResponse, to call: UInt64) {
        self.replies?.finishOnLoop(call, response)
        self.drainReplies()
    }

    func admit(_ call: UInt64, _ context: ChannelHandlerContext) -> Bool {
        guard let replies = self.replies else { return false }
        switch replies.begin(call) {
        case .admitted: return true
        case .duplicate:
            self.turnAway("call number \(call) is used twice", context)
            return false
        case .full:
            let limit = self.surroundings.settings.inboundCallsMax
            replies.refuse(call, .failure(.tooMany, "more than \(limit) calls at the same time", notProposed: true))
            return false
        }
    }

    func start(
        _ call: UInt64, _ context: ChannelHandlerContext, _ answer: @escaping @Sendable () async -> PeerResponse
    ) {
        guard self.admit(call, context), let replies = self.replies else { return }
        replies.run(call, answer)
    }

    // MARK: Writing

    /// Writes the available answers as long as the socket accepts data. The others stay queued and still count towards
    /// the limit of running calls.
    func drainReplies() {
        guard !self.isDraining, let context = self.context, self.isAccepted(context), let replies = self.replies else {
            return
        }
        self.isDraining = true
        defer { self.isDraining = false }
        while context.channel.isWritable {
            var buffer = context.channel.allocator.buffer(capacity: FrameWriter.firstCapacity)
            let isFull: Bool = replies.writeBatch(into: &buffer)
            if buffer.readableBytes == 0 { return }
            self.liveness.write(buffer, to: context)
            if isFull { return context.eventLoop.afterPolling { self.drainReplies() } }
        }
    }

    private func echoKeepAlive(_ context: ChannelHandlerContext) {
        // While data waits to be written, an echo is unnecessary, and echoes would pile up.
        guard context.channel.isWritable else { return }
        var buffer = context.channel.allocator.buffer(capacity: 4)
        FrameWriter.writeKeepAlive(into: &buffer)
        self.liveness.write(buffer, to: context)
    }

    private func write(
        hello: PeerHello, _ context: ChannelHandlerContext, promise: EventLoopPromise<Void>? = nil
    ) {
        guard let bytes = hello.encoded() else { return }
        var buffer = context.channel.allocator.buffer(capacity: bytes.count + FrameWriter.overhead)
        FrameWriter.write(.hello, call: 0, payload: bytes, into: &buffer)
        self.liveness.write(buffer, to: context, promise: promise)
    }

    func turnAway(_ reason: String, _ context: ChannelHandlerContext, isRepeated: Bool = false) {
        self.turnAway(reason, .other, context, isRepeated: isRepeated)
    }

    /// A node has several connections, and tries again each second. The log has its refusal once.
    func turnAway(_ peer: NodeIdentity, _ refusal: NodeRefusal, _ context: ChannelHandlerContext) {
        let isNew: Bool = self.surroundings.logThrottle.isNew(refusal.text, of: "\(peer)")
        self.turnAway(refusal.text, refusal.code, context, isRepeated: !isNew)
    }

    /// Tells the peer the reason and closes the connection. Later frames from the peer are ignored.
    func turnAway(
        _ reason: String, _ code: RefusalCode, _ context: ChannelHandlerContext, isRepeated: Bool = false
    ) {
        if self.isClosed { return }
        // Anybody can make a cluster, so those are throttled for every reason.
        let isQuiet: Bool =
            isRepeated
            || self.verified.foreignChain != nil
                && !self.surroundings.logThrottle.isNew(reason, of: context.remoteAddress?.ipAddress ?? "")
        self.logger.log(
            level: isQuiet ? .debug : .warning, "connection closed by this side", metadata: ["reason": "\(reason)"])
        guard self.isSecured else {
            self.ended()
            context.close(promise: nil)
            return
        }
        self.ended()
        let written = context.eventLoop.makePromise(of: Void.self)
        written.futureResult.assumeIsolated().whenComplete { _ in context.close(promise: nil) }
        var refusal = Greeting.refusal(NodeRefusal(code, reason))
        if self.accepted != nil { refusal = self.surroundings.local.generations.refusal(refusal) }
        if self.accepted != nil, self.verified.identity?.role == .server {
            self.surroundings.local.clusters?.describe(in: &refusal)
        }
        self.write(hello: refusal, context, promise: written)
        // Give the peer this much time to read the text. One that does not read must not keep the connection open.
        context.eventLoop.assumeIsolated().scheduleTask(in: .seconds(1)) { context.close(promise: nil) }
    }
}
