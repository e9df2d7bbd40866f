import ClusterAPI
import Fairness
import NIOCore
import Threads

/// Returns the answer to a packet. Empty if the packet gets none.
typealias DNSAnswerer = @Sendable ([UInt8], _ client: SocketAddress?) async -> [UInt8]

/// Answers datagrams. It handles a limited number at the same time and drops the rest. Their clients ask again.
final class DatagramAnswerer: ChannelInboundHandler {
    typealias InboundIn = AddressedEnvelope<ByteBuffer>

    private struct Reply {
        var bytes: [UInt8]
        var client: SocketAddress
        var asked: NIOPacketInfo?
        /// How long to retry if the network is busy.
        var deadline: NIODeadline
        let slot: Quota.Reservation
    }

    private let socket: DatagramSocket
    private let accounts: Accounts
    private let answer: DNSAnswerer
    /// The questions without an answer, and the answers that were not sent yet.
    private let pending: Quota
    /// The questions that have arrived together.
    private var burst = 0
    private var slowAnswers = SlowAnswers()
    private var leaving = CircularBuffer<Reply>()

    /// - Parameter socket: the socket of the channel.
    init(_ socket: DatagramSocket, limit: Int, accounts: Accounts, answer: @escaping DNSAnswerer) {
        self.socket = socket
        self.pending = Quota(limit: limit)
        self.accounts = accounts
        self.answer = answer
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let envelope = self.unwrapInboundIn(data)
        // Port 0 can't receive an answer.
        if envelope.remoteAddress.port == 0 { return }
        let lane: Lane = self.accounts.noteQuestion(from: Optional(envelope.remoteAddress).bytes)
        guard let slot = self.pending.reserve(for: lane.account.owner) else {
            return lane.noteRefusal(by: .questions, at: SystemClock.now())
        }
        let packet = Array(envelope.data.readableBytesView)
        let answer = self.answer
        let client = envelope.remoteAddress
        let asked = envelope.metadata?.packetInfo
        let (loop, bound) = (context.eventLoop, NIOLoopBound((self, context), eventLoop: context.eventLoop))
        let work: @Sendable () async -> Void = {
            let bytes = await answer(packet, client)
            loop.run {
                let (handler, context) = bound.value
                handler.leaving.append(
                    Reply(bytes: bytes, client: client, asked: asked, deadline: .now() + .seconds(1), slot: slot))
                // If other answers already wait, this one is sent after them.
                if handler.leaving.count == 1 { handler.send(context) }
            }
        }
        self.burst += 1
        let began = NIODeadline.now()
        guard self.burst <= Self.ownShare, !self.slowAnswers.areExpected(at: began) else {
            Task(executorPreference: lane, operation: work)
            return
        }
        // Most questions wait for nothing, so they are answered when this returns.
        Task.immediate(executorPreference: EventLoopExecutor(loop), operation: work)
        self.slowAnswers.note(from: began, until: .now())
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        self.burst = 0
        context.fireChannelReadComplete()
    }

    /// How many questions of a burst are answered on the event loop. Other processors answer the rest, if there are any
    /// besides those for the event loop and for consensus.
    private static let ownShare = System.coreCount > 2 ? 2 : Int.max

    private func send(_ context: ChannelHandlerContext) {
        while let reply = self.leaving.first {
            // The descriptor of a closed channel must not be used. It may belong to someone else.
            if context.channel.isActive, !reply.bytes.isEmpty,
                self.socket.send(reply.bytes, to: reply.client, from: reply.asked) == .full, .now() < reply.deadline
            {
                let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
                context.eventLoop.scheduleTask(in: .milliseconds(1)) {
                    let (handler, context) = bound.value
                    handler.send(context)
                }
                return
            }
            self.leaving.removeFirst()
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // An ICMP error concerns one client's port, so continue to listen to the others.
    }
}

/// Answers length-prefixed messages (RFC 1035 §4.2.2) one at a time, in order. Clients may send the next question
/// before the last is answered (RFC 7766 §6.2.1.1). While an answer is being prepared, or the client does not read its
/// answers, nothing more is read. So a connection holds only the data of one socket read and a few answers.
final class StreamAnswerer: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private let maximumQuerySize: Int
    private let idleTimeout: TimeAmount
    private let answer: DNSAnswerer
    private var received = ByteBuffer()
    private var isAnswering = false
    private var wantsRead = false
    private var inputClosed = false
    private var idle: Scheduled<Void>?
    private var lastAnswer: EventLoopFuture<Void>?

    init(maximumQuerySize: Int, idleTimeout: TimeAmount, answer: @escaping DNSAnswerer) {
        self.maximumQuerySize = maximumQuerySize
        self.idleTimeout = idleTimeout
        self.answer = answer
    }

    func channelActive(context: ChannelHandlerContext) {
        self.startIdle(context)
        context.fireChannelActive()
    }

    func channelInactive(context: ChannelHandlerContext) {
        self.idle?.cancel()
        context.fireChannelInactive()
    }

    func read(context: ChannelHandlerContext) {
        if self.isAnswering || !context.channel.isWritable {
            self.wantsRead = true
        } else {
            context.read()
        }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        self.goOn(context)
        context.fireChannelWritabilityChanged()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var bytes = self.unwrapInboundIn(data)
        self.received.writeBuffer(&bytes)
        self.answerNextQuestion(context)
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .inputClosed? = event as? ChannelEvent {
            self.inputClosed = true
            // First answer the questions that arrived before.
            self.answerNextQuestion(context)
        }
        context.fireUserInboundEventTriggered(event)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        context.close(promise: nil)
    }

    private func answerNextQuestion(_ context: ChannelHandlerContext) {
        if self.isAnswering || !context.channel.isWritable { return }
        guard let length = self.received.getInteger(at: self.received.readerIndex, as: UInt16.self).map(Int.init) else {
            self.closeIfDone(context)
            return
        }
        if length > self.maximumQuerySize || length < 12 {
            context.close(promise: nil)
            return
        }
        guard self.received.readableBytes >= 2 + length else {
            self.closeIfDone(context)
            return
        }
        self.received.moveReaderIndex(forwardBy: 2)
        let packet = self.received.readBytes(length: length) ?? []
        self.received.discardReadBytes()
        self.isAnswering = true
        self.idle?.cancel()
        let answer = self.answer
        let client = context.remoteAddress
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        context.eventLoop.makeFutureWithTask { await answer(packet, client) }.whenSuccess { bytes in
            let (handler, context) = bound.value
            handler.finish(bytes, context)
        }
    }

    private func finish(_ bytes: [UInt8], _ context: ChannelHandlerContext) {
        self.isAnswering = false
        guard context.channel.isActive else { return }
        if !bytes.isEmpty {
            var frame = context.channel.allocator.buffer(capacity: bytes.count + 2)
            frame.writeInteger(UInt16(bytes.count))
            frame.writeBytes(bytes)
            self.lastAnswer = context.writeAndFlush(self.wrapOutboundOut(frame))
        }
        self.startIdle(context)
        self.goOn(context)
    }

    /// Handles the next question that was already received, or else reads more from the socket.
    private func goOn(_ context: ChannelHandlerContext) {
        self.answerNextQuestion(context)
        if !self.isAnswering, self.wantsRead, context.channel.isWritable {
            self.wantsRead = false
            context.read()
        }
    }

    private func closeIfDone(_ context: ChannelHandlerContext) {
        guard self.inputClosed else { return }
        guard let last = self.lastAnswer else {
            context.close(promise: nil)
            return
        }
        // Some answers may still wait for room in the socket buffer. Closing now would discard them.
        let bound = NIOLoopBound(context, eventLoop: context.eventLoop)
        last.whenComplete { _ in bound.value.close(promise: nil) }
    }

    private func startIdle(_ context: ChannelHandlerContext) {
        self.idle?.cancel()
        let bound = NIOLoopBound(context, eventLoop: context.eventLoop)
        self.idle = context.eventLoop.scheduleTask(in: self.idleTimeout) {
            bound.value.close(promise: nil)
        }
    }
}
