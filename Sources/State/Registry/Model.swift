import Units

/// A map from text to text, stored as pairs in bytewise order of the keys. Equal maps therefore have the same array,
/// the same encoding and the same hash on every server.
public struct StringMap: Sendable, Equatable {
    public struct Pair: Sendable, Equatable {
        public let key: String
        public let value: String

        public init(key: String, value: String) {
            self.key = key
            self.value = value
        }
    }

    public let pairs: [Pair]

    public static let empty = StringMap([])

    /// The pairs may come in any order. If two pairs have the same key, the later one wins.
    public init(_ pairs: [Pair]) {
        if pairs.count < 2 {
            self.pairs = pairs
            return
        }
        var kept: [Pair] = []
        kept.reserveCapacity(pairs.count)
        let sorted = pairs.enumerated().sorted { left, right in
            if utf8Precedes(left.element.key, right.element.key) { return true }
            if utf8Precedes(right.element.key, left.element.key) { return false }
            return left.offset < right.offset
        }
        for (_, pair) in sorted {
            if let last = kept.last, last.key.utf8.elementsEqual(pair.key.utf8) { kept.removeLast() }
            kept.append(pair)
        }
        self.pairs = kept
    }

    public init(_ dictionary: [String: String]) {
        self.init(dictionary.map { Pair(key: $0.key, value: $0.value) })
    }

    public subscript(key: String) -> String? {
        self.pairs.first { $0.key == key }?.value
    }

    public var isEmpty: Bool { self.pairs.isEmpty }
}

/// Compares the UTF-8 bytes. `String`'s own `<` compares by canonical equivalence instead.
@inlinable
public func utf8Precedes(_ left: String, _ right: String) -> Bool {
    left.utf8.lexicographicallyPrecedes(right.utf8)
}

/// An entry of the KV store.
public struct KVEntry: Sendable, Equatable {
    public var key: ByteKey
    public var value: [UInt8]
    /// Stored for the client; Serai does not interpret it.
    public var flags: UInt64
    /// How many times the key has been locked while it was unlocked.
    public var lockIndex: UInt64
    /// The session that holds the lock; "" for none.
    public var session: String
    public var createIndex: UInt64
    public var modifyIndex: UInt64

    public init(
        key: ByteKey, value: [UInt8], flags: UInt64 = 0, lockIndex: UInt64 = 0, session: String = "",
        createIndex: UInt64 = 0, modifyIndex: UInt64 = 0
    ) {
        self.key = key
        self.value = value
        self.flags = flags
        self.lockIndex = lockIndex
        self.session = session
        self.createIndex = createIndex
        self.modifyIndex = modifyIndex
    }
}

/// What happens to a session's keys when the session ends.
public enum SessionBehavior: UInt8, Sendable {
    case release = 0
    case delete = 1
}

public struct Session: Sendable, Equatable {
    public var id: String
    public var name: String
    public var node: String
    /// Ids of checks on `node`. The session ends when one of them becomes critical or is removed.
    public var nodeChecks: [String]
    public var serviceChecks: [String]
    /// The requested delay. At most 60 s are applied.
    public var lockDelay: Nanoseconds
    public var behavior: SessionBehavior
    /// Zero for a session without a TTL. Only the leader decides that a session has expired.
    public var ttl: Nanoseconds
    /// The TTL as the client wrote it.
    public var ttlText: String
    public var createIndex: UInt64
    public var modifyIndex: UInt64

    public init(
        id: String, name: String = "", node: String, nodeChecks: [String] = [], serviceChecks: [String] = [],
        lockDelay: Nanoseconds = .zero, behavior: SessionBehavior = .release, ttl: Nanoseconds = .zero,
        ttlText: String = "", createIndex: UInt64 = 0, modifyIndex: UInt64 = 0
    ) {
        self.id = id
        self.name = name
        self.node = node
        self.nodeChecks = nodeChecks
        self.serviceChecks = serviceChecks
        self.lockDelay = lockDelay
        self.behavior = behavior
        self.ttl = ttl
        self.ttlText = ttlText
        self.createIndex = createIndex
        self.modifyIndex = modifyIndex
    }
}
