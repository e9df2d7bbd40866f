import PersistentMap
import Units

extension Registry {
    /// `GET /v1/kv/:key`. For a missing key, the answer has the highest index of all keys and tombstones.
    public func kvEntry(_ key: ByteKey) -> Answer<KVEntry?> {
        let entry = self.kv.get(key)
        return Answer(
            value: entry, index: entry?.modifyIndex ?? self.tableIndexes.kv, watch: [WatchKey(table: .kv, key: key)])
    }

    /// Nil for a missing key.
    public func modifyIndex(ofKey key: ByteKey) -> UInt64? { self.kv.rows.get(key)?.row.modifyIndex }

    /// `?recurse`, in bytewise order. The index is the highest of all keys and tombstones below the prefix, and of the
    /// deleted trees that contained it. If there are none below it, or if the prefix is empty, it is the index of the whole KV store.
    /// Any prefix may have had the tombstones that have expired, so its index is at least theirs.
    public func kvEntries(prefix: ByteKey) -> Answer<[KVEntry]> {
        var entries: [KVEntry] = []
        var highest: UInt64 = 0
        self.kv.forEach(prefix: prefix) { _, entry in
            entries.append(entry)
            highest = max(highest, entry.modifyIndex)
            return true
        }
        return self.prefixAnswer(entries, prefix, highest)
    }

    /// `?keys`, in bytewise order. With a separator, each key is cut after the first separator that follows the prefix,
    /// and equal results appear once.
    /// - Parameter isVisible: gets the whole keys. Those for which it is false make no folder.
    public func kvKeys(
        prefix: ByteKey, separator: ByteKey = ByteKey([]), isVisible: (ByteKey) -> Bool = { _ in true }
    ) -> Answer<[ByteKey]> {
        var keys: [ByteKey] = []
        var highest: UInt64 = 0
        self.kv.forEach(prefix: prefix) { key, entry in
            highest = max(highest, entry.modifyIndex)
            guard isVisible(key) else { return true }
            let shown = Self.cut(key, after: separator, from: prefix.count)
            if keys.last != shown { keys.append(shown) }
            return true
        }
        return self.prefixAnswer(keys, prefix, highest)
    }

    /// Stops at the first match.
    public func hasKey(below prefix: ByteKey, where matches: (KVEntry) -> Bool) -> Bool {
        var isFound: Bool = false
        self.kv.forEach(prefix: prefix) { _, entry in
            isFound = matches(entry)
            return !isFound
        }
        return isFound
    }

    public var kvCount: Int { self.kv.count }

    private func prefixAnswer<Value: Sendable>(_ value: Value, _ prefix: ByteKey, _ highest: UInt64) -> Answer<Value> {
        var index = self.tableIndexes.kv
        if !prefix.isEmpty {
            var under: UInt64 = self.lastDeletion(below: prefix, orLater: highest)
            // A key that exists is newer than the deletion of any tree above it.
            if under > 0, highest == 0 { self.forEachTombstone(above: prefix) { under = max(under, $1.row.index) } }
            if under > 0 { index = max(under, self.tableIndexes.prefixFloor) }
        }
        return Answer(value: value, index: index, watch: [WatchKey(table: .kv, key: prefix, isPrefix: true)])
    }

    /// The tombstones whose keys begin the prefix and are shorter, in order. Each may stand for a tree.
    func forEachTombstone(above prefix: ByteKey, _ body: (ByteKey, HashedRow<Tombstone>) -> Void) {
        var length: Int = 0
        while length < prefix.count {
            var next: Int = .max
            // The first key from here on tells how many further lengths have no tombstone.
            self.tombstones.rows.forEach(from: ByteKey(Array(prefix.bytes[..<length]))) { key, tombstone in
                guard key < prefix else { return false }
                if prefix.hasPrefix(key) { body(key, tombstone) }
                next = zip(key.bytes, prefix.bytes).prefix { $0 == $1 }.count + 1
                return false
            }
            length = max(next, length + 1)
        }
    }

    /// The larger of `lowest` and the index of the prefix's newest tombstone. A prefix under which jobs come and go has far
    /// more tombstones than keys, and one of them is among the newest of all.
    private func lastDeletion(below prefix: ByteKey, orLater lowest: UInt64) -> UInt64 {
        var (index, count): (UInt64, Int) = (lowest, 0)
        self.tombstones.forEach(prefix: prefix) { _, tombstone in
            (index, count) = (max(index, tombstone.index), count + 1)
            guard count == 256, let newest = self.tombstoneQueue.last?.key.index else { return true }
            let start: UInt64 = max(index, newest - min(newest, 64))
            // The newest may be many, and of other prefixes. Then the walk of the prefix goes on.
            var left: Int = 1024
            self.tombstoneQueue.forEach(from: TombstonePosition(index: start, key: ByteKey([]))) { position, _ in
                if position.key.hasPrefix(prefix) { index = position.index }
                left -= 1
                return left > 0
            }
            return left == 0 || index < start
        }
        return index
    }

    private static func cut(_ key: ByteKey, after separator: ByteKey, from start: Int) -> ByteKey {
        guard !separator.isEmpty, key.count >= start + separator.count else { return key }
        let (bytes, wanted): ([UInt8], [UInt8]) = (key.bytes, separator.bytes)
        // Knuth, Morris and Pratt, because both may be long. `borders[n - 2]` bytes both begin and end the first `n` bytes.
        var borders: [Int] = []
        func extend(_ count: Int, by byte: UInt8) -> Int {
            var count: Int = count
            while count > 0, wanted[count] != byte { count = count == 1 ? 0 : borders[count - 2] }
            return wanted[count] == byte ? count + 1 : 0
        }
        for byte in wanted.dropFirst() { borders.append(extend(borders.last ?? 0, by: byte)) }
        var matched: Int = 0
        for position in start..<bytes.count {
            matched = extend(matched, by: bytes[position])
            if matched == wanted.count { return ByteKey(Array(bytes[...position])) }
        }
        return key
    }
}
