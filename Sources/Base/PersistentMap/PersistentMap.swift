/// An ordered map with value semantics. A copy costs a single reference. It is a B+ tree with up to 32 entries in each
/// node. A change copies only the path from the root to one leaf, and nothing if no other map shares the nodes.
///
/// Lookups, changes and bounds take O(log n). A scan takes O(log n) plus the number of visited entries. Iteration is
/// always in ascending order of the keys. Later changes of the original map do not affect a copy.
public struct PersistentMap<Key: Comparable & Sendable, Value: Sendable>: Sendable {
    @usableFromInline var root: MapNode<Key, Value>
    @usableFromInline var entryCount: Int

    @inlinable
    public init() {
        self.root = MapNode(keys: [], values: [], children: [])
        self.entryCount = 0
    }

    @inlinable public var count: Int { self.entryCount }
    @inlinable public var isEmpty: Bool { self.entryCount == 0 }

    /// Setting nil removes the key.
    @inlinable
    public subscript(key: Key) -> Value? {
        get { self.get(key) }
        set {
            if let newValue { self.set(key, newValue) } else { self.remove(key) }
        }
    }

    @inlinable
    public func get(_ key: Key) -> Value? {
        self.root.get(key)
    }

    @inlinable
    public func contains(_ key: Key) -> Bool {
        var node = self.root
        while !node.children.isEmpty { node = node.children[node.childSlot(key)] }
        let slot = node.lowerSlot(key)
        return slot < node.keys.count && node.keys[slot] == key
    }

    /// Returns the replaced value. If the key exists, the map keeps its old key instance.
    @inlinable @discardableResult
    public mutating func set(_ key: Key, _ value: Value) -> Value? {
        if !isKnownUniquelyReferenced(&self.root) { self.root = self.root.copy() }
        let (replaced, split) = self.root.set(key, value)
        if let split {
            self.root = MapNode(keys: [split.key], values: [], children: [self.root, split.node])
        }
        if replaced == nil { self.entryCount += 1 }
        return replaced
    }

    /// Returns the removed value; nil when the key does not exist.
    @inlinable @discardableResult
    public mutating func remove(_ key: Key) -> Value? {
        guard self.contains(key) else { return nil }
        if !isKnownUniquelyReferenced(&self.root) { self.root = self.root.copy() }
        let old = self.root.remove(key)
        if self.root.children.count == 1 { self.root = self.root.children[0] }
        self.entryCount -= 1
        return old
    }

    /// Removes the keys in `low ..< high`, a whole leaf at a time. Nil means no upper bound.
    @inlinable
    public mutating func removeAll(from low: Key, below high: Key?) {
        while let key = self.lowerBound(low)?.key, high.map({ key < $0 }) ?? true {
            if !isKnownUniquelyReferenced(&self.root) { self.root = self.root.copy() }
            self.entryCount -= self.root.removeRun(from: key, below: high)
            if self.root.children.count == 1 { self.root = self.root.children[0] }
        }
    }

    @inlinable
    public mutating func removeAll() { self = PersistentMap() }

    /// The entry with the smallest key.
    @inlinable
    public var first: (key: Key, value: Value)? {
        var node = self.root
        while let child = node.children.first { node = child }
        return node.keys.isEmpty ? nil : (node.keys[0], node.values[0])
    }

    /// The entry with the largest key.
    @inlinable
    public var last: (key: Key, value: Value)? {
        var node = self.root
        while let child = node.children.last { node = child }
        let slot = node.keys.count - 1
        return slot < 0 ? nil : (node.keys[slot], node.values[slot])
    }

    /// The first entry whose key is not smaller than `key`.
    @inlinable
    public func lowerBound(_ key: Key) -> (key: Key, value: Value)? {
        var found: (key: Key, value: Value)?
        _ = self.root.forEach(from: key) { foundKey, value in
            found = (foundKey, value)
            return false
        }
        return found
    }

    /// The first entry whose key is larger than `key`.
    @inlinable
    public func upperBound(_ key: Key) -> (key: Key, value: Value)? {
        var found: (key: Key, value: Value)?
        _ = self.root.forEach(from: key) { foundKey, value in
            if !(key < foundKey) { return true }
            found = (foundKey, value)
            return false
        }
        return found
    }

    /// Visits every entry in ascending order.
    @inlinable
    public func forEach(_ body: (Key, Value) throws -> Void) rethrows {
        _ = try self.root.forEach(from: nil) { key, value in
            try body(key, value)
            return true
        }
    }

    /// Visits the entries in ascending order, from the first key that is not smaller than `bound`, until `body` returns false.
    @inlinable
    public func forEach(from bound: Key, _ body: (Key, Value) throws -> Bool) rethrows {
        _ = try self.root.forEach(from: bound, body)
    }

    /// Visits the entries with keys in `low ..< high` in ascending order, until `body` returns false.
    @inlinable
    public func forEach(from low: Key, below high: Key, _ body: (Key, Value) throws -> Bool) rethrows {
        _ = try self.root.forEach(from: low) { key, value in
            key < high ? try body(key, value) : false
        }
    }

    /// For tests: true when the tree's structure is valid (order, node sizes, equal depth, number of entries).
    public var isWellFormed: Bool {
        var seen = 0
        self.forEach { _, _ in seen += 1 }
        return seen == self.entryCount && self.root.checkedDepth(isRoot: true, low: nil, high: nil) != nil
    }
}

extension PersistentMap: Sequence {
    public struct Iterator: IteratorProtocol {
        /// The path to the next leaf. Each element is an inner node and the position of the next child to visit.
        @usableFromInline var path: [(node: MapNode<Key, Value>, next: Int)]
        @usableFromInline var leaf: MapNode<Key, Value>
        @usableFromInline var slot = 0

        @inlinable
        init(root: MapNode<Key, Value>) {
            self.path = []
            self.leaf = root
            self.descend(from: root)
        }

        @inlinable
        mutating func descend(from node: MapNode<Key, Value>) {
            var node = node
            while let child = node.children.first {
                self.path.append((node, 1))
                node = child
            }
            self.leaf = node
            self.slot = 0
        }

        @inlinable
        public mutating func next() -> (key: Key, value: Value)? {
            while self.slot >= self.leaf.keys.count {
                guard let (node, child) = self.path.last else { return nil }
                if child < node.children.count {
                    self.path[self.path.count - 1].next += 1
                    self.descend(from: node.children[child])
                } else {
                    self.path.removeLast()
                }
            }
            defer { self.slot += 1 }
            return (self.leaf.keys[self.slot], self.leaf.values[self.slot])
        }
    }

    /// Iterates over the present content of the map. Later changes have no effect.
    @inlinable
    public func makeIterator() -> Iterator { Iterator(root: self.root) }

    @inlinable public var underestimatedCount: Int { self.entryCount }
}
