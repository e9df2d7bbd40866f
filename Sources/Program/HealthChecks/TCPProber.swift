import Glibc
import NIOCore
import NIOPosix
import Sockets
import Threads
import Units

/// Passing when a connection can be established. With `tls`, the handshake must also succeed.
public struct TCPProbe: Probe, Equatable {
    public var address: HostPort
    public var tls: ProbeTLS?

    public init(host: String, port: Int, tls: ProbeTLS? = nil) {
        self.address = HostPort(host: host, port: port)
        self.tls = tls
    }

    /// Nil when the target does not have the form `host:port`.
    public init?(_ target: String, tls: ProbeTLS? = nil) {
        guard let address = HostPort(target) else { return nil }
        self.address = address
        self.tls = tls
    }

    public var target: String { self.address.text }

    public var mayUseTLS: Bool { self.tls != nil }

    public func prober(plan: CheckPlan, group: any EventLoopGroup) -> any Prober {
        TCPProber(probe: self, plan: plan, group: group)
    }
}

/// Opens a connection and closes it again. If a name has IPv4 and IPv6 addresses, both are tried.
struct TCPProber: Prober {
    private let target: TCPProbe
    private let plan: CheckPlan
    private let group: any EventLoopGroup
    /// Nil without TLS.
    private let tls: Result<ProbeTLS.Client, any Error>?

    init(probe: TCPProbe, plan: CheckPlan, group: any EventLoopGroup) {
        self.target = probe
        self.plan = plan
        self.group = group
        self.tls = probe.tls.map { tls in Result { try tls.client(host: probe.address.host) } }
    }

    func probe() async -> ProbeResult {
        do {
            try await withProbeDeadline(self.plan.timeout, on: self.group) { try await self.connect() }
            let title = self.tls == nil ? "TCP" : "TCP+TLS"
            return ProbeResult(status: .passing, output: "\(title) connect \(self.target.target): Success")
        } catch {
            let reason = ConnectFailure.reason(error)
            return ProbeResult(status: .critical, output: "dial tcp \(self.target.target): \(reason)")
        }
    }

    private func connect() async throws {
        let client = try self.tls?.get()
        let loop = self.group.next()
        let secured = loop.makePromise(of: Void.self)
        do {
            let channel = try await ClientBootstrap(group: loop)
                .connectTimeout(self.plan.timeout.timeAmount)
                .channelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture {
                        try FileReserve.requests.demandRoom()
                        try client?.secure(channel, promise: secured)
                    }
                }
                .connect(toHost: self.target.address.host, port: self.target.address.port).get()
            if channel.hasReachedItself {
                channel.close(promise: nil)
                throw IOError(errnoCode: ECONNREFUSED, reason: "connect")
            }
            if client == nil { secured.succeed() }
            try await closing(channel) { try await secured.futureResult.get() }
        } catch {
            secured.fail(error)
            if client == nil, Self.wasAccepted(error) { return }
            throw error
        }
    }

    /// True if the service has accepted the connection, and has reset it before this process saw that it was open. A port
    /// where nothing listens causes ECONNREFUSED.
    private static func wasAccepted(_ error: any Error) -> Bool {
        switch error {
        case let error as NIOConnectionError: error.connectionErrors.contains { self.wasAccepted($0.error) }
        case let error as IOError: error.errnoCode == ECONNRESET || error.errnoCode == EPIPE
        default: false
        }
    }
}

extension Channel {
    /// True if nothing listens at this address of the machine, and Linux has chosen the same port for the client. Then it
    /// connects the socket to itself. Checks of a stopped service get there after some thousand attempts.
    var hasReachedItself: Bool {
        // A channel that the other side has closed has no addresses.
        guard let local = self.localAddress else { return false }
        return local == self.remoteAddress
    }
}

/// Runs `body`. Closes the channel afterwards, or as soon as the task is cancelled.
func closing<Value: Sendable>(
    _ channel: any Channel, _ body: @Sendable () async throws -> Value
) async throws -> Value {
    // The result does not wait for the end: with TLS, that takes 5 s if the service does not answer the closing message.
    defer { channel.close(promise: nil) }
    return try await withTaskCancellationHandler {
        try await body()
    } onCancel: {
        channel.close(promise: nil)
    }
}

/// Why a connection failed, in the words of Go's dialer. Users' scripts search for these words.
enum ConnectFailure {
    static func reason(_ error: any Error) -> String {
        switch error {
        case is ProbeTimedOut: return "i/o timeout"
        case let error as NIOConnectionError:
            if let single = error.connectionErrors.first { return reason(single.error) }
            if error.dnsAError != nil || error.dnsAAAAError != nil { return "lookup \(error.host): no such host" }
            return "no address to connect to"
        case let error as NameLookupError: return "lookup \(error.host): \(error.reason)"
        case let error as IOError: return "connect: \(text(of: error))"
        case let error as ChannelError:
            if case .connectTimeout = error { return "i/o timeout" }
            return "\(error)"
        default: return TLSFailure.reason(error) ?? "\(error)"
        }
    }

    /// The reason, preceded by the address that was dialled. Nil for errors on an established connection.
    /// - Parameter address: used when the error does not contain the address.
    static func dialling(_ address: String, _ error: any Error) -> String? {
        switch error {
        case let error as NIOConnectionError:
            guard let target = error.connectionErrors.first?.target, let host = target.ipAddress, let port = target.port
            else { return "dial tcp: \(self.reason(error))" }
            return "dial tcp \(HostPort(host: host, port: port).text): \(self.reason(error))"
        case let error as IOError where error.errnoCode != ECONNRESET && error.errnoCode != EPIPE:
            return "dial tcp \(address): \(self.reason(error))"
        default:
            return nil
        }
    }

    static func text(of error: IOError) -> String {
        switch error.errnoCode {
        case ECONNREFUSED: "connection refused"
        case EHOSTUNREACH: "no route to host"
        case ENETUNREACH: "network is unreachable"
        case ECONNRESET: "connection reset by peer"
        case EMFILE: "too many open files"
        case ETIMEDOUT: "connection timed out"
        default: error.description
        }
    }
}
