import DNSCodec
import NIOCore
import NIOPosix
import Threads
import Units

/// Asks other name servers about names outside our domains. Nothing is cached. Each question uses its own port and its
/// own id (RFC 5452 §9.2).
final class Recursors: Sendable {
    private let settings: DNSRecursionSettings
    private let group: any EventLoopGroup
    /// One client gets half.
    private let pending: Quota

    init(settings: DNSRecursionSettings, group: any EventLoopGroup) {
        self.settings = settings
        self.group = group
        self.pending = Quota(limit: 2 * settings.maximumPending)
    }

    /// Returns the answer of the first recursor that knows one, with the query's id. NXDOMAIN counts as an answer, but
    /// failures and refusals don't. Nil if no recursor has an answer or too many questions are running.
    func ask(_ query: DNSMessage, overTCP: Bool, for client: [UInt8]) async -> DNSRecursorAnswer? {
        guard let slot: Quota.Reservation = self.pending.reserve(for: Owner(address: client)) else { return nil }
        defer { withExtendedLifetime(slot) {} }
        let order = self.settings.strategy == .random ? self.settings.recursors.shuffled() : self.settings.recursors
        for recursor in order {
            guard let answer = await self.ask(query, recursor, overTCP: overTCP) else { continue }
            let code = answer.message.responseCode
            if code == .noError || code == .nameError { return answer }
        }
        return nil
    }

    /// The addresses of a host. Empty if no recursor knows them.
    func addresses(of name: DNSName, type: DNSRecordType, for client: [UInt8]) async -> [DNSRecord] {
        let query = DNSMessage(
            recursionDesired: true, questions: [DNSQuestion(name: name, type: type == .aaaa ? .aaaa : .a)],
            extension: DNSExtension(payloadSize: 1232))
        var answer = await self.ask(query, overTCP: false, for: client)
        if answer?.message.truncated == true { answer = await self.ask(query, overTCP: true, for: client) }
        let records = answer?.message.answers.filter { [.a, .aaaa, .cname].contains($0.data.type) } ?? []
        return Array(records.prefix(Self.maximumRecords))
    }

    private static let maximumRecords = 64

    private func ask(_ query: DNSMessage, _ recursor: DNSRecursor, overTCP: Bool) async -> DNSRecursorAnswer? {
        var question = query
        // The id comes from the system's generator, because whoever can guess it can forge the answer.
        question.id = .random(in: .min ... .max)
        guard let packet = try? question.encoded(),
            let address = try? SocketAddress(
                ipAddress: recursor.host, port: recursor.port)
        else { return nil }
        let loop = self.group.next()
        let promise = loop.makePromise(of: DNSRecursorAnswer.self)
        let timeout = TimeAmount.nanoseconds(Int64(clamping: self.settings.timeout.rawValue))
        let alarm = loop.scheduleTask(in: timeout) { promise.fail(ChannelError.connectTimeout(timeout)) }
        let opening =
            overTCP
            ? self.openStream(loop, address, packet, question, timeout, promise)
            : self.openDatagrams(loop, address, packet, question, promise)
        opening.whenFailure { promise.fail($0) }
        var answer = try? await promise.futureResult.get()
        alarm.cancel()
        opening.whenSuccess { $0.close(promise: nil) }
        answer?.restore(number: query.id)
        return answer
    }

    private func openDatagrams(
        _ loop: any EventLoop, _ address: SocketAddress, _ packet: [UInt8], _ question: DNSMessage,
        _ promise: EventLoopPromise<DNSRecursorAnswer>
    ) -> EventLoopFuture<any Channel> {
        DatagramBootstrap(group: loop)
            .channelOption(.recvAllocator, value: FixedSizeRecvByteBufferAllocator(capacity: 65_535))
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try FileReserve.requests.demandRoom()
                    try channel.pipeline.syncOperations.addHandler(
                        RecursorDatagrams(question: question, promise: promise))
                }
            }
            // A connected socket accepts datagrams only from this server.
            .connect(to: address)
            .flatMap { channel in
                let envelope = AddressedEnvelope(remoteAddress: address, data: ByteBuffer(bytes: packet))
                return channel.writeAndFlush(envelope).map { channel }
            }
    }

    private func openStream(
        _ loop: any EventLoop, _ address: SocketAddress, _ packet: [UInt8], _ question: DNSMessage,
        _ timeout: TimeAmount, _ promise: EventLoopPromise<DNSRecursorAnswer>
    ) -> EventLoopFuture<any Channel> {
        ClientBootstrap(group: loop)
            .connectTimeout(timeout)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try FileReserve.requests.demandRoom()
                    try channel.pipeline.syncOperations.addHandler(RecursorStream(question: question, promise: promise))
                }
            }
            .connect(to: address)
            .flatMap { channel in
                var frame = ByteBuffer(integer: UInt16(packet.count))
                frame.writeBytes(packet)
                return channel.writeAndFlush(frame).map { channel }
            }
    }
}

/// A recursor's answer, both decoded and as received.
struct DNSRecursorAnswer: Sendable {
    private(set) var message: DNSMessage
    private var bytes: [UInt8]

    /// Nil if the message does not answer the question. Only the id, the port and the name distinguish an answer from a
    /// forgery.
    init?(_ bytes: [UInt8], to question: DNSMessage) {
        guard let message = try? DNSMessage(decoding: bytes), message.isResponse, message.id == question.id,
            message.questions == question.questions
        else { return nil }
        self.message = message
        self.bytes = bytes
    }

    mutating func restore(number: UInt16) {
        self.message.id = number
        self.bytes[0] = UInt8(number >> 8)
        self.bytes[1] = UInt8(number & 0xFF)
    }

    /// The bytes for a client that accepts up to `limit` bytes. If the answer is too large, all records are left out
    /// and TC is set. Single records can't be cut out, because they may contain compressed names that refer to other
    /// parts of the message (RFC 3597 §4).
    func packet(limit: Int) -> [UInt8]? {
        if self.bytes.count <= limit { return self.bytes }
        var cut = self.message
        cut.truncated = true
        (cut.answers, cut.authority, cut.additional) = ([], [], [])
        return try? cut.encoded(limit: limit)
    }
}

private final class RecursorDatagrams: ChannelInboundHandler {
    typealias InboundIn = AddressedEnvelope<ByteBuffer>
    private let question: DNSMessage
    private let promise: EventLoopPromise<DNSRecursorAnswer>

    init(question: DNSMessage, promise: EventLoopPromise<DNSRecursorAnswer>) {
        self.question = question
        self.promise = promise
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let bytes = Array(self.unwrapInboundIn(data).data.readableBytesView)
        // Ignore everything else. It may be a forgery.
        if let answer = DNSRecursorAnswer(bytes, to: self.question) { self.promise.succeed(answer) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // "Port unreachable" means that this server will not answer.
        self.promise.fail(error)
        context.close(promise: nil)
    }
}

private final class RecursorStream: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    private let question: DNSMessage
    private let promise: EventLoopPromise<DNSRecursorAnswer>
    private var received = ByteBuffer()

    init(question: DNSMessage, promise: EventLoopPromise<DNSRecursorAnswer>) {
        self.question = question
        self.promise = promise
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var bytes = self.unwrapInboundIn(data)
        self.received.writeBuffer(&bytes)
        guard let length = self.received.getInteger(at: 0, as: UInt16.self).map(Int.init),
            let frame = self.received.getBytes(at: 2, length: length)
        else { return }
        if let answer = DNSRecursorAnswer(frame, to: self.question) {
            self.promise.succeed(answer)
        } else {
            self.promise.fail(ChannelError.inputClosed)
        }
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        self.promise.fail(ChannelError.eof)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        self.promise.fail(error)
        context.close(promise: nil)
    }
}
