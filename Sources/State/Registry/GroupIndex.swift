import PersistentMap
import Units

/// Maps a group (a service's instances, the checks in one status) to its rows, ordered by group and row key. A key needs memory
/// for two references only: it shares its bytes with the table's own key and with the group key of a neighbour.
struct GroupIndex: Sendable {
    private struct Key: Comparable, Sendable {
        var group: ByteKey
        var row: ByteKey

        static func < (left: Key, right: Key) -> Bool {
            left.group == right.group ? left.row < right.row : left.group < right.group
        }
    }

    private var rows = PersistentMap<Key, Nothing>()

    var count: Int { self.rows.count }

    /// - Parameter row: pass the key instance that the table itself stores, so that both share its bytes.
    mutating func insert(_ row: ByteKey, into group: ByteKey) {
        let neighbour = self.rows.lowerBound(Key(group: group, row: ByteKey([])))?.key.group
        self.rows.set(Key(group: neighbour == group ? neighbour ?? group : group, row: row), Nothing())
    }

    mutating func remove(_ row: ByteKey, from group: ByteKey) {
        self.rows.remove(Key(group: group, row: row))
    }

    /// Removes a row from an index that has each row of its table exactly once.
    mutating func removeExisting(_ row: ByteKey, from group: ByteKey, file: StaticString = #fileID, line: UInt = #line)
    {
        let removed = self.rows.remove(Key(group: group, row: row))
        invariant(removed != nil, "a row is not among the \(self.count) of a secondary index", file: file, line: line)
    }

    func contains(_ group: ByteKey) -> Bool {
        self.rows.lowerBound(Key(group: group, row: ByteKey([])))?.key.group == group
    }

    /// Calls `body` with the keys of the group's rows, in order.
    func forEach(in group: ByteKey, _ body: (ByteKey) -> Void) {
        self.rows.forEach(from: Key(group: group, row: ByteKey([]))) { key, _ in
            guard key.group == group else { return false }
            body(key.row)
            return true
        }
    }

    /// The number of the group's rows. Counting stops at `limit`.
    func count(in group: ByteKey, upTo limit: Int) -> Int {
        var count: Int = 0
        self.rows.forEach(from: Key(group: group, row: ByteKey([]))) { key, _ in
            guard key.group == group else { return false }
            count += 1
            return count < limit
        }
        return count
    }

    /// Calls `body` once for each group that has rows, in order.
    func forEachGroup(_ body: (ByteKey) -> Void) {
        var last: ByteKey?
        self.rows.forEach { key, _ in
            if key.group != last { body(key.group) }
            last = key.group
        }
    }

    /// Calls `body` with the keys of all rows, ordered by group.
    func forEach(_ body: (ByteKey) -> Void) {
        self.rows.forEach { key, _ in body(key.row) }
    }
}
