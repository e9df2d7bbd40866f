import NIOCore

/// The body of a response as it arrives. It can be iterated only once. If the reader is slow, at most half a megabyte
/// is read ahead. Throws `WebError`, or `CancellationError` when the reader is cancelled.
public struct WebBody: AsyncSequence, Sendable {
    typealias Producer = NIOThrowingAsyncSequenceProducer<
        ByteBuffer, any Error, NIOAsyncSequenceProducerBackPressureStrategies.HighLowWatermark, Exchange
    >

    let pieces: Producer

    static func produced(for exchange: Exchange) -> Producer.NewSequence {
        // Each piece is the result of one read, at most 64 KiB.
        Producer.makeSequence(
            backPressureStrategy: .init(lowWatermark: 2, highWatermark: 8), finishOnDeinit: true, delegate: exchange)
    }

    public struct AsyncIterator: AsyncIteratorProtocol {
        let pieces: Producer.AsyncIterator
        public func next() async throws -> ByteBuffer? { try await self.pieces.next() }
    }

    public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(pieces: self.pieces.makeAsyncIterator()) }

    /// The whole body. Throws if it is larger than `limit` bytes.
    public func collect(upTo limit: Int) async throws -> ByteBuffer {
        var whole = ByteBuffer()
        for try await var piece in self {
            if piece.readableBytes > limit - whole.readableBytes { throw WebError.tooLong(limit) }
            whole.writeBuffer(&piece)
        }
        return whole
    }
}
