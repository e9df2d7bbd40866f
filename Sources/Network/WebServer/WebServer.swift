import Logging
import NIOCore
import NIOHTTP1
import NIOPosix
import NIOSSL
import Synchronization
import Threads

/// A small HTTP/1.1 server. A connection carries one request, so no client can reuse one that the server is closing.
public final class WebServer: Sendable {
    public struct Request: Sendable {
        public var method: String
        /// Without the query, and not decoded.
        public var path: String
        public var body: [UInt8]
    }

    public struct Response: Sendable {
        public var status: Int
        public var contentType: String
        public var body: [UInt8]

        public init(status: Int, text: String) {
            self.status = status
            self.contentType = "text/plain; charset=utf-8"
            self.body = Array(text.utf8)
        }

        public init(json: [UInt8]) {
            self.status = 200
            self.contentType = "application/json"
            self.body = json
        }
    }

    public struct Limits: Sendable {
        /// A larger body gets 413. All bodies together may have eight times this size; the next one gets 503.
        /// A body of a 32nd of it always has room, so large ones can't keep the usual ones out.
        public var bodyBytes: Int = 64 << 10
        /// One more takes the place of the oldest connection that has no complete request.
        public var connections: Int = 256
        /// The client has this time for the handshake and the request, and again to take the response.
        public var readTime: Duration = .seconds(10)
        /// After this time the handler is cancelled, and the client gets 503.
        public var answerTime: Duration = .seconds(30)
        /// The time for open requests when the server stops.
        public var stopTime: Duration = .seconds(5)

        public init() {}
    }

    /// It is cancelled when the client goes away.
    public typealias Handler = @Sendable (Request) async -> Response
    /// It is asked for each connection. Nil closes the connection.
    public typealias TLS = @Sendable () -> NIOSSLContext?

    public let port: Int
    private let listener: any Channel
    private let clients: Clients

    /// Begins to serve. Only `run` stops the server.
    /// - Parameters:
    ///   - host: an IP address, or nil for all addresses of both families.
    ///   - port: 0 for any free one.
    public init(
        host: String? = nil, port: Int, tls: TLS? = nil, limits: Limits = Limits(), logger: Logger,
        handler: @escaping Handler
    ) async throws {
        let clients = Clients(limits: limits, logger: logger)
        let listener: any Channel = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .serverChannelOption(.backlog, value: 1024)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .childChannelInitializer { (channel: any Channel) -> EventLoopFuture<Void> in
                channel.eventLoop.makeCompletedFuture {
                    try WebServer.prepare(channel, tls: tls, clients: clients, handler: handler)
                }
            }
            .bind(to: SocketAddress(ipAddress: host ?? ListeningHosts.of("0.0.0.0"), port: port)).get()
        self.listener = listener
        self.clients = clients
        self.port = listener.localAddress?.port ?? port
    }

    /// Waits until the task is cancelled. Then it accepts no more connections, and lets open requests end.
    public func run() async throws {
        let listener: any Channel = self.listener
        try await withTaskCancellationHandler {
            try await listener.closeFuture.get()
        } onCancel: {
            listener.close(promise: nil)
        }
        let open: [any Channel] = self.clients.channels
        let deadline: Scheduled<Void> = listener.eventLoop.scheduleTask(in: TimeAmount(self.clients.limits.stopTime)) {
            for channel in open { channel.close(promise: nil) }
        }
        defer { deadline.cancel() }
        for channel in open { try await channel.closeFuture.get() }
        if !Task.isCancelled { throw ChannelError.ioOnClosedChannel }
    }

    private static func prepare(_ channel: any Channel, tls: TLS?, clients: Clients, handler: @escaping Handler) throws
    {
        if let tls {
            guard let context: NIOSSLContext = tls() else { throw NotServed() }
            try channel.pipeline.syncOperations.addHandler(NIOSSLServerHandler(context: context))
        }
        guard clients.admit(channel) else { throw NotServed() }
        var head = NIOHTTPDecoderLimitConfiguration()
        head.maxHeaderListSize = 80 << 10
        try channel.pipeline.syncOperations.configureHTTPServerPipeline(
            withPipeliningAssistance: false, withErrorHandling: false,
            withEncoderConfiguration: HTTPResponseEncoder.Configuration(), withDecoderLimitConfiguration: head)
        try channel.pipeline.syncOperations.addHandler(Exchange(clients: clients, handler: handler))
    }
}

private struct NotServed: Error {}

/// Counts the open connections and their bodies.
final class Clients: Sendable {
    private struct Client: Sendable {
        var channel: any Channel
        var bytes: Int = 0
        var hasAsked: Bool = false
    }

    let limits: WebServer.Limits
    private let logger: Logger
    private let warnings: LogThrottle = .init(every: .minutes(1))
    /// The oldest is first.
    private let open = Mutex<[Client]>([])

    init(limits: WebServer.Limits, logger: Logger) {
        self.limits = limits
        self.logger = logger
    }

    var channels: [any Channel] { self.open.withLock { open in open.map { $0.channel } } }

    func admit(_ channel: any Channel) -> Bool {
        let displaced: Client? = self.open.withLock { open in
            open.append(Client(channel: channel))
            guard open.count > self.limits.connections, let index: Int = open.firstIndex(where: { !$0.hasAsked })
            else { return nil }
            return open.remove(at: index)
        }
        channel.closeFuture.whenComplete { _ in self.forget(channel) }
        guard let displaced else { return true }
        self.warn("a connection was closed, because \(self.limits.connections) others are open")
        if displaced.channel === channel { return false }
        displaced.channel.close(promise: nil)
        return true
    }

    func reserve(_ bytes: Int, for channel: any Channel) -> Bool {
        self.open.withLock { open in
            let total: Int = open.reduce(bytes) { $0 + $1.bytes }
            guard let index: Int = open.firstIndex(where: { $0.channel === channel }),
                total <= 8 * self.limits.bodyBytes || open[index].bytes + bytes <= self.limits.bodyBytes / 32
            else { return false }
            open[index].bytes += bytes
            return true
        }
    }

    func noteRequest(on channel: any Channel) {
        self.open.withLock { open in
            if let index: Int = open.firstIndex(where: { $0.channel === channel }) { open[index].hasAsked = true }
        }
    }

    func warn(_ text: String) { if self.warnings.isDue() { self.logger.warning("\(text)") } }

    private func forget(_ channel: any Channel) {
        self.open.withLock { open in open.removeAll { $0.channel === channel } }
    }
}
