import Glibc
import NIOCore
import NIOPosix
import Sockets
import Threads
import Units

/// Sends an empty datagram. Critical when the target rejects it. Passing when there is a response, and also when there
/// is none within the timeout, because many services ignore messages that they do not understand.
public struct UDPProbe: Probe, Equatable {
    public var address: HostPort

    public init(_ address: HostPort) { self.address = address }

    public var mayUseTLS: Bool { false }

    public func prober(plan: CheckPlan, group: any EventLoopGroup) -> any Prober {
        UDPProber(probe: self, plan: plan, group: group)
    }
}

/// Sends an empty datagram and waits for a response until the timeout. The socket is connected, because only then does
/// it receive ICMP errors.
struct UDPProber: Prober {
    private let target: UDPProbe
    private let plan: CheckPlan
    private let group: any EventLoopGroup

    init(probe: UDPProbe, plan: CheckPlan, group: any EventLoopGroup) {
        self.target = probe
        self.plan = plan
        self.group = group
    }

    func probe() async -> ProbeResult {
        do {
            // Silence counts as success, but not that of a name server.
            let addresses: [SocketAddress] = try await self.addresses()
            try await withProbeDeadline(self.plan.timeout, on: self.group) { try await self.ask(addresses) }
        } catch is ProbeTimedOut {
            // There was no rejection.
        } catch {
            let reason: String
            if let error = error as? IOError {
                reason = "read udp \(self.target.address.text): read: \(ConnectFailure.text(of: error))"
            } else {
                reason = "dial udp \(self.target.address.text): \(ConnectFailure.reason(error))"
            }
            return ProbeResult(status: .critical, output: reason)
        }
        return ProbeResult(status: .passing, output: "UDP connect \(self.target.address.text): Success")
    }

    private func addresses() async throws -> [SocketAddress] {
        let host: String = self.target.address.host
        if IPAddress(host) != nil, let address = try? SocketAddress(ipAddress: host, port: 0) { return [address] }
        guard let answer = await NameLookups.targets.answer(host, within: self.plan.timeout) else {
            throw NameLookupError(host: host, reason: "i/o timeout")
        }
        return try answer.get()
    }

    /// A service may listen on only one address of its host name, such as one of `localhost`.
    private func ask(_ all: [SocketAddress]) async throws {
        let target: HostPort = self.target.address
        var failure: (any Error)?
        for var socket in all {
            socket.port = target.port
            do { return try await self.ask(socket) } catch { failure = failure ?? error }
            try Task.checkCancellation()
        }
        throw failure ?? IOError(errnoCode: EHOSTUNREACH, reason: "read")
    }

    private func ask(_ socket: SocketAddress) async throws {
        let loop = self.group.next()
        let answered = loop.makePromise(of: Void.self)
        do {
            let channel = try await DatagramBootstrap(group: loop)
                .channelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture {
                        try FileReserve.requests.demandRoom()
                        try channel.pipeline.syncOperations.addHandler(AnswerWaiter(promise: answered))
                    }
                }
                .connect(to: socket).get()
            try await closing(channel) {
                if channel.hasReachedItself { throw IOError(errnoCode: ECONNREFUSED, reason: "read") }
                try await channel.writeAndFlush(ByteBuffer())
                try await answered.futureResult.get()
            }
        } catch {
            answered.fail(error)
            throw error
        }
    }
}

/// Completes a promise with the first datagram or the first error.
private final class AnswerWaiter: ChannelInboundHandler {
    typealias InboundIn = AddressedEnvelope<ByteBuffer>
    private let promise: EventLoopPromise<Void>

    init(promise: EventLoopPromise<Void>) { self.promise = promise }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) { self.promise.succeed() }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { self.promise.fail(error) }

    func channelInactive(context: ChannelHandlerContext) {
        self.promise.fail(ChannelError.eof)
        context.fireChannelInactive()
    }
}
