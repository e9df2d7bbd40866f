import Audit
import ClusterAPI
import DNSCodec
import Fairness
import Logging
import NIOCore
import NIOPosix
import Registry
import Sockets
import Synchronization
import Threads
import Units

/// Listens for DNS over UDP and TCP. By default, a server answers from its own state, however old it is (like `?stale`, as in
/// Consul's DNS). A client agent forwards the packet to its server. Names outside our domains go to the recursors.
public final class DNSServer: Sendable {
    /// A reload replaces them.
    let known: Mutex<KnownRules>
    let settingsWarnings: LogThrottle = .init(every: .minutes(1))
    let listener: DNSListenerSettings
    let cluster: any NodeAPI
    let callers: any CallerDirectory
    /// Nil without an audit file.
    let audit: AuditTrail?
    /// The token for questions, which can't carry one.
    let token: @Sendable () -> String
    let ownRows: OwnRows
    private let group: any EventLoopGroup
    let logger: Logger
    let times: TimeSamples
    let accounts: Accounts
    let seed: @Sendable () -> UInt64
    let wallTime: @Sendable () -> UInt32
    private let connections: Connections
    /// The virtual addresses that are being assigned, by the name of the service in lower case.
    let assignments: Mutex<[String: Task<ClusterError?, Never>]> = Mutex([:])
    let lastQueries = LastQueryAnswers()
    private let state = Mutex(State())

    /// Lays this node's own registrations over the last known rows of a topic, if there are any. Nil if none belongs to the topic.
    public typealias OwnRows = @Sendable (ViewTopic, Registry?) async -> Registry?

    private struct State {
        var started = false
        var isStopped = false
        var udp: (any Channel)?
        var tcp: (any Channel)?
    }

    /// - Parameters:
    ///   - token: the token for questions that arrive here. "" for the one that all requests without a token have.
    ///   - ownRows: used by a client agent while no leader can be reached.
    ///   - seed: called for each answer's order; see `countingSeeds`.
    ///   - times: records how long each question took.
    ///   - wallTime: seconds since 1970.
    public init(
        settings: DNSSettings, listener: DNSListenerSettings, cluster: any NodeAPI,
        callers: any CallerDirectory = NoAccessControl(), audit: AuditTrail? = nil,
        token: @escaping @Sendable () -> String = { "" }, ownRows: @escaping OwnRows = { _, _ in nil },
        group: any EventLoopGroup = MultiThreadedEventLoopGroup.singleton, logger: Logger,
        seed: @escaping @Sendable () -> UInt64, wallTime: @escaping @Sendable () -> UInt32,
        times: TimeSamples = TimeSamples(), accounts: Accounts = Accounts()
    ) {
        self.accounts = accounts
        self.times = times
        self.known = Mutex(KnownRules(own: DNSRules(settings, listener, group: group)))
        self.listener = listener
        self.cluster = cluster
        self.callers = callers
        self.audit = audit
        self.token = token
        self.ownRows = ownRows
        self.group = group
        self.logger = logger
        self.seed = seed
        self.wallTime = wallTime
        self.connections = Connections(limit: listener.maximumConnections)
        cluster.observeHistory { [weak last = self.lastQueries] in last?.removeAll() }
    }

    /// Seeds that count up from a random start. Asking the system for each one would take 4 % of an answer's time.
    public static func countingSeeds() -> @Sendable () -> UInt64 {
        let next = Atomic(UInt64.random(in: .min ... .max))
        return { next.wrappingAdd(1, ordering: .relaxed).oldValue }
    }

    /// Uses other settings from now on. Only the recursors and the freshness count of `listener`; nil keeps those of the start.
    public func reload(_ settings: DNSSettings, listener: DNSListenerSettings? = nil) {
        let rules = DNSRules(settings, listener ?? self.listener, group: self.group)
        self.known.withLock { $0 = KnownRules(own: rules) }
    }

    /// Frees the answers that nobody has asked for since the last call.
    public func removeUnusedAnswers() {
        for rules in self.known.withLock({ $0.removeUnused() }) { rules.responder.removeUnusedAnswers() }
    }

    // MARK: - Life cycle

    /// Binds both sockets. If it throws, neither of them is open.
    public func start() async throws(DNSServerError) {
        let isFirst = self.state.withLock { state in
            defer { state.started = true }
            return !state.started
        }
        if !isFirst { throw .alreadyStarted }
        do {
            self.use(try await self.bindUDP(port: self.listener.port))
            let tcp = try await self.bindTCP()
            self.state.withLock { $0.tcp = tcp }
        } catch {
            await self.stop()
            throw .bindFailed(
                address: self.listener.description,
                reason: SocketFailure.text(listening: error, flag: "-dns-port"))
        }
    }

    /// Closes the sockets and all connections.
    public func stop() async {
        let channels = self.state.withLock { state in
            state.isStopped = true
            defer { (state.udp, state.tcp) = (nil, nil) }
            return [state.udp, state.tcp].compactMap { $0 }
        }
        // Ignore errors for channels that are already closed.
        for channel in channels { try? await channel.close() }
        self.connections.closeAll()
    }

    /// The bound port. Nil before the start.
    public var udpPort: Int? { self.state.withLock { $0.udp?.localAddress?.port } }
    public var tcpPort: Int? { self.state.withLock { $0.tcp?.localAddress?.port } }

    /// If the socket closes because of an error, a new one replaces it.
    private func use(_ udp: any Channel) {
        let port = udp.localAddress?.port ?? self.listener.port
        let isStopped = self.state.withLock { state in
            if !state.isStopped { state.udp = udp }
            return state.isStopped
        }
        if isStopped { return udp.close(promise: nil) }
        udp.closeFuture.whenComplete { [weak self] _ in
            guard let self, !self.state.withLock({ $0.isStopped }) else { return }
            self.logger.warning(
                "the UDP socket for DNS was closed by an error: opening it again", metadata: ["port": "\(port)"])
            Task { await self.bindAgain(port: port) }
        }
    }

    private func bindAgain(port: Int) async {
        while !self.state.withLock({ $0.isStopped }) {
            do {
                return self.use(try await self.bindUDP(port: port))
            } catch {
                self.logger.error(
                    "can't open the UDP socket for DNS: trying again",
                    metadata: ["port": "\(port)", "reason": "\(SocketFailure.text(error))"])
                try? await Task.sleep(for: .seconds(1))
            }
        }
    }

    private func bindUDP(port: Int) async throws -> any Channel {
        let limit = self.listener.maximumPendingQueries
        let socket = try DatagramSocket(boundTo: SocketAddress(ipAddress: self.listener.host, port: port))
        return try await socket.channel(on: self.group) { [weak self, accounts] channel in
            let options = channel.syncOptions
            try options?.setOption(.recvAllocator, value: FixedSizeRecvByteBufferAllocator(capacity: 4096))
            try options?.setOption(.receivePacketInfo, value: socket.isForAllAddresses)
            try channel.pipeline.syncOperations.addHandler(
                DatagramAnswerer(socket, limit: limit, accounts: accounts) { [weak self] packet, client in
                    await self?.answer(packet: packet, overTCP: false, client: client.bytes) ?? []
                })
        }
    }

    private func bindTCP() async throws -> any Channel {
        let connections = self.connections
        let listener = self.listener
        return try await ServerBootstrap(group: self.group)
            .serverChannelOption(.backlog, value: 256)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .serverChannelInitializer { [logger] in FileReserve.clients.protect($0) { logger.warning("DNS is \($0)") } }
            .childChannelOption(.socketOption(.tcp_nodelay), value: 1)
            .childChannelOption(.maxMessagesPerRead, value: 1)
            .childChannelOption(.allowRemoteHalfClosure, value: true)
            .childChannelInitializer { [weak self] channel in
                guard connections.enter(channel) else { return channel.close() }
                return channel.eventLoop.makeCompletedFuture {
                    let idle = TimeAmount.nanoseconds(Int64(clamping: listener.idleTimeout.rawValue))
                    try channel.pipeline.syncOperations.addHandlers(
                        StreamAnswerer(maximumQuerySize: listener.maximumQuerySize, idleTimeout: idle) {
                            [weak self] packet, client in
                            await self?.answerInTurn(packet: packet, overTCP: true, client: client.bytes) ?? []
                        })
                }
            }
            .bind(to: SocketAddress(ipAddress: self.listener.host, port: self.listener.port)).get()
    }
}

/// The open connections, up to a limit.
final class Connections: Sendable {
    private let slots: Quota
    private let open = Mutex<[ObjectIdentifier: any Channel]>([:])

    init(limit: Int) { self.slots = Quota(limit: limit) }

    /// Returns false if the limit is reached. An accepted connection is removed automatically when it closes.
    func enter(_ channel: any Channel) -> Bool {
        let key = ObjectIdentifier(channel)
        guard let slot = self.slots.reserve(for: Owner(address: channel.remoteAddress.bytes)) else { return false }
        self.open.withLock { $0[key] = channel }
        channel.closeFuture.whenComplete { _ in
            self.open.withLock { $0[key] = nil }
            _ = slot.resize(to: 0)
        }
        return true
    }

    func closeAll() {
        let channels = self.open.withLock { Array($0.values) }
        for channel in channels { channel.close(promise: nil) }
    }
}
