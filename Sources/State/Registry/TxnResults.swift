import FoundationEssentials
import PersistentMap
import Protocol
import SwiftProtobuf
import Units

/// A stored row that an operation returns.
enum TxnRow {
    case key(KVEntry, withValue: Bool)
    case node(Node)
    case service(ServiceInstance)
    case check(HealthCheck)
}

/// Collects the results of one transaction, up to a limit. 128 operations could otherwise copy the whole state 128 times.
/// Keys are only measured. They are copied when somebody asks for `answer`.
struct TxnResults {
    /// The size limit of the results, in bytes. The results must fit into one message between two servers, which has at
    /// most 16 MiB.
    static let largest = 15 << 20
    /// What each row counts beside its content. An encoded row has at least 4 bytes more than its content. So results
    /// beyond the limit have more than 15 MiB × 4 / 128 = 480 KiB, and no version has ever kept them in the state.
    private static let row = 128

    private enum Part {
        case row(LogTxnRow)
        case key(KVEntry, withValue: Bool)
        case keys(ArraySlice<KVEntry>)
        /// With the table as it was at that operation.
        case tree(ByteKey, HashedTable<ByteKey, KVEntry>)
    }

    private struct Size {
        /// What counts towards the limit.
        var counted: Int = 0
        /// The encoding has at least this many bytes.
        var encoded: Int = 0

        mutating func add(_ entry: borrowing KVEntry, withValue: Bool = true) {
            let content: Int = entry.key.count + (withValue ? entry.value.count : 0)
            self.counted += TxnResults.row + content
            // The row, the pair and each index that is not zero have a tag and at least one more byte.
            self.encoded += 4 + content + (entry.createIndex > 0 ? 2 : 0) + (entry.modifyIndex > 0 ? 2 : 0)
        }
    }

    private var parts: [Part] = []
    private(set) var errors: [LogTxnError] = []
    private var leastEncodedBytes: Int = 0
    /// The trees that were measured since the last operation of another kind.
    private var treeSizes: [ByteKey: Size] = [:]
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
    var isTooLarge: Bool { self.room < 0 && self.errors.isEmpty }

    /// True if the state certainly does not keep these results for a repeated request.
    var isTooLargeToKeep: Bool { self.takesRows && self.leastEncodedBytes > Registry.largestKeptResult.rawValue }

    private var takesRows: Bool { self.room >= 0 && self.errors.isEmpty }

    func answer(withRows: Bool = true, showing isShown: (ByteKey) -> Bool = { _ in true }) -> LogTxnResult {
        if self.isTooLarge { return .tooLarge }
        var answer = LogTxnResult()
        answer.errors = self.errors
        guard withRows, self.takesRows else { return answer }
        // Equal trees share the memory of their keys and values.
        var built: [ByteKey: (hash: UInt128, rows: Range<Int>)] = [:]
        for part in self.parts {
            switch part {
            case .row(let row): answer.rows.append(row)
            case .key(let entry, let withValue): answer.rows.append(LogTxnRow(entry, withValue: withValue))
            case .keys(let entries): for entry in entries { answer.rows.append(LogTxnRow(entry, withValue: true)) }
            case .tree(let prefix, let table):
                if let earlier = built[prefix], earlier.hash == table.hash {
                    let rows: [LogTxnRow] = Array(answer.rows[earlier.rows])
                    answer.rows += rows
                    continue
                }
                let start: Int = answer.rows.count
                defer { built[prefix] = (table.hash, start..<answer.rows.count) }
                table.forEach(prefix: prefix) { key, entry in
                    if isShown(key) { answer.rows.append(LogTxnRow(entry, withValue: true)) }
                    return true
                }
            }
        }
        return answer
    }

    /// Call this for each operation but `get-tree` that succeeds, also for one without rows.
    mutating func add(_ rows: [TxnRow]) {
        if !self.treeSizes.isEmpty { self.treeSizes = [:] }
        for row in rows where self.takesRows {
            switch row {
            case .key(let entry, let withValue):
                if self.isShown?(entry.key) == false { continue }
                var size = Size()
                size.add(entry, withValue: withValue)
                self.add(.key(entry, withValue: withValue), size)
            case .node(let node): self.add(LogTxnRow(node))
            case .service(let service): self.add(LogTxnRow(service))
            case .check(let check): self.add(LogTxnRow(check))
            }
        }
    }

    private mutating func add(_ row: LogTxnRow) {
        let bytes: Int = (try? row.serializedBytes() as [UInt8])?.count ?? 0
        self.add(.row(row), Size(counted: Self.row + bytes, encoded: bytes))
    }

    private mutating func add(_ part: Part, _ size: Size) {
        self.room -= size.counted
        self.leastEncodedBytes += size.encoded
        self.parts.append(part)
    }

    mutating func addTree(_ prefix: ByteKey, of registry: Registry) {
        guard self.takesRows else { return }
        guard let isShown = self.isShown else {
            let size: Size = self.treeSizes[prefix] ?? self.measure(prefix, in: registry)
            self.treeSizes[prefix] = size
            return self.add(.tree(prefix, registry.kv), size)
        }
        // Each key is looked at once, also if the caller may see none of them.
        let outermost = self.prefixes.first { prefix.hasPrefix($0) } ?? prefix
        if self.trees[outermost] == nil {
            let shown = registry.kvEntries(prefix: outermost).value.filter { isShown($0.key) }
            self.room += shown.reduce(0) { $0 + Self.row + $1.key.count + $1.value.count }
            self.trees[outermost] = shown
        }
        let entries: ArraySlice<KVEntry> = Self.entries(below: prefix, in: self.trees[outermost] ?? [])
        self.add(.keys(entries), entries.reduce(into: Size()) { $0.add($1) })
    }

    /// Stops at the limit.
    private func measure(_ prefix: ByteKey, in registry: Registry) -> Size {
        var size = Size()
        registry.kv.forEach(prefix: prefix) { _, entry in
            size.add(entry)
            return size.counted <= self.room
        }
        return size
    }

    private static func entries(below prefix: ByteKey, in sorted: [KVEntry]) -> ArraySlice<KVEntry> {
        var (low, high): (Int, Int) = (0, sorted.count)
        while low < high {
            let middle: Int = (low + high) / 2
            if sorted[middle].key < prefix { low = middle + 1 } else { high = middle }
        }
        return sorted[low...].prefix { $0.key.hasPrefix(prefix) }
    }

    /// The text of an error may quote a stored row. Texts beyond the limit are left out.
    mutating func fail(_ position: Int, _ text: String) {
        self.errors.append(LogTxnError(position, self.roomForErrors < 0 ? "(too many errors)" : text))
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
