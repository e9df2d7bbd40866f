import PersistentMap
import Units

/// One row of a folder of keys. A folder is what keys have in common up to a `/`.
public struct KVLevelRow: Equatable, Sendable {
    /// A folder ends with `/`.
    public var key: ByteKey
    public var kind: Kind

    public enum Kind: Equatable, Sendable {
        /// Counts up to `Registry.mostCountedKeys`.
        case folder(keys: Int)
        case key(size: Int, isLocked: Bool)
    }
}

/// A part of a folder of keys.
public struct KVLevel: Sendable {
    public var rows: [KVLevelRow] = []
    /// There are rows after these.
    public var hasMore = false
    /// Some keys were left out, because the caller may not see them.
    public var isFiltered = false
}

extension Registry {
    public static let mostCountedKeys = 10_000

    /// The keys and folders that begin with `prefix`, in bytewise order. A large folder is not read to its end, so its size
    /// costs nothing.
    /// - Parameters:
    /// - last: the last row of the previous part. Empty for the first part.
    /// - isVisible: keys for which this is false are neither shown nor counted.
    public func kvLevel(
        prefix: ByteKey, after last: ByteKey, limit: Int, _ isVisible: (ByteKey) -> Bool
    ) -> Answer<KVLevel> {
        var level = KVLevel()
        var next = self.start(prefix, last)
        while let from = next {
            next = nil
            self.kv.rows.forEach(from: from) { key, hashed in
                guard key.hasPrefix(prefix) else { return false }
                guard isVisible(key) else {
                    level.isFiltered = true
                    return true
                }
                let rest = key.bytes.dropFirst(prefix.count)
                let slash = rest.firstIndex(of: UInt8(ascii: "/"))
                let name = slash.map { ByteKey(Array(key.bytes[...$0])) } ?? key
                if let row = level.rows.last, row.key == name, case .folder(let keys) = row.kind {
                    level.rows[level.rows.count - 1].kind = .folder(keys: keys + 1)
                    if keys + 1 < Self.mostCountedKeys { return true }
                    next = name.endOfPrefix
                    return false
                }
                if level.rows.count == limit {
                    level.hasMore = true
                    return false
                }
                level.rows.append(
                    KVLevelRow(
                        key: name,
                        kind: slash == nil
                            ? .key(size: hashed.row.value.count, isLocked: !hashed.row.session.isEmpty)
                            : .folder(keys: 1)))
                return true
            }
        }
        return Answer(
            value: level, index: self.tableIndexes.kv, watch: [WatchKey(table: .kv, key: prefix, isPrefix: true)])
    }

    /// The first key after a row: a folder's keys are skipped.
    private func start(_ prefix: ByteKey, _ last: ByteKey) -> ByteKey? {
        if last.isEmpty || last < prefix { return prefix }
        return last.count > prefix.count && last.bytes.last == UInt8(ascii: "/")
            ? last.endOfPrefix : ByteKey(last.bytes + [0])
    }
}
