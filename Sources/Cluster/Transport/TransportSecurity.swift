import Certificates
import NIOConcurrencyHelpers
import NIOCore
import NIOSSL
import Sockets

/// The names of Serai's protocols, on which a TLS handshake agrees (ALPN, RFC 7301).
enum ApplicationProtocol {
    /// The protocol in which both sides show certificates.
    static let peer = "serai-peer-1"
    /// The connecting side may have no certificate. It can only request one.
    static let join = "serai-join"
    /// Both sides are servers, of two clusters.
    static let link: String = "serai-link-1"
}

/// This node's certificate and the rules for checking others, as TLS contexts. Listener and pool share one instance for
/// each process. The certificate can be replaced at runtime.
public final class TransportSecurity: Sendable {
    /// This is a class, because each connection looks at it every few seconds, and a struct would be copied.
    final class Contexts: Sendable {
        let credentials: NodeCredentials
        let verifier: CertificateVerifier
        let server: NIOSSLContext
        let client: NIOSSLContext
        /// Nil on a client agent.
        let link: NIOSSLContext?

        init(
            credentials: NodeCredentials, verifier: CertificateVerifier, server: NIOSSLContext, client: NIOSSLContext,
            link: NIOSSLContext?
        ) {
            self.link = link
            (self.credentials, self.verifier, self.server, self.client) = (credentials, verifier, server, client)
        }
    }

    /// A server has shown a newer CA than this node's. This says how far the node can trust that CA.
    public enum NewerAuthority: Sendable {
        /// This node trusts it already.
        case trusted
        /// A CA of this node has signed it. So the cluster has gone on without this node.
        case proven
        /// Nothing proves what the server says.
        case claimed
    }

    private let current: NIOLockedValueBox<Contexts>
    private let newer = AsyncStream.makeStream(of: NewerAuthority.self, bufferingPolicy: .bufferingNewest(8))
    private let now: @Sendable () -> UnixSeconds
    private let refusal: @Sendable (NodeIdentity) -> NodeRefusal?
    private let keyRefusal: @Sendable (NodeIdentity, KeyHash) -> String?
    private let keysVersion: @Sendable () -> UInt128?
    private let clusterLevel: @Sendable () -> UInt32

    /// - Parameters:
    ///   - now: the time for checking the validity of certificates.
    ///   - refusal: rejects nodes with a valid certificate, such as revoked ones, and says why. It
    ///     runs on event loops and must return quickly.
    ///   - keyRefusal: the same for a node whose id belongs to another key. It runs before each request of a client agent.
    ///   - keysVersion: while this stays the same, a key that `keyRefusal` has accepted is not asked about again. Nil if there
    ///     is no such number.
    ///   - clusterLevel: the cluster's feature level. Servers with a lower one are rejected. It must return quickly, too.
    public init(
        _ credentials: NodeCredentials,
        now: @escaping @Sendable () -> UnixSeconds = { .now() },
        refusal: @escaping @Sendable (NodeIdentity) -> NodeRefusal? = { _ in nil },
        keyRefusal: @escaping @Sendable (NodeIdentity, KeyHash) -> String? = { _, _ in nil },
        keysVersion: @escaping @Sendable () -> UInt128? = { nil },
        clusterLevel: @escaping @Sendable () -> UInt32 = { 0 }
    ) throws(TransportError) {
        self.current = NIOLockedValueBox(try Self.contexts(credentials))
        self.now = now
        self.refusal = refusal
        self.keyRefusal = keyRefusal
        self.keysVersion = keysVersion
        self.clusterLevel = clusterLevel
    }

    public var credentials: NodeCredentials { self.contexts.credentials }

    /// Uses a renewed certificate for all later handshakes. Existing connections stay open. If the certificate has another
    /// CA, new connections replace them within seconds. The identity must be the same as at the start of this process.
    public func update(_ credentials: NodeCredentials) throws(TransportError) {
        let identity = self.contexts.credentials.identity
        guard credentials.identity == identity else {
            throw .tls("the new certificate is for \(credentials.identity), this node is \(identity)")
        }
        let contexts = try Self.contexts(credentials)
        self.current.withLockedValue { $0 = contexts }
    }

    var contexts: Contexts { self.current.withLockedValue { $0 } }
    var identity: NodeIdentity { self.contexts.credentials.identity }

    /// An older server does not notice that the cluster's level is too high for it. It would apply the same log to another
    /// state. Agents apply no log, so their level does not matter.
    func refusal(of identity: NodeIdentity, level: UInt32) -> NodeRefusal? {
        if let refusal = self.refusal(identity) { return refusal }
        guard identity.role == .server else { return nil }
        let needed = self.clusterLevel()
        if level >= needed { return nil }
        return NodeRefusal(
            .other,
            "server \(identity.name) has feature level \(level), but the cluster has \(needed): "
                + "stop that server, move its data directory aside, and start the new version there")
    }

    /// Why a connected peer is no longer accepted; nil while it is. The check at the start of the connection does not
    /// stay valid forever.
    func complaint(about peer: VerifiedPeer, _ remote: RemotePeer) -> NodeRefusal? {
        let chain: VerifiedChain? = peer.chain
        if let refusal = chain.flatMap(self.expiry) { return refusal }
        if let authority = chain?.authority, !self.contexts.credentials.authorities.contains(authority) {
            return NodeRefusal(
                .oldKey,
                "the cluster's key was replaced, and \(remote.identity.name) has no certificate of the new CA. "
                    + "It needs this version of Serai and a new join token (serai cluster token). Keep its data directory"
            )
        }
        return self.refusal(of: remote.identity, level: remote.featureLevel) ?? self.complaint(aboutKeyOf: peer)
    }

    func expiry(of chain: VerifiedChain) -> NodeRefusal? {
        chain.acceptedUntil < self.now() ? NodeRefusal(.dates, "the certificate of \(chain.identity) has expired") : nil
    }

    func complaint(aboutKeyOf peer: VerifiedPeer) -> NodeRefusal? {
        // The version comes first. A change during the question then leads to another question.
        let version: UInt128? = self.keysVersion()
        if let version, peer.keyAcceptedIn.withLockedValue({ $0 }) == version { return nil }
        guard let chain = peer.chain else { return nil }
        if let text = self.keyRefusal(chain.identity, chain.key) { return NodeRefusal(.other, text) }
        peer.keyAcceptedIn.withLockedValue { $0 = version }
        return nil
    }

    /// Begins a handshake. The callback stores in `peer` what the peer's certificates prove.
    /// - Parameters:
    ///   - acceptsLinks: true lets the servers of any other cluster pass, too. They get no `identity`.
    ///   - link: accepts only the servers of another cluster.
    func handshake(
        acceptsLinks: Bool = false, link: LinkTrust? = nil
    ) -> (contexts: Contexts, peer: VerifiedPeer, verification: NIOSSLCustomVerificationCallback) {
        let (contexts, now) = (self.contexts, self.now)
        let peer = VerifiedPeer(ownKey: contexts.credentials.keyNumber)
        let verification: NIOSSLCustomVerificationCallback = { shown, result in
            let cluster: String = contexts.verifier.clusterID
            let isOwn: Bool = link == nil && peer.verify(shown, with: contexts.verifier, now: now()) != .failed
            let passes: Bool =
                isOwn || (acceptsLinks || link != nil) && peer.verify(shown, foreignTo: cluster, link, now: now())
            result.succeed(passes ? .certificateVerified : .failed)
        }
        return (contexts, peer, verification)
    }

    // MARK: A new key of the cluster

    /// True if this node has got a certificate of another CA since the handshake.
    func hasChangedAuthority(since peer: VerifiedPeer) -> Bool { self.contexts.credentials.keyNumber != peer.ownKey }

    /// This stream has an element after a connection has failed because the server has a newer CA than this node. Only
    /// one task may read this.
    public var newerAuthorities: AsyncStream<NewerAuthority> { self.newer.stream }

    /// Call this when a connection to a server has failed.
    /// - Returns: why one side has refused the other's certificate. Nil if none has, or if the next attempt will use another one.
    func noteFailure(with peer: VerifiedPeer, _ error: any Error) -> NodeRefusal? {
        if self.hasChangedAuthority(since: peer) { return nil }
        let isTrusted: Bool =
            SocketFailure.isDistrust(error) && peer.identity?.role == .server
            && peer.authority?.number ?? 0 > peer.ownKey
        guard let newer = isTrusted ? .trusted : peer.newerAuthority else {
            return peer.refusal
                ?? (SocketFailure.isAlert(error) ? NodeRefusal(.distrusted, SocketFailure.text(error)) : nil)
        }
        self.newer.continuation.yield(newer)
        let role = self.identity.role
        return role == .server && isTrusted ? nil : NodeRefusal(.oldKey, Self.adviceAfterNewKey(for: role))
    }

    public static func adviceAfterNewKey(for role: NodeRole) -> String {
        let start =
            "the cluster's key was replaced without this node. Make a join token on a server that has the new key: "
            + "serai cluster token -role \(role) -key DATA/cluster.key. Put it into the join_token_file of this node"
        return role == .server
            ? start + ", and restart it. Keep its data directory"
            : start + "; with auto_config, give it the new ca.pem and a JWT instead. It then comes back by itself, "
                + "with its services. Keep its data directory"
    }

    // MARK: Making contexts

    private static func contexts(_ credentials: NodeCredentials) throws(TransportError) -> Contexts {
        do {
            let leaf = try NIOSSLCertificate(bytes: credentials.certificateDER, format: .der)
            let authority = try NIOSSLCertificate(bytes: credentials.caDER, format: .der)
            let key = try NIOSSLPrivateKey(bytes: Array(credentials.key.pem.utf8), format: .pem)
            let crosses = try credentials.crossCertificatesDER.prefix(CertificateVerifier.chainLengthMax - 2)
                .map { try NIOSSLCertificate(bytes: $0, format: .der) }
            // A joining agent knows only the hash of the CA. Cross certificates tell a server that its key was replaced.
            var server = TLSConfiguration.makeServerConfiguration(
                certificateChain: ([leaf, authority] + crosses).map { .certificate($0) }, privateKey: .privateKey(key))
            server.trustRoots = .certificates([authority])
            // TLS accepts clients without a certificate, because joining agents have none. `AcceptorHandler` closes a
            // connection without a verified certificate before it reads any data, unless the client uses the bootstrap
            // protocol.
            server.certificateVerification = .optionalVerification
            server.applicationProtocols = [
                ApplicationProtocol.peer, ApplicationProtocol.join, ApplicationProtocol.link,
            ]
            var client = TLSConfiguration.makeClientConfiguration()
            client.certificateChain = [.certificate(leaf), .certificate(authority)]
            client.privateKey = .privateKey(key)
            client.trustRoots = .certificates([authority])
            client.certificateVerification = .noHostnameVerification
            client.applicationProtocols = [ApplicationProtocol.peer]
            var link: TLSConfiguration = client
            link.applicationProtocols = [ApplicationProtocol.link]
            return Contexts(
                credentials: credentials, verifier: try credentials.verifier(),
                server: try Self.context(server), client: try Self.context(client),
                link: credentials.identity.role == .server ? try Self.context(link) : nil)
        } catch {
            throw .tls("\(error)")
        }
    }

    /// The context of a client without a certificate, for `JoinClient`.
    static func joinContext() throws(TransportError) -> NIOSSLContext {
        var client = TLSConfiguration.makeClientConfiguration()
        client.trustRoots = .certificates([])
        client.certificateVerification = .noHostnameVerification
        client.applicationProtocols = [ApplicationProtocol.join]
        do {
            return try Self.context(client)
        } catch {
            throw .tls("\(error)")
        }
    }

    private static func context(_ configuration: TLSConfiguration) throws -> NIOSSLContext {
        var configuration = configuration
        configuration.minimumTLSVersion = .tlsv13
        configuration.shutdownTimeout = .seconds(1)
        return try NIOSSLContext(configuration: configuration)
    }
}

/// The result of one connection's TLS handshake about the other side.
final class VerifiedPeer: Sendable {
    private enum Outcome: Sendable {
        /// The peer showed no certificate, or the handshake has not reached that point.
        case unknown
        case verified(VerifiedChain)
        case foreign(VerifiedChain)
        case failed(NodeRefusal, TransportSecurity.NewerAuthority?)
    }

    private let outcome = NIOLockedValueBox(Outcome.unknown)
    /// The number of the cluster's key behind the certificate that this side shows; 0 if it shows none.
    let ownKey: UInt32
    /// The `keysVersion` in which the peer's key was last accepted.
    let keyAcceptedIn: NIOLockedValueBox<UInt128?> = NIOLockedValueBox(nil)

    init(ownKey: UInt32 = 0) { self.ownKey = ownKey }

    func verify(
        _ certificates: [NIOSSLCertificate], with verifier: CertificateVerifier, now: UnixSeconds
    ) -> NIOSSLVerificationResult {
        var chain: [[UInt8]] = []
        do {
            chain = try certificates.map { try $0.toDERBytes() }
            let found = try verifier.check(chainDER: chain, now: now)
            self.outcome.withLockedValue { $0 = .verified(found) }
            return .certificateVerified
        } catch {
            var newer: TransportSecurity.NewerAuthority?
            if error as? CertificatesError == .keyReplaced {
                newer = verifier.provesReplacement(chainDER: chain) ? .proven : .claimed
            }
            let refusal: NodeRefusal = .init(
                RefusalCode(ofServerCertificate: error as? CertificatesError), "\(error)")
            self.outcome.withLockedValue { $0 = .failed(refusal, newer) }
            return .failed
        }
    }

    /// Without `trust`, a failure keeps the reason for which the cluster's own CAs were of no use.
    func verify(_ shown: [NIOSSLCertificate], foreignTo cluster: String, _ trust: LinkTrust?, now: UnixSeconds) -> Bool
    {
        let reason: String?
        do {
            let chain: VerifiedChain = try CertificateVerifier.check(
                foreign: shown.map { try $0.toDERBytes() }, now: now)
            reason =
                chain.identity.clusterID == cluster ? "it belongs to this cluster" : trust?.refusal(LinkPeer(chain))
            if reason == nil { self.outcome.withLockedValue { $0 = .foreign(chain) } }
        } catch {
            reason = "\(error)"
        }
        if let reason, trust != nil { self.outcome.withLockedValue { $0 = .failed(NodeRefusal(.other, reason), nil) } }
        return reason == nil
    }

    var foreignChain: VerifiedChain? {
        guard case .foreign(let chain) = self.outcome.withLockedValue({ $0 }) else { return nil }
        return chain
    }

    var chain: VerifiedChain? {
        guard case .verified(let chain) = self.outcome.withLockedValue({ $0 }) else { return nil }
        return chain
    }

    var identity: NodeIdentity? { self.chain?.identity }
    var authority: AuthorityID? { self.chain?.authority }

    var newerAuthority: TransportSecurity.NewerAuthority? {
        guard case .failed(_, let newer) = self.outcome.withLockedValue({ $0 }) else { return nil }
        return newer
    }

    /// Why this side has refused the certificate.
    var refusal: NodeRefusal? {
        guard case .failed(let refusal, _) = self.outcome.withLockedValue({ $0 }) else { return nil }
        return refusal
    }
}
