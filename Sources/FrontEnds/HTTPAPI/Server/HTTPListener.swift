import Glibc
import Logging
import NIOCore
import NIOPosix
import Sockets
import Synchronization
import Threads

/// The limits of a connection.
public struct ConnectionLimits: Sendable {
    public var idle: TimeAmount = .minutes(10)
    /// The maximum time between two packets of one request.
    public var reading: TimeAmount = .seconds(30)
    /// The maximum time for which the client may read nothing of its answer.
    public var writing: TimeAmount = .seconds(60)
    public var idleCheckInterval: TimeAmount = .seconds(15)
    /// How long a closing connection still reads the client's data.
    public var linger: TimeAmount = .milliseconds(500)
    /// How long a connection without a request stays open when the listener shuts down. A client that sends a request
    /// in this time still gets an answer, which says that the connection will close.
    public var parting: TimeAmount = .seconds(1)
    /// How long a read goes on after its client has closed its side of the connection.
    public var halfClosed: TimeAmount = .seconds(2)
    /// How often a read is repeated while other responses fill the memory. The pauses double from 0.1 s, and add up to about 5 s.
    public var repetitions: Int = 6
    /// An idle connection may be closed after this time, if a new one needs its place.
    public var evictable: TimeAmount = .seconds(1)
    public var headers = 80 * 1024
    /// The most requests at a time on one connection with HTTP/2.
    public var streams: Int = 4096
}

/// Serves the HTTP API at one address. `run()` returns when the listener was shut down and every connection has ended.
public final class HTTPListener: Sendable {
    enum Address: Sendable {
        case host(String, port: Int)
        /// - Parameter startsPrivate: true to create the file with the mode 0600, whatever the umask.
        case socket(path: String, startsPrivate: Bool)
        /// A socket that listens already. The listener closes it.
        case inherited(Int32)
    }

    private enum State {
        case idle
        case listening(any Channel)
        case closed
    }

    private let pipeline: HTTPPipeline
    private let address: Address
    private let group: any EventLoopGroup
    private let onRunning: @Sendable (any Channel) async -> Void
    private let connections = AcceptedConnections()
    private let state = Mutex(State.idle)

    init(
        api: HTTPAPI, address: Address, tls: ServerTLS? = nil, group: any EventLoopGroup,
        onRunning: @escaping @Sendable (any Channel) async -> Void
    ) {
        self.pipeline = HTTPPipeline(api: api, tls: tls)
        self.address = address
        self.group = group
        self.onRunning = onRunning
    }

    /// Binds the address and serves it. Throws when the address can't be bound. A Unix socket's file is removed at the
    /// end. Cancelling the task closes all connections immediately.
    public func run() async throws {
        let socket: SocketFile? = if case .socket(let path, _) = self.address { SocketFile(path) } else { nil }
        defer { socket?.remove() }
        let channel = try await self.bind()
        socket?.remember()
        if socket == nil { await self.limitUnsentBytes(of: channel) }
        let isWanted = self.state.withLock { state in
            guard case .idle = state else { return false }
            state = .listening(channel)
            return true
        }
        if isWanted { await self.onRunning(channel) } else { channel.close(promise: nil) }
        await withTaskCancellationHandler {
            try? await channel.closeFuture.get()
            try? await self.connections.ended(on: channel.eventLoop).get()
        } onCancel: {
            channel.closeFuture.whenComplete { _ in self.connections.close() }
            channel.close(promise: nil)
        }
    }

    /// Stops accepting connections, answers the waiting requests, and closes the connections.
    public func shutdown() async throws {
        let channel = self.state.withLock { state -> (any Channel)? in
            defer { state = .closed }
            return if case .listening(let channel) = state { channel } else { nil }
        }
        guard let channel else { return }
        // The kernel resets the connections in the queue of a socket that closes, and their requests are lost. A socket on an
        // interface that does not exist gets no new ones: the kernel refuses them. An inherited socket may have other users.
        let bindToInterface = NIOBSDSocket.Option(rawValue: 62)  // SO_BINDTOIFINDEX, open to all users since Linux 5.7
        if case .host = self.address, let socket = channel as? any SocketOptionProvider,
            (try? await channel.setOption(.socketOption(bindToInterface), value: SocketOptionValue(CInt.max)).get())
                != nil
        {
            // The first pause lets handshakes end. For a listener, `tcpi_unacked` is the length of its queue.
            for _ in 0..<50 {
                try? await Task.sleep(for: .milliseconds(20))
                if (try? await socket.getTCPInfo().get().tcpi_unacked) ?? 0 == 0 { break }
            }
        }
        channel.close(promise: nil)
        try? await channel.closeFuture.get()
        // An accepted connection may still be on its way to its event loop.
        for loop in Array(self.group.makeIterator()) { try? await loop.submit {}.get() }
        self.connections.part()
        try await self.connections.ended(on: channel.eventLoop).get()
    }

    /// A busy event loop looks at its listener rarely. With few at once, a new client would wait for seconds behind the connections
    /// of another. The bound keeps those that `FileReserve` refuses within the reserve.
    private static var acceptedAtOnce: UInt { UInt(min(max(FileReserve.limit / 100, 4), 128)) }

    /// Otherwise the kernel takes megabytes of each unread response. No quota would count them, and a slow client would seem to
    /// read nothing. Accepted sockets inherit the option. A Unix socket has a small buffer anyway.
    private func limitUnsentBytes(of listener: any Channel) async {
        let lowWaterMark = NIOBSDSocket.Option(rawValue: TCP_NOTSENT_LOWAT)
        do { try await listener.setOption(.tcpOption(lowWaterMark), value: 128 << 10).get() } catch {
            self.pipeline.api.logger.warning(
                "can't set TCP_NOTSENT_LOWAT: unread responses take more memory", metadata: ["error": "\(error)"])
        }
    }

    /// Linux gives the file the mode that the socket has at `bind`, less the umask (`unix_bind_bsd`).
    private func restrict(_ listener: any Channel) throws {
        guard case .socket(_, startsPrivate: true) = self.address else { return }
        try listener.pipeline.syncOperations.withUnsafeTransportIfAvailable(of: CInt.self) {
            if fchmod($0, 0o600) != 0 { throw IOError(errnoCode: errno, reason: "fchmod") }
        }
    }

    private func bind() async throws -> any Channel {
        let logger: Logger = self.pipeline.api.logger
        let bootstrap = ServerBootstrap(group: self.group)
            .serverChannelOption(.backlog, value: 1024)
            .serverChannelOption(.maxMessagesPerRead, value: Self.acceptedAtOnce)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .serverChannelInitializer { listener in
                listener.eventLoop.makeCompletedFuture { try self.restrict(listener) }.flatMap {
                    FileReserve.clients.protect(listener) { logger.warning("HTTP is \($0)") }
                }
            }
            .childChannelOption(.allowRemoteHalfClosure, value: true)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    self.connections.add(channel, until: try self.pipeline.open(channel))
                }
            }
        switch self.address {
        case .host(let host, let port): return try await bootstrap.bind(to: .init(listeningAt: host, port: port)).get()
        case .inherited(let descriptor): return try await bootstrap.withBoundSocket(descriptor).get()
        case .socket(let path, _):
            return try await bootstrap.bind(unixDomainSocketPath: path, cleanupExistingSocketFile: true).get()
        }
    }
}

/// The file of a listener's Unix socket. It is removed at the end only if no other process has replaced it.
private final class SocketFile: Sendable {
    private struct Identity: Equatable {
        var device: dev_t
        var inode: ino_t
    }

    private let path: String
    private let own = Mutex<Identity?>(nil)

    init(_ path: String) { self.path = path }

    private var present: Identity? {
        var status = stat()
        guard lstat(self.path, &status) == 0 else { return nil }
        return Identity(device: status.st_dev, inode: status.st_ino)
    }

    func remember() { self.own.withLock { $0 = self.present } }

    func remove() {
        guard let own = self.own.withLock({ $0 }), own == self.present else { return }
        unlink(self.path)
    }
}
