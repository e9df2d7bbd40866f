import Glibc
import NIOCore

/// Keeps the last of the process's open files for those who need them most. A server that can't open its log must stop.
///
/// The kernel gives each new file the lowest free number (open(2)). So one file that is opened and closed again tells how many
/// are in use, over all listeners and without a count of ours.
public enum FileReserve: Int, Sendable {
    /// The raw value is the part of the limit in percent from which on a new connection is refused. An HTTP client is told why.
    case httpClients = 75
    /// All connections of clients: HTTP, DNS and xDS.
    case clients = 80
    /// Health checks wait.
    case checks = 85
    /// This node's own requests to services and other programs.
    case requests = 88
    /// Connections of other nodes.
    case nodes = 90

    /// The limit of open files.
    public static var limit: Int { sysconf(Int32(_SC_OPEN_MAX)) }

    public var isReached: Bool {
        let next: Int32 = fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, 0)
        if next < 0 { return errno == EMFILE }
        close(next)
        return Int(next) >= Self.limit / 100 * self.rawValue + Self.limit % 100 * self.rawValue / 100
    }

    /// Throws what the system throws at the limit itself, while the reserve is reached.
    public func demandRoom() throws(IOError) {
        if self.isReached { throw IOError(errnoCode: EMFILE, reason: "socket") }
    }

    /// Adds the handler that closes new connections at once while the reserve is reached. Call this on the listener's event loop.
    /// - Parameter warn: gets a text for the log, at most once a minute.
    public func protect(_ listener: any Channel, warn: @escaping @Sendable (String) -> Void) -> EventLoopFuture<Void> {
        listener.eventLoop.makeCompletedFuture {
            try listener.pipeline.syncOperations.addHandler(Doorkeeper(self, warn: warn))
        }
    }

    public static var advice: String {
        "most of the \(self.limit) files that this process may open are in use. Look for a program that leaks connections, "
            + "or raise the limit (LimitNOFILE, ulimit -n)"
    }
}

private final class Doorkeeper: ChannelInboundHandler, ChannelOutboundHandler {
    typealias InboundIn = any Channel
    typealias OutboundIn = Never

    private let reserve: FileReserve
    private let warn: @Sendable (String) -> Void
    private let warnings: LogThrottle = .init(every: .minutes(1))
    /// The number of refused connections that are still closing. Another event loop closes them, and may be busy.
    private var closing: Int = 0
    private var readIsHeld: Bool = false

    private static let mostClosing: Int = 4

    init(_ reserve: FileReserve, warn: @escaping @Sendable (String) -> Void) {
        (self.reserve, self.warn) = (reserve, warn)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard self.reserve.isReached else { return context.fireChannelRead(data) }
        if self.warnings.isDue() { self.warn("refusing new connections: \(FileReserve.advice)") }
        self.closing += 1
        let bound: NIOLoopBound<(Doorkeeper, ChannelHandlerContext)> = NIOLoopBound(
            (self, context), eventLoop: context.eventLoop)
        self.unwrapInboundIn(data).close().hop(to: context.eventLoop).whenComplete { _ in
            let (keeper, context) = bound.value
            keeper.closing -= 1
            if exchange(&keeper.readIsHeld, with: false) { keeper.read(context: context) }
        }
    }

    func read(context: ChannelHandlerContext) {
        if self.closing < Self.mostClosing { context.read() } else { self.readIsHeld = true }
    }
}
