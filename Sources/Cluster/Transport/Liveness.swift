import NIOCore
import Units

/// Detects a dead peer while TCP still considers the connection open. It is bound to the connection's event loop.
///
/// Received bytes are a sign of life. Sent bytes are one only while the socket's buffer is full: a large answer on a
/// slow line can occupy the line in one direction for longer than the idle timeout. While the buffer has room, sent
/// bytes prove nothing, because the kernel accepts them even if the peer is long gone.
final class Liveness {
    private var lastSign = NIODeadline.now()
    private var lastKeepAlive = NIODeadline.now()
    /// When this side has written last.
    private var lastWrite = NIODeadline.distantPast
    private let settings: TransportSettings

    /// Longer writes are split into pieces of this size, so that progress is visible.
    private var sliceBytes: Int { self.isOfAgent ? 32_000 : 256 * 1024 }
    /// True at a server for the connection of an agent. Each piece is then flushed alone, because the TLS handler keeps a
    /// buffer for its largest flush while the connection lasts. NIOSSL 2.37 ignores its setting for that.
    var isOfAgent: Bool = false

    init(_ settings: TransportSettings) { self.settings = settings }

    func bytesArrived() { self.lastSign = .now() }

    var isDead: Bool { NIODeadline.now() - self.lastSign >= self.settings.idleTimeout.timeAmount }

    /// Returns true once in each keep-alive interval, unless bytes have gone both ways in this time anyway.
    func keepAliveIsDue() -> Bool {
        let now = NIODeadline.now()
        let quietSince = max(self.lastKeepAlive, min(self.lastSign, self.lastWrite))
        guard now - quietSince >= self.settings.keepAliveInterval.timeAmount else { return false }
        self.lastKeepAlive = now
        return true
    }

    /// The time of the next check, after so many halves of a keep-alive interval at the latest. There are only few such
    /// times, so a server with thousands of connections wakes for many at once.
    func nextCheck(after intervals: UInt64 = 1) -> NIODeadline {
        let idle = Int64(clamping: self.settings.idleTimeout.rawValue)
        let keepAlive = Int64(clamping: self.settings.keepAliveInterval.rawValue)
        let interval: UInt64 = .init(max(1_000_000, min(idle, keepAlive) / 2))
        let latest: UInt64 = NIODeadline.now().uptimeNanoseconds + intervals * interval
        return .uptimeNanoseconds(latest - latest % (interval / 16))
    }

    /// Writes and flushes. Call it on the channel's event loop.
    func write(_ buffer: ByteBuffer, to context: ChannelHandlerContext, promise: EventLoopPromise<Void>? = nil) {
        self.lastWrite = .now()
        var rest = buffer
        let channel = context.channel
        while rest.readableBytes > self.sliceBytes, let slice = rest.readSlice(length: self.sliceBytes) {
            let written = context.eventLoop.makePromise(of: Void.self)
            written.futureResult.assumeIsolated().whenSuccess { if !channel.isWritable { self.lastSign = .now() } }
            context.write(NIOAny(slice), promise: written)
            if self.isOfAgent { context.flush() }
        }
        context.writeAndFlush(NIOAny(rest), promise: promise)
    }
}
