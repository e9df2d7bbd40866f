import PersistentMap
import Units

/// Receives a row's canonical form: either a hasher or a row stream. Both get the same form, so the hash covers exactly
/// what is sent.
protocol RowSink {
    mutating func number(_ value: UInt64)
    mutating func bytes(_ value: [UInt8])
    mutating func text(_ value: String)
}

extension RowSink {
    mutating func texts(_ values: [String]) {
        self.number(UInt64(values.count))
        for value in values { self.text(value) }
    }

    mutating func map(_ value: StringMap) {
        self.number(UInt64(value.pairs.count))
        for pair in value.pairs {
            self.text(pair.key)
            self.text(pair.value)
        }
    }
}

protocol CanonicalRow: Sendable {
    /// Writes every field in a fixed order, indexes included.
    func write<Sink: RowSink>(to sink: inout Sink)
    /// The key for the hash and for other nodes, if the row's table may hold a shorter one.
    var wholeKey: ByteKey? { get }
}

extension CanonicalRow {
    var wholeKey: ByteKey? { nil }
}

/// A hash with two lanes of 64 bits. Each word is folded into both lanes by a full-width multiplication. It detects
/// states that differ by mistake. It is not safe against an attacker who searches for collisions.
struct RowHasher: RowSink {
    private var first: UInt64
    private var second: UInt64

    init(seed: UInt64) {
        self.first = 0x243F_6A88_85A3_08D3 ^ seed
        self.second = 0x1319_8A2E_0370_7344 &+ seed
    }

    @inline(__always)
    mutating func number(_ value: UInt64) {
        let left = (self.first ^ value).multipliedFullWidth(by: 0x9E37_79B9_7F4A_7C15)
        let right = (self.second &+ value).multipliedFullWidth(by: 0xD6E8_FEB8_6659_FD93)
        // Add the other lane's old value, because a product of zero would otherwise erase the lane.
        let turned = (self.second << 23) | (self.second >> 41)
        self.second = (right.high ^ right.low) &+ ((self.first << 29) | (self.first >> 35))
        self.first = (left.high ^ left.low) &+ turned
    }

    mutating func bytes(_ value: [UInt8]) {
        value.withUnsafeBytes { self.raw($0) }
    }

    mutating func text(_ value: String) {
        var value = value
        value.withUTF8 { self.raw(UnsafeRawBufferPointer($0)) }
    }

    private mutating func raw(_ bytes: UnsafeRawBufferPointer) {
        self.number(UInt64(bytes.count))
        var offset = 0
        while offset + 8 <= bytes.count {
            self.number(UInt64(littleEndian: bytes.loadUnaligned(fromByteOffset: offset, as: UInt64.self)))
            offset += 8
        }
        if offset < bytes.count {
            var tail: UInt64 = 0
            var shift: UInt64 = 0
            while offset < bytes.count {
                tail |= UInt64(bytes[offset]) << shift
                shift += 8
                offset += 1
            }
            self.number(tail)
        }
    }

    func finished() -> UInt128 {
        var last = self
        last.number(0xA409_3822_299F_31D0)
        last.number(0x082E_FA98_EC4E_6C89)
        return UInt128(last.first) << 64 | UInt128(last.second)
    }
}

/// A row on the heap. A table's tree nodes hold a single reference to it, so the cost of copying a node does not depend
/// on the number of strings in its rows.
final class HashedRow<Row: CanonicalRow>: Sendable {
    let row: Row
    let hash: UInt128

    init(row: Row, hash: UInt128) {
        self.row = row
        self.hash = hash
    }
}

/// A table that keeps the sum of its rows' hashes, modulo 2¹²⁸. The sum does not depend on the order in which rows were
/// added and removed.
struct HashedTable<Key: Comparable & CanonicalRow, Row: CanonicalRow>: Sendable {
    private(set) var rows = PersistentMap<Key, HashedRow<Row>>()
    private(set) var hash: UInt128 = 0
    /// Gives equal rows in different tables different hashes.
    let seed: UInt64

    init(seed: UInt64) { self.seed = seed }

    var count: Int { self.rows.count }
    var isEmpty: Bool { self.rows.isEmpty }

    func get(_ key: Key) -> Row? { self.rows.get(key)?.row }
    func contains(_ key: Key) -> Bool { self.rows.contains(key) }
    /// The table's own instance of the key, so that others can share its memory; `key` itself when the table does not have it.
    func storedKey(_ key: Key) -> Key {
        guard let stored = self.rows.lowerBound(key)?.key, stored == key else { return key }
        return stored
    }

    mutating func set(_ key: Key, _ row: Row) {
        let hash = self.rowHash(key, row)
        let replaced = self.rows.set(key, HashedRow(row: row, hash: hash))
        self.hash = self.hash &+ hash &- (replaced?.hash ?? 0)
    }

    @discardableResult
    mutating func remove(_ key: Key) -> Row? {
        guard let removed = self.rows.remove(key) else { return nil }
        self.hash = self.hash &- removed.hash
        invariant(!self.isEmpty || self.hash == 0, "the empty table \(self.seed) has the hash \(self.hash)")
        return removed.row
    }

    func forEach(_ body: (Key, Row) -> Void) {
        self.rows.forEach { body($0, $1.row) }
    }

    /// The sum computed again from every row; it must equal `hash`.
    func recomputedHash() -> UInt128 {
        var sum: UInt128 = 0
        self.rows.forEach { key, hashed in sum = sum &+ self.rowHash(key, hashed.row) }
        return sum
    }

    private func rowHash(_ key: Key, _ row: Row) -> UInt128 {
        var hasher = RowHasher(seed: self.seed)
        if let whole = row.wholeKey { whole.write(to: &hasher) } else { key.write(to: &hasher) }
        row.write(to: &hasher)
        return hasher.finished()
    }
}

extension HashedTable where Key == ByteKey {
    /// Removes the keys with this prefix. `body` gets their rows in order.
    mutating func removeAll(prefix: ByteKey, _ body: (HashedRow<Row>) -> Void) {
        var removed: UInt128 = 0
        self.rows.forEachRun(prefix: prefix) { run in
            for hashed in run {
                removed &+= hashed.hash
                body(hashed)
            }
        }
        self.rows.removeAll(from: prefix, below: prefix.endOfPrefix)
        self.hash &-= removed
        invariant(!self.isEmpty || self.hash == 0, "the empty table \(self.seed) has the hash \(self.hash)")
    }

    /// Visits the keys with this prefix in order, until `body` returns false.
    func forEach(prefix: ByteKey, _ body: (ByteKey, Row) -> Bool) {
        self.rows.forEach(prefix: prefix) { body($0, $1.row) }
    }
}

extension ByteKey: CanonicalRow {
    func write<Sink: RowSink>(to sink: inout Sink) { sink.bytes(self.bytes) }
}

extension UInt64: CanonicalRow {
    func write<Sink: RowSink>(to sink: inout Sink) { sink.number(self) }
}

/// The hashes of a registry's tables at one index.
public struct StateHashes: Sendable, Equatable {
    public var kv: UInt128 = 0
    public var tombstones: UInt128 = 0
    public var lockDelays: UInt128 = 0
    public var sessions: UInt128 = 0
    public var nodes: UInt128 = 0
    public var services: UInt128 = 0
    public var checks: UInt128 = 0
    /// The indexes of tables, services and kinds of documents.
    public var indexes: UInt128 = 0
    /// The dedup windows and the stored results.
    public var clients: UInt128 = 0
    /// The feature level, the revoked nodes and an unfinished restore.
    public var cluster: UInt128 = 0
    /// 0 when there are no documents. The combined hash then equals that of versions without documents.
    public var documents: UInt128 = 0

    /// The hashes with the names under which users see them, in a fixed order.
    public var named: [(name: String, hash: UInt128)] {
        [
            ("kv", self.kv), ("tombstones", self.tombstones), ("lock-delays", self.lockDelays),
            ("sessions", self.sessions), ("nodes", self.nodes), ("services", self.services), ("checks", self.checks),
            ("indexes", self.indexes), ("clients", self.clients), ("cluster", self.cluster),
        ] + (self.documents == 0 ? [] : [("documents", self.documents)])
    }

    /// A hash of 16 bytes over all tables.
    public var combined: [UInt8] { Self.digest(self.named.map(\.hash)) }

    /// A hash of 16 bytes over everything that a backup restores: keys, sessions, nodes, services, checks and
    /// documents. It is sent in the `sha256` field of a `RestoreBegin`.
    public var restorable: [UInt8] {
        Self.digest(
            [self.kv, self.sessions, self.nodes, self.services, self.checks]
                + (self.documents == 0 ? [] : [self.documents]))
    }

    private static func digest(_ hashes: [UInt128]) -> [UInt8] {
        var hasher = RowHasher(seed: UInt64(hashes.count))
        for hash in hashes {
            hasher.number(UInt64(truncatingIfNeeded: hash >> 64))
            hasher.number(UInt64(truncatingIfNeeded: hash))
        }
        let finished = hasher.finished()
        return (0..<16).map { UInt8(truncatingIfNeeded: finished >> (120 - 8 * $0)) }
    }
}
