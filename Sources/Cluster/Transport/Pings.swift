import NIOCore
import Protocol

/// The unanswered pings of one connection. It is bound to the connection's event loop.
///
/// Other frames prove nothing: they may have waited in a buffer since before their sender died.
struct Pings {
    private var last: UInt64 = 0
    private var open: [UInt64: EventLoopPromise<Bool>] = [:]

    /// - Returns: the number to send.
    mutating func begin(_ promise: EventLoopPromise<Bool>) -> UInt64 {
        self.last += 1
        self.open[self.last] = promise
        return self.last
    }

    mutating func take(_ number: UInt64) -> EventLoopPromise<Bool>? { self.open.removeValue(forKey: number) }

    mutating func takeAll() -> [EventLoopPromise<Bool>] { Array(exchange(&self.open, with: [:]).values) }
}

extension Liveness {
    /// Writes a frame that belongs to no call.
    func write(_ kind: PeerFrame.OneOf_Kind, to context: ChannelHandlerContext) {
        var frame = PeerFrame()
        frame.kind = kind
        guard let bytes = frame.encoded() else { return }
        var buffer: ByteBuffer = context.channel.allocator.buffer(integer: UInt32(bytes.count))
        buffer.writeBytes(bytes)
        self.write(buffer, to: context)
    }
}
