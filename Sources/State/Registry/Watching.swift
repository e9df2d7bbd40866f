import Units

/// The tables that a watch can refer to.
public enum Table: UInt8, Sendable, Hashable, CaseIterable {
    /// The keys of the KV store, unchanged.
    case kv
    /// Session ids.
    case sessions
    /// Node names in ASCII lower case.
    case nodes
    /// Service names in ASCII lower case: touched by every change that affects a health query of the service. Also a
    /// zero byte followed by a node's name: touched when the services of that node change.
    case services
    /// Node names in ASCII lower case, for the checks of that node. Also the watch keys of check statuses.
    case checks

    /// Documents share the table of the KV store, with a key of kind and name. A zero byte after the kind keeps them
    /// apart from nearly all KV keys. A document may wake a waiter that watches many keys; that waiter finds its answer
    /// unchanged and continues to wait.
    public static let documents = Table.kv
}

/// What a query read from one table: a single key, or all keys with a prefix.
public struct WatchKey: Sendable, Hashable {
    public var table: Table
    public var key: ByteKey
    public var isPrefix: Bool

    public init(table: Table, key: ByteKey, isPrefix: Bool = false) {
        self.table = table
        self.key = key
        self.isPrefix = isPrefix
    }

    /// Every key of a table.
    public static func all(_ table: Table) -> WatchKey {
        WatchKey(table: table, key: ByteKey([]), isPrefix: true)
    }

    /// True when the change may affect the answer of the query that returned this watch key. A woken waiter runs its
    /// query again, and continues to wait if the answer's index is unchanged.
    public func isTouched(by touch: Touch) -> Bool {
        guard self.table == touch.table else { return false }
        if self.isPrefix, touch.key.hasPrefix(self.key) { return true }
        if touch.isPrefix, self.key.hasPrefix(touch.key) { return true }
        return self.key == touch.key
    }
}

/// What a command changed in one table: a single key, or all keys with a prefix (when a KV tree is deleted).
public struct Touch: Sendable, Hashable {
    public var table: Table
    public var key: ByteKey
    public var isPrefix: Bool

    public init(table: Table, key: ByteKey, isPrefix: Bool = false) {
        self.table = table
        self.key = key
        self.isPrefix = isPrefix
    }
}

/// The answer of a query, with what a blocking query needs.
public struct Answer<Value: Sendable>: Sendable {
    public var value: Value
    /// The value of `X-Consul-Index`; never 0. It may go back only in another history.
    public var index: UInt64
    /// The watch keys that are touched when the answer may have changed.
    public var watch: [WatchKey]

    public init(value: Value, index: UInt64, watch: [WatchKey]) {
        self.value = value
        self.index = max(index, 1)
        self.watch = watch
    }

    /// The same answer for a value that depends on what `changes` watches, too.
    public func following(_ changes: Answer<some Sendable>) -> Answer {
        Answer(value: self.value, index: max(self.index, changes.index), watch: self.watch + changes.watch)
    }

    public func map<Other: Sendable>(_ transform: (Value) -> Other) -> Answer<Other> {
        Answer<Other>(value: transform(self.value), index: self.index, watch: self.watch)
    }
}

extension Answer: Equatable where Value: Equatable {}
