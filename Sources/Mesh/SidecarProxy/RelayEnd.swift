import NIOCore
import NIOTLS

/// One end of a relayed connection. It reads only as fast as the other end can write. When the other end's input has
/// ended, this end closes only its output, so a peer that has finished sending still gets the response. Both ends run
/// on the same event loop.
final class RelayEnd: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private enum Phase {
        /// The TLS handshake must identify the peer first.
        case greeting(EventLoopPromise<Void>)
        /// There is no other end yet. Received data is kept, and no more is read.
        case alone
        case joined(RelayEnd)
        case over
    }

    private enum Ending: Comparable { case output, all }

    private var phase: Phase
    private var context: ChannelHandlerContext?
    private var held: [ByteBuffer] = []
    private var inputHasEnded = false
    private var wantsToRead = false
    /// The number of writes that the system has not accepted yet. Closing waits for them.
    private var unwritten = 0
    private var ending: Ending?

    /// After the other end has closed, the remaining data must be delivered within this time.
    private static let lastBytesTime = TimeAmount.seconds(30)

    /// Completed when the TLS handshake has ended; nil without TLS.
    let greeted: EventLoopFuture<Void>?

    init(greeting: EventLoopPromise<Void>? = nil) {
        self.greeted = greeting?.futureResult
        self.phase = greeting.map { .greeting($0) } ?? .alone
    }

    /// Connects two ends. Call it on the event loop of both channels.
    static func join(_ left: any Channel, _ right: any Channel) throws {
        let first = try left.pipeline.syncOperations.handler(type: RelayEnd.self)
        let second = try right.pipeline.syncOperations.handler(type: RelayEnd.self)
        guard case .alone = first.phase, case .alone = second.phase else { throw ChannelError.ioOnClosedChannel }
        first.phase = .joined(second)
        second.phase = .joined(first)
        first.begin(second)
        second.begin(first)
    }

    /// Connects an end that has waited for a caller. If it has closed meanwhile, the caller still gets what it has received.
    func join(_ caller: any Channel) throws {
        if case .alone = self.phase, let own = self.context?.channel { return try Self.join(caller, own) }
        let other: RelayEnd = try caller.pipeline.syncOperations.handler(type: RelayEnd.self)
        for piece in self.held { other.send(piece) }
        other.context?.flush()
        other.end(.all)
    }

    private func begin(_ other: RelayEnd) {
        let held = self.held
        self.held = []
        for piece in held { other.send(piece) }
        if !held.isEmpty { other.context?.flush() }
        if self.inputHasEnded { other.end(.output) }
        self.readOn(other)
    }

    // MARK: - Requests from the other end

    private func send(_ data: ByteBuffer) {
        guard let context else { return }
        self.unwritten += 1
        let written = context.eventLoop.makePromise(of: Void.self)
        written.futureResult.assumeIsolated().whenComplete { _ in
            self.unwritten -= 1
            if self.unwritten == 0, let ending = self.ending { self.close(ending) }
        }
        context.write(self.wrapOutboundOut(data), promise: written)
    }

    /// Closes this end after the pending writes.
    private func end(_ ending: Ending) {
        self.ending = max(self.ending ?? ending, ending)
        if self.unwritten == 0 { return self.close(ending) }
        guard ending == .all, let channel = self.context?.channel else { return }
        channel.eventLoop.scheduleTask(in: Self.lastBytesTime) { channel.close(promise: nil) }
    }

    private func close(_ ending: Ending) {
        self.context?.close(mode: ending == .all ? .all : .output, promise: nil)
    }

    private func readOn(_ other: RelayEnd) {
        guard self.wantsToRead, other.context?.channel.isWritable == true else { return }
        self.wantsToRead = false
        self.context?.read()
    }

    // MARK: - ChannelHandler

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) {
        self.leave(ChannelError.ioOnClosedChannel)
        self.context = nil
    }

    func read(context: ChannelHandlerContext) {
        switch self.phase {
        case .greeting, .over: context.read()
        case .alone: self.wantsToRead = true
        case .joined(let other):
            self.wantsToRead = true
            self.readOn(other)
        }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let data = self.unwrapInboundIn(data)
        switch self.phase {
        case .joined(let other): other.send(data)
        case .greeting, .alone: self.held.append(data)
        case .over: break
        }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        if case .joined(let other) = self.phase { other.context?.flush() }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if case .joined(let other) = self.phase { other.readOn(self) }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case TLSUserEvent.handshakeCompleted = event, case .greeting(let promise) = self.phase {
            self.phase = .alone
            promise.succeed()
        } else if case ChannelEvent.inputClosed = event {
            self.inputHasEnded = true
            if case .joined(let other) = self.phase {
                other.context?.flush()
                other.end(.output)
            }
        }
        context.fireUserInboundEventTriggered(event)
    }

    func channelInactive(context: ChannelHandlerContext) {
        self.leave(ChannelError.eof)
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if case .greeting(let promise) = self.phase {
            self.phase = .over
            promise.fail(error)
        }
        context.close(promise: nil)
    }

    private func leave(_ error: any Error) {
        let phase = self.phase
        self.phase = .over
        switch phase {
        case .greeting(let promise): promise.fail(error)
        case .joined(let other):
            other.context?.flush()
            other.end(.all)
        case .alone, .over: break
        }
    }
}
