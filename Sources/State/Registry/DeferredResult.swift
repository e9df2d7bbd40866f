import Protocol
import Units

/// The large result of a transaction, before its rows are built. It refers to immutable tables, so any thread can build them.
public final class DeferredResult: Sendable {
    /// Unsafe only for its closure, and the results of a log entry have none.
    private nonisolated(unsafe) let results: TxnResults
    private let index: UInt64

    init(_ results: TxnResults, index: UInt64) { (self.results, self.index) = (results, index) }

    /// - Parameter isShown: which keys of a `get-tree` it returns.
    public func build(showing isShown: (ByteKey) -> Bool = { _ in true }) -> LogResult {
        var result = LogResult()
        result.kind = .txn(self.results.answer(showing: isShown))
        result.index = self.index
        return result
    }
}
