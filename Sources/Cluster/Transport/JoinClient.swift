import Certificates
import FoundationEssentials
import Logging
import NIOCore
import NIOPosix
import NIOSSL
import NIOTLS
import Protocol
import Sockets
import Units

/// Gets the first certificate of an agent. The agent trusts only a server whose certificate chain ends at the CA that
/// its `JoinProof` trusts.
public enum JoinClient {
    public struct Joined: Sendable {
        public let credentials: NodeCredentials
        /// `host:port` of the cluster's servers, as the answering server knows them.
        public let serverAddresses: [String]
    }

    /// Asks the servers at `addresses` one after another for a certificate for the agent `name`. Each has `joinTimeout`
    /// to answer. If all fail, this throws the error that says most.
    /// The refusal of a join token is `joinRefused`. That of a JWT is `refused`, because a later attempt may succeed.
    ///
    /// The agent wants a certificate with `wishes`. `former` is its last one, which shows that the id belongs to its key.
    public static func join(
        _ addresses: [String], proof: JoinProof, name: String, nodeID: NodeID, key: NodeKey,
        wishes: ServedNames = .none, former: [UInt8] = [], isDrill: Bool = false, group: any EventLoopGroup,
        settings: TransportSettings = TransportSettings(),
        now: UnixSeconds = .now(),
        logger: Logger
    ) async throws(TransportError) -> Joined {
        let request: Request
        do {
            let identity = try NodeIdentity(
                clusterID: proof.verifier.clusterID, role: .agent, name: name, nodeID: nodeID)
            request = Request(
                proof: proof, identity: identity, key: key,
                csr: try key.certificateRequest(name: name, wishes: wishes), former: former, isDrill: isDrill, now: now)
        } catch {
            throw .joinRefused("\(error)")
        }
        var last: TransportError?
        for address in addresses {
            if Task.isCancelled { break }
            do throws(TransportError) {
                return try await Self.ask(address, request, group, settings)
            } catch {
                logger.debug("no certificate yet", metadata: ["address": "\(address)", "reason": "\(error)"])
                if Self.worth(of: error) >= last.map(Self.worth) ?? 0 { last = error }
            }
        }
        throw last ?? (addresses.isEmpty ? .joinRefused("no server address given") : .cancelled(sent: false))
    }

    private struct Request: Sendable {
        let proof: JoinProof
        let identity: NodeIdentity
        let key: NodeKey
        let csr: [UInt8]
        let former: [UInt8]
        let isDrill: Bool
        let now: UnixSeconds

        var wire: PeerRequest {
            var signing = PeerSignCertificate()
            signing.csrDer = Data(self.csr)
            signing.formerCertificateDer = Data(self.former)
            signing.isDrill = self.isDrill
            signing.token = self.proof.text
            signing.name = self.identity.name
            signing.nodeID = self.identity.nodeID.rawValue
            signing.role = self.identity.role.rawValue
            var request = PeerRequest()
            request.signCertificate = signing
            return request
        }

        /// Accepts an answer only if the certificate has the requested identity and comes from the trusted CA.
        func credentials(_ answer: PeerSignedCertificate) throws(CertificatesError) -> NodeCredentials {
            let credentials = try NodeCredentials(answer, key: self.key)
            let chain = [credentials.certificateDER, credentials.caDER]
            guard try self.proof.verifier.verify(chainDER: chain, now: self.now) == self.identity else {
                throw .untrustedCertificate("it is for \(credentials.identity), not for \(self.identity)")
            }
            try credentials.checkDates(at: self.now)
            return credentials
        }
    }

    private static func ask(
        _ address: String, _ request: Request, _ group: any EventLoopGroup, _ settings: TransportSettings
    ) async throws(TransportError) -> Joined {
        let parsed = try PeerAddress(address)
        guard let payload = request.wire.encoded() else { throw .joinRefused("the request can't be encoded") }
        let tls = try TransportSecurity.joinContext()
        let verifier = request.proof.verifier
        let eventLoop = group.next()
        let answer = eventLoop.makePromise(of: PeerResponse.self)
        let deadline = eventLoop.scheduleTask(in: settings.joinTimeout.timeAmount) {
            answer.fail(TransportError.timedOut(sent: true))
        }
        defer { deadline.cancel() }
        let bootstrap = ClientBootstrap(group: eventLoop)
            .connectTimeout(settings.connectTimeout.timeAmount)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let peer = VerifiedPeer()
                    let now = request.now
                    let handler = try NIOSSLClientHandler(context: tls, serverHostname: nil) { certificates, promise in
                        promise.succeed(peer.verify(certificates, with: verifier, now: now))
                    }
                    let advice = request.proof.isJWT ? "; ca_file must contain ca.pem of this cluster" : ""
                    try channel.pipeline.syncOperations.addHandlers(
                        handler, JoinHandler(payload, verified: peer, answer: answer, address: address, advice: advice))
                }
            }
        let connected = bootstrap.connect(toPeer: parsed)
        connected.whenFailure {
            answer.fail(TransportError.unreachable(address: address, reason: SocketFailure.text($0)))
        }
        do {
            let response = try await answer.futureResult.get()
            connected.whenSuccess { $0.close(promise: nil) }
            return try Self.joined(response, request, at: address)
        } catch let error as TransportError {
            connected.whenSuccess { $0.close(promise: nil) }
            throw error
        } catch {
            throw .unreachable(address: address, reason: "\(error)")
        }
    }

    /// A refusal of the proof or the name says more than that of a server that can't check them, such as one without a leader.
    private static func worth(of error: TransportError) -> Int {
        switch error {
        case .joinRefused: 3
        case .refused(_, _, let code): code == .unable ? 1 : 2
        case .unreachable(_, _, .node): 1
        default: 0
        }
    }

    private static func failure(in response: PeerResponse, _ request: Request, at address: String) -> TransportError {
        guard request.proof.isJWT else { return .joinRefused(response.error) }
        return .refused(
            address: address, reason: response.error, code: response.failureKind.blamesRequest ? .other : .unable)
    }

    private static func joined(
        _ response: PeerResponse, _ request: Request, at address: String
    ) throws(TransportError) -> Joined {
        guard response.error.isEmpty else { throw Self.failure(in: response, request, at: address) }
        guard case .certificate(let answer) = response.kind else {
            throw .joinRefused("the server's response contains no certificate")
        }
        do {
            return Joined(
                credentials: try request.credentials(answer), serverAddresses: Array(answer.serverAddresses.prefix(64)))
        } catch {
            let reason: String = "the server's certificate is not usable: \(error)"
            // A wrong clock may be set right, and another server may have a right one.
            if RefusalCode(ofServerCertificate: error) == .dates {
                throw .refused(address: address, reason: reason, code: .dates)
            }
            throw .joinRefused(reason)
        }
    }
}

extension JoinProof {
    /// Refuses a text that is no valid join token for an agent, before any server is asked.
    public init(token text: String) throws(TransportError) {
        do throws(CertificatesError) {
            self.init(try JoinToken.parse(text, expecting: .agent))
        } catch {
            throw .joinRefused("\(error)")
        }
    }
}

/// Sends one request over a bootstrap connection and waits for the answer.
private final class JoinHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private let payload: [UInt8]
    private let verified: VerifiedPeer
    private let answer: EventLoopPromise<PeerResponse>
    private let address: String
    /// Follows the reason why a server is not trusted.
    private let advice: String
    private var reader = FrameReader(limit: TransportSettings().frameBytesBeforeGreeting.rawValue)

    init(
        _ payload: [UInt8], verified: VerifiedPeer, answer: EventLoopPromise<PeerResponse>, address: String,
        advice: String
    ) {
        self.payload = payload
        self.verified = verified
        self.answer = answer
        self.address = address
        self.advice = advice
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .handshakeCompleted(let negotiated) = event as? TLSUserEvent {
            self.secured(negotiated, context)
        }
        context.fireUserInboundEventTriggered(event)
    }

    /// Sends the proof only to a server of the expected cluster.
    private func secured(_ negotiated: String?, _ context: ChannelHandlerContext) {
        guard negotiated == ApplicationProtocol.join, self.verified.identity?.role == .server else {
            self.answer.fail(
                TransportError.refused(address: self.address, reason: "the other side is not a server of this cluster"))
            return
        }
        var buffer = context.channel.allocator.buffer(capacity: self.payload.count + FrameWriter.overhead)
        FrameWriter.write(.request, call: 1, payload: self.payload, into: &buffer)
        context.writeAndFlush(self.wrapOutboundOut(buffer), promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        self.reader.append(self.unwrapInboundIn(data))
        do {
            while let frame = try self.reader.next() { self.received(frame) }
        } catch {
            self.answer.fail(TransportError.unreachable(address: self.address, reason: "\(error)"))
            context.close(promise: nil)
        }
    }

    private func received(_ frame: FrameReader.Frame) {
        guard case .message(let message) = frame else { return }
        switch message.kind {
        case .response(let response): self.answer.succeed(response)
        case .hello(let hello) where !hello.refusal.isEmpty:
            let code: RefusalCode = NodeRefusal(hello)?.code ?? .other
            self.answer.fail(
                code == .unable
                    ? TransportError.unreachable(address: self.address, reason: hello.refusal, reached: .node)
                    : TransportError.refused(address: self.address, reason: hello.refusal, code: code))
        case .hello, .raft, .request, .cancel, .reconnect, .ping, nil:
            self.answer.fail(TransportError.unreachable(address: self.address, reason: "an unexpected frame arrived"))
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        self.fail(SocketFailure.text(error))
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        self.fail("the server closed the connection")
        context.fireChannelInactive()
    }

    /// If the server's certificate was rejected, the server was reachable, so report a refusal.
    private func fail(_ reason: String) {
        self.answer.fail(
            self.verified.refusal.map {
                TransportError.refused(address: self.address, reason: $0.text + self.advice, code: $0.code)
            }
                ?? TransportError.unreachable(address: self.address, reason: reason))
    }
}
