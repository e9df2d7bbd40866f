import Units

/// A change that a command made, for the journal. It shares its rows with the states that contain them, so it costs little.
public enum Change: Sendable {
    case key(KeyChange)
    /// Further keys that were deleted together with their common prefix.
    case keys(below: ByteKey, count: Int)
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
    /// The value that was replaced or deleted. Nil if it has more than `largestValue` bytes, so that changes which wait to be
    /// written take little memory.
    public var before: [UInt8]?

    public static let largestValue = 8192

    fileprivate static func kept(_ value: [UInt8]) -> [UInt8]? { value.count <= self.largestValue ? value : nil }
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
        var change = KeyChange(key: after.key, kind: .created)
        if let before {
            let isSame = before.value == after.value && before.flags == after.flags
            change.kind = !isSame ? .changed : after.session.isEmpty ? .unlocked : .locked
            if !isSame { change.before = KeyChange.kept(before.value) }
        }
        self.changes.append(.key(change))
    }

    mutating func noteDeleted(_ entry: KVEntry) {
        self.changes.append(.key(KeyChange(key: entry.key, kind: .deleted, before: KeyChange.kept(entry.value))))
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
