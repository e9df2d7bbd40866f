import Protocol
import SwiftProtobuf
import Units

/// Collects the results of one transaction, up to a limit. 128 operations could otherwise copy the whole state 128 times.
struct TxnResults {
    /// The size limit of the results, in bytes. The results must fit into one message between two servers, which has at
    /// most 16 MiB.
    static let largest = 15 << 20
    /// What each row counts beside its content. An encoded row has at least 4 bytes more than its content. So results
    /// beyond the limit have more than 15 MiB × 4 / 128 = 480 KiB, and no version has ever kept them in the state.
    private static let row = 128

    private(set) var answer = LogTxnResult()
    private var room = Self.largest
    private var roomForErrors = Self.largest
    /// Set for a transaction that only reads: which keys it shows.
    private let isShown: ((ByteKey) -> Bool)?
    /// The prefixes of all `get-tree` of such a transaction, shortest first.
    private var prefixes: [ByteKey] = []
    /// The shown keys below those prefixes that are not below another one.
    private var trees: [ByteKey: [KVEntry]] = [:]

    /// Starts the results of a transaction in the log.
    init() { self.isShown = nil }

    /// Starts the results of a transaction that only reads. Like `?recurse`, it may return each key once, however many
    /// there are.
    init(reading txn: LogTxn, showing isShown: @escaping (ByteKey) -> Bool) {
        self.isShown = isShown
        self.prefixes = txn.ops.filter { $0.kv.verb == .kvGetTree }.map { ByteKey($0.kv.key.array) }
        self.prefixes.sort { $0.count < $1.count }
    }

    /// True when rows were left out. Errors replace all rows, so they come first.
    var isTooLarge: Bool { self.room < 0 && self.answer.errors.isEmpty }

    private var takesRows: Bool { self.room >= 0 && self.answer.errors.isEmpty }

    mutating func add(_ row: LogTxnRow) {
        guard self.takesRows else { return }
        if case .kv(let pair) = row.kind {
            if self.isShown?(ByteKey(pair.key.array)) == false { return }
            self.room -= Self.row + pair.key.count + pair.value.count
        } else {
            self.room -= Self.row + ((try? row.serializedBytes() as [UInt8])?.count ?? 0)
        }
        if self.room < 0 { self.answer.rows = [] } else { self.answer.rows.append(row) }
    }

    mutating func addTree(_ prefix: ByteKey, of registry: Registry) {
        guard self.takesRows else { return }
        guard let isShown = self.isShown else {
            return registry.kv.forEach(prefix: prefix) { _, entry in
                self.add(LogTxnRow(entry, withValue: true))
                return self.takesRows
            }
        }
        // Each key is looked at once, also if the caller may see none of them.
        let outermost = self.prefixes.first { prefix.hasPrefix($0) } ?? prefix
        if self.trees[outermost] == nil {
            let shown = registry.kvEntries(prefix: outermost).value.filter { isShown($0.key) }
            self.room += shown.reduce(0) { $0 + Self.row + $1.key.count + $1.value.count }
            self.trees[outermost] = shown
        }
        for entry in self.trees[outermost] ?? [] where self.takesRows && entry.key.hasPrefix(prefix) {
            self.add(LogTxnRow(entry, withValue: true))
        }
    }

    /// The text of an error may quote a stored row. Texts beyond the limit are left out.
    mutating func fail(_ position: Int, _ text: String) {
        self.answer.rows = []
        self.answer.errors.append(LogTxnError(position, self.roomForErrors < 0 ? "(too many errors)" : text))
        self.roomForErrors -= text.utf8.count
    }
}

extension LogTxnResult {
    /// True if the transaction was refused for the size of its results.
    public var isTooLarge: Bool { self.errors.first?.what == Self.tooLargeText }

    /// The state keeps this text, so it must never change.
    public static let tooLargeText =
        "the results of this transaction are larger than 15728640 bytes: read less in it, or use ?recurse"

    static var tooLarge: LogTxnResult {
        var answer = LogTxnResult()
        answer.errors = [LogTxnError(0, Self.tooLargeText)]
        return answer
    }
}
