import NIOCore

/// Tells the errors of a whole HTTP/2 connection from those of one stream (RFC 9113 §5.4). `NIOHTTP2Handler` reports both in the
/// same way, but it sends GOAWAY before the first kind. Put this handler directly in front of it.
public final class HTTP2Failure: ChannelDuplexHandler {
    public typealias InboundIn = ByteBuffer
    public typealias OutboundIn = IOData

    /// True if the connection must be closed at the next error.
    public private(set) var isFatal: Bool = false

    public init() {}

    public func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        // Each frame begins a write. This one has the length 8, the type 7, and an error code in its last four bytes.
        if case .byteBuffer(let frame) = self.unwrapOutboundIn(data), frame.readableBytes == 17,
            frame.getInteger(at: frame.readerIndex, as: UInt32.self) == 0x0000_0807,
            frame.getInteger(at: frame.readerIndex + 13, as: UInt32.self) != 0
        {
            self.isFatal = true
        }
        context.write(data, promise: promise)
    }

    /// An error of the socket or of TLS.
    public func errorCaught(context: ChannelHandlerContext, error: any Error) {
        self.isFatal = true
        context.fireErrorCaught(error)
    }
}

@available(*, unavailable)
extension HTTP2Failure: Sendable {}
