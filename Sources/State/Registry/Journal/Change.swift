import PersistentMap
import Units

/// A change that a command made, for the journal. It shares its rows with the states that contain them, so it costs little.
public enum Change: Sendable {
    case key(KeyChange)
    /// Further keys that were deleted together with their common prefix.
    indirect case keys(DeletedTree)
    /// Nil stands for a row that does not exist.
    indirect case node(before: Node?, after: Node?)
    indirect case service(before: ServiceInstance?, after: ServiceInstance?)
    /// A check counts as changed only if its status changes. A missing check counts as passing.
    indirect case check(before: HealthCheck?, after: HealthCheck?)
    indirect case document(before: Document?, after: Document?)
    /// A backup replaced the state.
    case restored
}

public struct KeyChange: Sendable {
    public enum Kind: Sendable {
        case created, changed, deleted
        /// Only the session that holds the key changed.
        case locked, unlocked
    }

    public var key: ByteKey
    public var kind: Kind
    /// Nil if the key did not exist. Both are nil if only its lock changed, or if the journal has dropped them.
    public var before: KeyContent?
    public var after: KeyContent?

    public init(key: ByteKey, kind: Kind, before: KeyContent? = nil, after: KeyContent? = nil) {
        (self.key, self.kind, self.before, self.after) = (key, kind, before, after)
    }
}

/// One version of a key, without its indexes.
public struct KeyContent: Sendable, Equatable {
    public var value: [UInt8]
    public var flags: UInt64
    public var isLocked: Bool

    public init(value: [UInt8], flags: UInt64, isLocked: Bool = false) {
        (self.value, self.flags, self.isLocked) = (value, flags, isLocked)
    }

    public init(_ entry: KVEntry) {
        self.init(value: entry.value, flags: entry.flags, isLocked: !entry.session.isEmpty)
    }

    /// A hash of the value and the flags. It is stored, and a short value can be guessed from it: never show it.
    public var fingerprint: UInt64 {
        var hasher = RowHasher(seed: 0)
        hasher.number(self.flags)
        hasher.bytes(self.value)
        let hash: UInt128 = hasher.finished()
        return UInt64(truncatingIfNeeded: hash ^ hash >> 64)
    }
}

/// The keys of a deleted tree that follow its first ones. It shares them with the state before the deletion.
public struct DeletedTree: Sendable {
    public let prefix: ByteKey
    public let count: Int
    /// The size of the names and values of the whole tree.
    public let bytes: Int
    var rows: PersistentMap<ByteKey, HashedRow<KVEntry>>?

    /// False after `dropKeys`.
    public var hasKeys: Bool { self.rows != nil }

    public mutating func dropKeys() { self.rows = nil }

    public func forEach(_ body: (KeyChange) -> Void) {
        var listed: Int = ApplyContext.treeKeysMax
        self.rows?.forEach(prefix: self.prefix) { key, hashed in
            listed -= 1
            if listed < 0 { body(KeyChange(key: key, kind: .deleted, before: KeyContent(hashed.row))) }
            return true
        }
    }
}

/// The changes of one entry of the log.
public struct LoggedChanges: Sendable {
    public var index: LogIndex
    /// The log's time in nanoseconds since 1970. It decides how long rows are kept.
    public var wallTime: UInt64
    /// The leader's wall clock. Zero if `wallTime` stands for it.
    public var timeOfDay: UInt64
    /// A token's accessor or a node's name; "" if unknown.
    public var by: String
    public var changes: [Change]

    public init(index: LogIndex, wallTime: UInt64, timeOfDay: UInt64 = 0, by: String, changes: [Change]) {
        self.index = index
        self.wallTime = wallTime
        self.timeOfDay = timeOfDay
        self.by = by
        self.changes = changes
    }
}

extension ApplyContext {
    /// The keys of one deleted tree that are listed one by one.
    static let treeKeysMax = 100

    /// The present lengths of both lists. `revert` returns to them if the command fails.
    var progress: (touched: Int, changes: Int) { (self.touched.count, self.changes.count) }

    mutating func revert(to progress: (touched: Int, changes: Int)) {
        self.touched.removeSubrange(progress.touched...)
        self.changes.removeSubrange(progress.changes...)
        self.bumpedNodes = []
    }

    mutating func noteKey(before: KVEntry?, after: KVEntry) {
        var change = KeyChange(key: after.key, kind: .created, after: KeyContent(after))
        if let before {
            let isSame = before.value == after.value && before.flags == after.flags
            change.kind = !isSame ? .changed : after.session.isEmpty ? .unlocked : .locked
            if isSame { change.after = nil } else { change.before = KeyContent(before) }
        }
        self.changes.append(.key(change))
    }

    mutating func noteDeleted(_ entry: KVEntry) {
        self.changes.append(.key(KeyChange(key: entry.key, kind: .deleted, before: KeyContent(entry))))
    }

    mutating func noteCheck(before: HealthCheck?, after: HealthCheck?) {
        if before?.status ?? .passing == after?.status ?? .passing { return }
        self.changes.append(.check(before: before, after: after))
    }

    mutating func noteDocument(before: Document?, after: Document?) {
        if Registry.unjournaledKinds.contains(before?.kind ?? after?.kind ?? "") { return }
        self.changes.append(.document(before: before, after: after))
    }
}
