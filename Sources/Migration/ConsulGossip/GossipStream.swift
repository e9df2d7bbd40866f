import MessagePack
import NIOCore
import NIOPosix

/// Why the gossip could not be reached. The text is for the operator.
public struct GossipFailure: Error, CustomStringConvertible {
    public let description: String
}

/// Reads the one message of a TCP connection, and closes it.
/// Unchecked: only the connection's event loop uses the variables.
final class GossipStream: ChannelInboundHandler, @unchecked Sendable {
    typealias InboundIn = ByteBuffer
    typealias Message = (kind: UInt8, values: [PackedValue])

    private let wire: GossipWire
    /// The receiver is called once. It may return an answer.
    private var receiver: (@Sendable (Result<Message, GossipFailure>) -> [UInt8]?)?
    private var bytes: [UInt8] = []
    private var deadline: Scheduled<Void>?
    private var attempt: Scheduled<Void>?

    init(_ wire: GossipWire, receiver: @escaping @Sendable (Result<Message, GossipFailure>) -> [UInt8]?) {
        (self.wire, self.receiver) = (wire, receiver)
    }

    func handlerAdded(context: ChannelHandlerContext) {
        let channel: any Channel = context.channel
        self.deadline = context.eventLoop.scheduleTask(in: .seconds(10)) {
            self.fail("no response within 10 s", channel)
            channel.close(promise: nil)
        }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard self.receiver != nil else { return }
        self.bytes += self.unwrapInboundIn(data).readableBytesView
        guard self.bytes.count <= GossipWire.largestStream else { return self.fail("too many bytes", context.channel) }
        // A message has no length, so it is read from its beginning again. A longer one waits longer for that.
        let (channel, pause): (any Channel, TimeAmount) = (context.channel, .microseconds(Int64(self.bytes.count / 4)))
        if self.attempt == nil { self.attempt = context.eventLoop.scheduleTask(in: pause) { self.read(channel) } }
    }

    private func read(_ channel: any Channel) {
        self.attempt = nil
        guard self.receiver != nil else { return }
        do throws(PackedReader.Failure) {
            let message: Message = try self.wire.message(inStream: self.bytes)
            guard let answer = self.receiver.take()?(.success(message)) else { return channel.close(promise: nil) }
            channel.writeAndFlush(ByteBuffer(bytes: self.wire.stream(answer))).whenComplete { _ in
                channel.close(promise: nil)
            }
        } catch {
            if case .malformed(let why) = error { self.fail(why, channel) }
        }
    }

    func channelInactive(context: ChannelHandlerContext) {
        self.deadline?.cancel()
        self.read(context.channel)
        self.fail("it has closed the connection; the gossip key may be wrong", context.channel)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

    private func fail(_ why: String, _ channel: any Channel) {
        guard let receiver = self.receiver.take() else { return }
        _ = receiver(.failure(GossipFailure(description: why)))
        channel.close(promise: nil)
    }

    /// Sends one half of a full exchange, and returns the other.
    static func exchange(
        _ message: [UInt8], with address: GossipAddress, _ wire: GossipWire, group: any EventLoopGroup
    ) async throws -> [PackedValue] {
        let channel: any Channel = try await ClientBootstrap(group: group).connectTimeout(.seconds(3))
            .channelOption(.autoRead, value: false).connect(to: try SocketAddress(address)).get()
        let answer: EventLoopPromise<Message> = channel.eventLoop.makePromise()
        let reader: GossipStream = .init(wire) { result in
            answer.completeWith(result.mapError { $0 })
            return nil
        }
        channel.eventLoop.execute {
            try? channel.pipeline.syncOperations.addHandler(reader)
            guard channel.isActive else { return reader.fail("it has closed the connection", channel) }
            _ = channel.setOption(.autoRead, value: true)
            channel.writeAndFlush(ByteBuffer(bytes: wire.stream(message)), promise: nil)
        }
        let (kind, values): Message = try await answer.futureResult.get()
        guard kind == GossipKind.pushPull.rawValue else {
            throw GossipFailure(description: "it has refused: \(values.first?["Error"].text.prefix(200) ?? "")")
        }
        return values
    }
}

extension SocketAddress {
    init(_ address: GossipAddress) throws {
        try self.init(packedIPAddress: ByteBuffer(bytes: address.host), port: address.port)
    }
}
