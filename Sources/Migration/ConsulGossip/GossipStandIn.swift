import Logging
import MessagePack
import NIOCore
import NIOPosix
import Synchronization
import Units

/// Keeps a machine in Consul's gossip after Serai has taken the place of its agent. Otherwise Consul would make the node's
/// `serfHealth` critical within seconds, and end all sessions that stand on it.
public final class GossipStandIn: Sendable {
    private let wire: GossipWire
    private let member: Mutex<GossipMember>
    private let connections: Atomic<Int> = Atomic(0)
    private let group: any EventLoopGroup
    private let logger: Logger

    private static let mostConnections: Int = 16

    /// - Parameter now: seconds since 1970. As an incarnation, they are above those of all earlier processes.
    public init(
        replacing former: GossipState, servers: [GossipAddress], wire: GossipWire, now: UInt64,
        group: any EventLoopGroup, logger: Logger
    ) {
        (self.wire, self.group, self.logger) = (wire, group, logger)
        self.member = Mutex(
            GossipMember(
                replacing: former, incarnation: UInt32(clamping: now), servers: servers, seed: .random(in: 0 ... .max)))
    }

    /// Asks a member for all living members, and tells it nothing.
    public static func members(
        at address: GossipAddress, wire: GossipWire, group: any EventLoopGroup
    ) async throws -> [GossipState] {
        try await GossipStream.exchange(GossipMember.exchange(of: []), with: address, wire, group: group)
            .dropFirst().filter { $0["State"].number <= 1 }.compactMap { GossipState($0) }
    }

    /// Binds the gossip's port for UDP and TCP.
    /// - Returns: the task that serves it until it is cancelled.
    public func start(host: String, port: Int) async throws -> Task<Void, Never> {
        let packets: any Channel = try await DatagramBootstrap(group: self.group)
            .channelOption(.recvAllocator, value: FixedSizeRecvByteBufferAllocator(capacity: 65_536))
            .channelInitializer { $0.pipeline.addHandler(Packets(standIn: self)) }.bind(host: host, port: port).get()
        let streams: any Channel
        do {
            streams = try await ServerBootstrap(group: self.group).serverChannelOption(
                .socketOption(.so_reuseaddr), value: 1
            )
            .childChannelInitializer { self.accept($0) }.bind(host: host, port: port).get()
        } catch {
            packets.close(promise: nil)
            throw error
        }
        return Task {
            await self.announce()
            try? await packets.close()
            try? await streams.close()
        }
    }

    /// Tells all servers at first, and then one of them from time to time.
    private func announce() async {
        var (isKnown, hasWarned): (Bool, Bool) = (false, false)
        while !Task.isCancelled {
            let all: [GossipAddress] = self.member.withLock { $0.servers }.shuffled()
            let failures: [String?] = await withTaskGroup(of: String?.self) { group in
                for server in all.prefix(isKnown ? 1 : 7) { group.addTask { await self.exchange(with: server) } }
                return await group.reduce(into: []) { $0.append($1) }
            }
            let wasKnown: Bool = isKnown
            isKnown = failures.contains(nil)
            if !isKnown, !wasKnown, !hasWarned, let reason = failures.first ?? nil {
                self.logger.warning("no server of Consul responds to gossip", metadata: ["reason": "\(reason)"])
            }
            hasWarned = !isKnown && !wasKnown
            let pause: Nanoseconds = isKnown ? self.member.withLock { $0.exchangeInterval } : .seconds(2)
            try? await Task.sleep(nanoseconds: pause.rawValue)
        }
    }

    /// - Returns: why it has failed.
    private func exchange(with server: GossipAddress) async -> String? {
        do {
            for _ in 0..<2 {
                let own: [UInt8] = self.member.withLock { $0.exchange() }
                let values: [PackedValue] = try await GossipStream.exchange(
                    own, with: server, self.wire, group: self.group)
                guard self.member.withLock({ $0.merge(values) }) else { break }
            }
            return nil
        } catch {
            return "\(server): \(error)"
        }
    }

    private func accept(_ channel: any Channel) -> EventLoopFuture<Void> {
        let others: Int = self.connections.add(1, ordering: .relaxed).oldValue
        channel.closeFuture.whenComplete { _ in self.connections.subtract(1, ordering: .relaxed) }
        guard others < Self.mostConnections else { return channel.close() }
        let reader: GossipStream = .init(self.wire) { result in
            guard case .success(let (kind, values)) = result, let head = values.first else { return nil }
            return self.member.withLock { member in
                if kind == GossipKind.ping.rawValue { return member.answer(ping: head) }
                guard kind == GossipKind.pushPull.rawValue else { return nil }
                member.merge(values)
                return member.exchange(isAnswerToJoin: head["Join"] == .bool(true))
            }
        }
        return channel.pipeline.addHandler(reader)
    }

    private final class Packets: ChannelInboundHandler, Sendable {
        typealias InboundIn = AddressedEnvelope<ByteBuffer>

        private let standIn: GossipStandIn

        init(standIn: GossipStandIn) { self.standIn = standIn }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            let packet: AddressedEnvelope<ByteBuffer> = self.unwrapInboundIn(data)
            guard let host = packet.remoteAddress.ipAddress.flatMap({ IPAddress($0) }),
                let sender = GossipAddress(host: host.bytes, port: UInt64(packet.remoteAddress.port ?? 0))
            else { return }
            let wire: GossipWire = self.standIn.wire
            for message in wire.messages(inPacket: Array(packet.data.readableBytesView)) {
                for (target, reply) in self.standIn.member.withLock({ $0.receive(message, from: sender) }) {
                    let address: SocketAddress? = target == sender ? packet.remoteAddress : try? SocketAddress(target)
                    guard let address, context.channel.isWritable else { continue }
                    context.channel.writeAndFlush(
                        AddressedEnvelope(remoteAddress: address, data: ByteBuffer(bytes: wire.packet(reply))),
                        promise: nil)
                }
            }
        }

        /// A member that is gone causes errors. They must not close the socket.
        func errorCaught(context: ChannelHandlerContext, error: any Error) {}
    }
}
