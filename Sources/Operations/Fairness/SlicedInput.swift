import NIOCore
import Threads

/// Passes the input of an HTTP/2 connection on in slices, in turns with other callers. One read from its socket can open
/// thousands of streams, which would hold up the event loop for a quarter of a second.
public final class SlicedInput: ChannelDuplexHandler {
    public typealias InboundIn = ByteBuffer
    public typealias InboundOut = ByteBuffer
    public typealias OutboundIn = NIOAny

    /// A turn ends after this many bytes, or after this many frames.
    private static let turn: (bytes: Int, frames: Int) = (64 << 10, 8)
    /// RFC 9113 §4.1.
    private static let frameHeader: Int = 9

    private let turns: LoopTurns
    private let owner: Owner
    /// The socket is not read while this has bytes.
    private var unread = ByteBuffer()
    /// The first "frame" is the connection preface (RFC 9113 §3.4).
    private var restOfFrame: Int = 24
    private var isWaiting: Bool = false
    private var wantsRead: Bool = false

    public init(_ turns: LoopTurns, as owner: Owner) { (self.turns, self.owner) = (turns, owner) }

    public func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let bytes: ByteBuffer = self.unwrapInboundIn(data)
        if self.unread.readableBytes == 0 {
            self.unread = bytes
        } else {
            self.unread.discardReadBytes()
            self.unread.writeImmutableBuffer(bytes)
        }
    }

    public func channelReadComplete(context: ChannelHandlerContext) {
        if !self.isWaiting { self.takeTurn(context) }
    }

    public func read(context: ChannelHandlerContext) {
        if self.isWaiting { self.wantsRead = true } else { context.read() }
    }

    private func takeTurn(_ context: ChannelHandlerContext) {
        guard context.channel.isActive else { return }
        self.isWaiting = true
        if let slice = self.unread.readSlice(length: self.nextLength()), slice.readableBytes > 0 {
            context.fireChannelRead(self.wrapInboundOut(slice))
        }
        context.fireChannelReadComplete()
        if self.unread.readableBytes >= (self.restOfFrame > 0 ? 1 : Self.frameHeader) {
            return self.turns.wait(as: self.owner, cost: Self.turn.frames) { self.takeTurn(context) }
        }
        // TLS uses its buffer again. It would first copy all of it if this still referred to it.
        if self.unread.readableBytes == 0 { self.unread = ByteBuffer() }
        self.isWaiting = false
        if exchange(&self.wantsRead, with: false) { context.read() }
    }

    /// Leaves an incomplete frame header for later.
    private func nextLength() -> Int {
        let most: Int = min(self.unread.readableBytes, Self.turn.bytes)
        var (length, frames): (Int, Int) = (0, 0)
        while true {
            let taken: Int = min(self.restOfFrame, most - length)
            (length, self.restOfFrame) = (length + taken, self.restOfFrame - taken)
            guard frames < Self.turn.frames, most - length >= Self.frameHeader,
                let start = self.unread.getInteger(at: self.unread.readerIndex + length, as: UInt32.self)
            else { return length }
            (frames, self.restOfFrame) = (frames + 1, Self.frameHeader + Int(start >> 8))
        }
    }
}
