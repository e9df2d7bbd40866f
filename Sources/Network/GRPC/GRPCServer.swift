import Logging
import NIOCore
import NIOHTTP2
import NIOPosix
import Sockets
import Synchronization
import Threads

/// Answers gRPC calls over HTTP/2 on any number of addresses.
///
/// `NIOHTTP2Handler` itself closes connections that send floods of frames. Its limits are 200 resets, or 200 pings,
/// settings and priority frames, within 30 s; two empty data frames in a row; six continuation frames; 16 KiB of
/// headers. It also limits the control frames that a client does not read.
public final class GRPCServer: Sendable {
    /// Adds the handlers for TLS to a new connection.
    public typealias AddTLS = @Sendable (any Channel) throws -> Void

    /// Answers one call. Returning means success.
    public typealias Handler = @Sendable (ServerCall) async throws(GRPCError) -> Void

    public struct Settings: Sendable {
        /// The largest message from a client, in bytes.
        public var requestMax = 4 * 1024 * 1024
        /// Counts the large messages that have not arrived completely.
        public var requestBytes: Quota = .requests
        /// The number of simultaneous calls on one connection. The client delays further calls.
        public var callsMax = 100
        /// Connections of one address above this number are closed immediately.
        public var connectionsMax = 32_768
        /// After this time without data from a client, the server sends a ping.
        public var silenceMax = TimeAmount.seconds(60)
        /// After this time without any reaction to the ping, the server closes the connection.
        public var answerMax = TimeAmount.seconds(20)

        public init() {}
    }

    private struct State {
        var listeners: [any Channel] = []
        var connections: [ObjectIdentifier: any Channel] = [:]
        var isStopping = false
        /// True after the limit was logged, until there is room again.
        var isFull = false
    }

    private let methods: [String: Handler]
    private let settings: Settings
    private let logger: Logger
    /// One address gets half, and at most 65 % of the files.
    private let slots: Quota
    private let state = Mutex(State())

    /// - Parameter methods: the handlers by path, `/package.Service/Method`.
    public init(_ methods: [String: Handler], settings: Settings = Settings(), logger: Logger) {
        self.methods = methods
        self.settings = settings
        self.slots = Quota(limit: min(2 * settings.connectionsMax, FileReserve.limit / 10 * 13))
        self.logger = logger
    }

    /// Returns the address on which the server listens. If the port was 0, it contains the port chosen by the system.
    /// - Parameter secure: nil for plain text. It must offer `h2` by ALPN.
    @discardableResult
    public func listen(
        on address: SocketAddress, secure: AddTLS? = nil, group: any EventLoopGroup
    ) async throws -> SocketAddress? {
        let bootstrap = ServerBootstrap(group: group)
            .serverChannelOption(.backlog, value: 1024)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .serverChannelInitializer { FileReserve.clients.protect($0) { self.logger.warning("gRPC is \($0)") } }
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture { try self.open(channel, secure) }
            }
        let listener: any Channel
        if case .unixDomainSocket = address, let path = address.pathname {
            listener = try await bootstrap.bind(unixDomainSocketPath: path, cleanupExistingSocketFile: true).get()
        } else {
            listener = try await bootstrap.bind(to: address).get()
        }
        let isWanted = self.state.withLock { state in
            if !state.isStopping { state.listeners.append(listener) }
            return !state.isStopping
        }
        if !isWanted { listener.close(promise: nil) }
        return listener.localAddress
    }

    private func open(_ channel: any Channel, _ secure: AddTLS?) throws {
        try self.admit(channel)
        let pipeline = channel.pipeline.syncOperations
        try secure?(channel)
        let connection = ServerConnection(
            self.methods, self.settings, eventLoop: channel.eventLoop, logger: self.logger)
        let bound = NIOLoopBound(connection, eventLoop: channel.eventLoop)
        var configuration = NIOHTTP2Handler.ConnectionConfiguration()
        configuration.initialSettings = nioDefaultSettings.filter { $0.parameter != .maxConcurrentStreams }
        configuration.initialSettings.append(
            HTTP2Setting(parameter: .maxConcurrentStreams, value: self.settings.callsMax))
        let http = NIOHTTP2Handler(
            mode: .server, eventLoop: channel.eventLoop, connectionConfiguration: configuration
        ) { stream in
            stream.eventLoop.makeCompletedFuture {
                try stream.syncOptions?.setOption(.autoRead, value: false)
                try stream.pipeline.syncOperations.addHandler(ServerStream(bound.value))
            }
        }
        try pipeline.addHandler(connection.failure)
        try pipeline.addHandler(http)
        try pipeline.addHandler(connection)
    }

    private struct NotAdmitted: Error {}

    private func admit(_ channel: any Channel) throws {
        let id = ObjectIdentifier(channel)
        let slot: Quota.Reservation? = self.slots.reserve(for: Owner(address: channel.remoteAddress?.ipAddress ?? ""))
        let (isAdmitted, isNews) = self.state.withLock { state in
            if state.isStopping { return (false, false) }
            if slot == nil {
                defer { state.isFull = true }
                return (false, !state.isFull)
            }
            state.isFull = false
            state.connections[id] = channel
            return (true, false)
        }
        if isNews {
            self.logger.warning(
                "refusing new gRPC connections, because too many are open",
                metadata: ["open": "\(self.slots.used)"])
        }
        guard isAdmitted else { throw NotAdmitted() }
        channel.closeFuture.whenComplete { _ in
            self.state.withLock { $0.connections[id] = nil }
            _ = slot?.resize(to: 0)
        }
    }

    /// Accepts no more calls and waits for the running ones. After `time`, the remaining connections are closed.
    public func stop(within time: TimeAmount) async {
        let (listeners, connections) = self.state.withLock { state in
            state.isStopping = true
            defer { state.listeners = [] }
            return (state.listeners, Array(state.connections.values))
        }
        for listener in listeners { try? await listener.close().get() }
        guard let eventLoop = connections.first?.eventLoop else { return }
        for connection in connections {
            connection.pipeline.fireUserInboundEventTriggered(ChannelShouldQuiesceEvent())
        }
        let deadline = eventLoop.scheduleTask(in: time) {
            for connection in connections { connection.close(promise: nil) }
        }
        try? await EventLoopFuture.andAllComplete(connections.map(\.closeFuture), on: eventLoop).get()
        deadline.cancel()
    }
}
