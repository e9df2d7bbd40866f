import Certificates
import Logging
import NIOConcurrencyHelpers
import NIOCore
import NIOPosix
import NIOSSL
import Sockets
import Synchronization
import Threads
import Units

/// Accepts connections from servers and agents. All of them use TLS 1.3 with the cluster's certificates; there is no
/// plain-text mode.
public final class PeerListener: Sendable {
    private let channel: any Channel
    private let accepted: AcceptedConnections
    /// The listening port; useful when port 0 was requested.
    public let port: Int

    private init(_ channel: any Channel, _ accepted: AcceptedConnections, port: Int) {
        self.channel = channel
        self.accepted = accepted
        self.port = port
    }

    /// Listens on the IP address `address` (`0.0.0.0` or `::` for all addresses of this machine). Port 0 selects a free port.
    /// - Parameter clientGroup: for the connections of clients' calls. Nil for `group`.
    /// - Parameter serverGroup: for the other connections of servers. Nil for `group`.
    public static func start(
        address: String, port: Int, security: TransportSecurity, local: LocalPeer, handler: any PeerHandler,
        links: (any LinkHandler)? = nil,
        group: any EventLoopGroup, clientGroup: (any EventLoopGroup)? = nil, serverGroup: (any EventLoopGroup)? = nil,
        settings: TransportSettings = TransportSettings(), logger: Logger
    ) async throws(TransportError) -> PeerListener {
        if let complaint = settings.complaint { throw .invalidSetting(complaint) }
        let accepted = AcceptedConnections(
            limit: settings.listenerConnectionsMax, strangersMax: settings.listenerStrangersMax)
        let surroundings = AcceptorHandler.Surroundings(
            security: security, local: local, handler: handler, links: links, settings: settings, logger: logger,
            registry: accepted,
            replyBudget: ReplyQueue.Budget(limit: settings.replyQueueBytes.rawValue))
        var groups: LoopTransfer.Groups = [:]
        (groups[.clients], groups[.servers]) = (clientGroup, serverGroup)
        let bootstrap = ServerBootstrap(group: group)
            .serverChannelOption(.backlog, value: 1024)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .serverChannelInitializer { FileReserve.nodes.protect($0) { logger.warning("RPC is \($0)") } }
            .childChannelInitializer { [groups] in Self.prepare($0, surroundings, groups) }
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .childChannelOption(.socketOption(.so_keepalive), value: 1)
            .childChannelOption(.writeBufferWaterMark, value: .peer)
        do {
            let socket = try SocketAddress(ipAddress: address, port: port)
            let channel = try await bootstrap.bind(to: socket).get()
            return PeerListener(channel, accepted, port: channel.localAddress?.port ?? port)
        } catch {
            throw .bind(
                address: "\(address):\(port)", reason: SocketFailure.text(listening: error, flag: "-server-port"))
        }
    }

    private static func prepare(
        _ channel: any Channel, _ surroundings: AcceptorHandler.Surroundings, _ groups: LoopTransfer.Groups
    ) -> EventLoopFuture<Void> {
        channel.eventLoop.makeCompletedFuture {
            guard let number = surroundings.registry.add(channel) else {
                let text: String = "connection refused: too many connections"
                surroundings.logger.log(
                    level: surroundings.logThrottle.isNew(text, of: "") ? .warning : .debug, "\(text)")
                throw TransportError.overloaded("too many connections")
            }
            channel.closeFuture.whenComplete { _ in surroundings.registry.remove(number) }
            if surroundings.registry.isShutDown.load(ordering: .sequentiallyConsistent) {
                throw TransportError.shutDown
            }
            let (contexts, peer, verification) = surroundings.security.handshake(
                acceptsLinks: surroundings.links != nil)
            let tls = NIOSSLServerHandler(context: contexts.server, customVerificationCallback: verification)
            let acceptor = AcceptorHandler(surroundings, verified: peer, number: number)
            if !groups.isEmpty {
                let transfer = LoopTransfer(to: groups) {
                    acceptor.ended()
                    surroundings.registry.remove(number)
                } prepare: {
                    Self.prepare($0, surroundings, [:])
                }
                try channel.pipeline.syncOperations.addHandler(transfer)
            }
            try channel.pipeline.syncOperations.addHandlers(tls, acceptor)
        }
    }

    /// The connections whose peers are known.
    public var peers: [AcceptedPeer] { self.peers(greetedAfter: 0) }

    /// The connections whose peers have become known since `greetingCount` had this value.
    public func peers(greetedAfter count: UInt64) -> [AcceptedPeer] { self.accepted.peers(greetedAfter: count) }

    /// The count grows with each connection whose peer becomes known.
    public var greetingCount: UInt64 { self.accepted.greetingCount }

    /// Call this before the node begins to stop. That makes forwarded requests fail, which another server could answer. So from
    /// now on, no HTTP status of 500 or more is sent: the caller loses the connection, and repeats what is safe to repeat.
    public func beginShutdown() { self.accepted.isShutDown.store(true, ordering: .sequentiallyConsistent) }

    /// Stops listening and closes every connection. Returns when the listening socket is closed.
    public func shutdown() async {
        self.beginShutdown()
        try? await self.channel.close().get()
        self.accepted.close { _ in true }
    }
}

/// A connection that another node has opened.
public struct AcceptedPeer: Sendable {
    public let remote: RemotePeer
    /// The key in the peer's certificate.
    public let nodeKey: KeyHash?
    /// The numbers of the cluster's keys whose CAs have signed the certificates of the two ends.
    public let peerKey: UInt32
    public let ownKey: UInt32
}

/// The accepted connections of a listener. Their number is limited.
final class AcceptedConnections: Sendable {
    private struct Connection: Sendable {
        let channel: any Channel
        /// Held until the peer is known.
        var slot: Quota.Reservation?
        var peer: AcceptedPeer?
        /// The `greetingCount` after this peer's greeting. Zero before it.
        var greeting: UInt64 = 0

        var identity: NodeIdentity? { self.peer?.remote.identity }
    }

    private struct State: Sendable {
        var open: [UInt64: Connection] = [:]
        var greetingCount: UInt64 = 0
        /// The clusters of the connections that `count` has admitted.
        var clusters: [UInt64: String] = [:]
    }

    private let state = NIOLockedValueBox(State())
    /// A connection may still be on its way to its event loop when the listener closes.
    let isShutDown = Synchronization.Atomic<Bool>(false)
    private let limit: Int
    /// The limit for connections without a verified certificate, so that they can't take the places of verified peers.
    private let strangers: Quota

    init(limit: Int, strangersMax: Int) {
        self.limit = limit
        self.strangers = Quota(limit: 2 * strangersMax)
    }

    /// Nil when there are too many connections.
    func add(_ channel: any Channel) -> UInt64? {
        let number = ConnectionNumbers.next()
        let owner = Owner(address: channel.remoteAddress?.ipAddress ?? "")
        guard let slot: Quota.Reservation = self.strangers.reserve(for: owner) else { return nil }
        return self.state.withLockedValue { state in
            guard state.open.count < self.limit else { return nil }
            state.open[number] = Connection(channel: channel, slot: slot)
            return number
        }
    }

    var count: Int { self.state.withLockedValue { $0.open.count } }
    var greetingCount: UInt64 { self.state.withLockedValue { $0.greetingCount } }

    func peers(greetedAfter count: UInt64) -> [AcceptedPeer] {
        self.state.withLockedValue { state in
            state.open.values.indices.filter { state.open.values[$0].greeting > count }
                .compactMap { state.open.values[$0].peer }
        }
    }

    func identified(_ number: UInt64, as peer: AcceptedPeer) {
        self.state.withLockedValue { state in
            guard state.open[number] != nil else { return }
            state.open[number]?.slot = nil
            state.open[number]?.peer = peer
            state.greetingCount += 1
            state.open[number]?.greeting = state.greetingCount
        }
    }

    /// False if the other cluster has too many connections. Each one can hold a frame in memory.
    func count(_ number: UInt64, for cluster: String, atMost limit: Int) -> Bool {
        self.state.withLockedValue { state in
            guard state.open[number] != nil, state.clusters.values.count(where: { $0 == cluster }) < limit else {
                return false
            }
            state.clusters[number] = cluster
            return true
        }
    }

    func remove(_ number: UInt64) {
        self.state.withLockedValue { state in
            state.clusters[number] = nil
            state.open[number] = nil
        }
    }

    func close(where matches: (NodeIdentity?) -> Bool) {
        let channels = self.state.withLockedValue { state in
            state.open.values.filter { matches($0.identity) }.map(\.channel)
        }
        for channel in channels { channel.close(promise: nil) }
    }
}

/// Unique numbers for the connections of this process.
enum ConnectionNumbers {
    private static let last = NIOLockedValueBox<UInt64>(0)

    static func next() -> UInt64 {
        self.last.withLockedValue { last in
            last += 1
            return last
        }
    }
}

extension ChannelOptions.Types.WriteBufferWaterMark {
    /// The buffer is large enough to keep a fast line busy between two runs of the event loop.
    static let peer = ChannelOptions.Types.WriteBufferWaterMark(low: 512 * 1024, high: 2 * 1024 * 1024)
}
